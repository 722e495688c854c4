# A Rails site with log-ins, and a cached page.

require "rails"
require "action_controller/railtie"
require "active_support/all"
require "redis-actionpack"

class Site < Rails::Application
  config.eager_load = false
  config.secret_key_base = "only for tests"
  config.logger = Logger.new($stderr)
  # SETTINGS
  routes.append { %w[login logout page user].each { |name| get name, to: "pages##{name}" } }
end
Site.initialize!

class PagesController < ActionController::Base
  def login
    session.update(user: params[:user], roles: %w[buyer seller])
    Rails.cache.write("name/#{params[:user]}", params[:user], expires_in: 1.hour)
    head :ok
  end

  def logout
    reset_session
    head :ok
  end

  def page
    session[:views] = session[:views].to_i + 1
    render plain: session[:user] || "nobody"
  end

  def user
    render plain: Rails.cache.read("name/#{session[:user]}") || "nobody"
  end
end

run Site
