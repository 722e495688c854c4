# The continuous backup of a Causeway cluster, in the volume `archive`.
#
#   docker compose up -d --force-recreate                                starts it, with the current files of this directory
#   docker compose exec follower /causeway backup --list /data/archive   shows the flushes
#   docker compose exec follower /causeway undo /data/archive DOT        undoes one
#
# With `backup_max_age_ms = 300000` in each node's causeway.toml, a stopped backup agent is reported as a finding.

x-container: &container
  image: ${CAUSEWAY_IMAGE:-causeway:VERSION}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Core dumps would contain secrets. A limit of one byte disables them.
  ulimits: {core: 1}
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

services:
  # Only the owner can read this directory's secrets. This service copies them to a volume, for the backup agent's group.
  files:
    <<: *container
    command: [init, --install, /folder, --dir, /run/causeway]
    volumes: [".:/folder:ro", "files:/run/causeway"]
    network_mode: none
    user: "0:65532"
    cap_add: [DAC_OVERRIDE]

  follower:
    <<: *container
    depends_on:
      files: {condition: service_completed_successfully}
    command: [backup, --follow, /data/archive, --keep, 7d]
    env_file: backup.env
    network_mode: host
    volumes: ["archive:/data", "files:/etc/causeway-backup:ro"]
    healthcheck:
      test: [CMD, /causeway, backup, --max-age, 5m, /data/archive]
    restart: unless-stopped
    mem_limit: ${CAUSEWAY_MEMORY:-1g}

volumes:
  archive:
  files:
