# A job for Sidekiq, which finds its server in REDIS_URL. As a program, this file sends a job for each argument.
require "sidekiq"

# Debian's Sidekiq is older than its Redis library.
Redis.silence_deprecations = true if defined?(Redis)

# SETTINGS

class Record
  include Sidekiq::Worker

  def perform(name)
    File.write("runs", "#{name}\n", mode: "a")
  end
end

ARGV.each { |name| Record.perform_async(name) } if $PROGRAM_NAME == __FILE__
