# One node of Causeway. `docker compose up -d` starts it, and passes it the changed files of this directory. The node reloads
# certificates, tokens and secrets while it runs, and restarts for a changed causeway.toml.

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
  # Only the owner can read this directory's secrets. This service copies the node's files to a volume, for the node's group.
  files:
    <<: *container
    command: [init, --install, /folder, --dir, /run/causeway]
    volumes: [".:/folder:ro", "files:/run/causeway"]
    network_mode: none
    user: "0:65532"
    cap_add: [DAC_OVERRIDE]

  node:
    <<: *container
    depends_on:
      files: {condition: service_completed_successfully}
    # The ports in causeway.toml are those of the host, and its firewall applies.
    network_mode: host
    volumes: ["data:/data", "files:/run/causeway:ro"]
    working_dir: /run/causeway
    environment:
      CAUSEWAY_CONFIG: causeway.toml
      CAUSEWAY_STOP_ON_CHANGE: "1"
      CAUSEWAY_MEMORY_BYTES: ${CAUSEWAY_MEMORY_BYTES:-}
      # The image's values would override the file.
      CAUSEWAY_LISTEN: ""
      CAUSEWAY_PEER_LISTEN: ""
    restart: unless-stopped
    mem_limit: ${CAUSEWAY_MEMORY:-1g}

volumes:
  data:
  files:
