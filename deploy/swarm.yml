# Three nodes on the hosts of a Docker Swarm, for `deploy/swarm`; deploy/README.md says how.
#
# Each node is a separate service, tied by a label to the host with its volume. Replicas of one service would not work: if Swarm
# moves a replica to another host, it starts there with the same id and an empty volume.
#
# Two networks, as in docker-compose.yml: clients are on `edge`, peers alone on `replication`, addressed as SERVICE.NETWORK, a name that
# resolves inside that network only.
version: "3.9"

x-node: &node
  image: ${CAUSEWAY_IMAGE:-causeway:local}
  networks: [edge, replication]
  stop_grace_period: 10s
  read_only: true
  cap_drop: [ALL]
  # No core dumps, as in docker-compose.yml.
  ulimits: {core: 1}
  secrets:
    - source: secret
      target: causeway-secret
      uid: "65532"
      gid: "65532"
      mode: 0400
    - source: tokens
      target: causeway-tokens
      uid: "65532"
      gid: "65532"
      mode: 0400
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "3"}
  healthcheck:
    test: ["CMD", "/causeway", "healthcheck"]
    interval: 3s
    timeout: 3s
    retries: 5
    start_period: 10s

x-environment: &environment
  CAUSEWAY_CLUSTER: causeway
  # All nodes share this list, so it includes the node itself.
  CAUSEWAY_PEERS: "\
    0=http://node0.${CAUSEWAY_REPLICATION_NETWORK:-replication}:7000,\
    1=http://node1.${CAUSEWAY_REPLICATION_NETWORK:-replication}:7000,\
    2=http://node2.${CAUSEWAY_REPLICATION_NETWORK:-replication}:7000"
  CAUSEWAY_LISTEN: 0.0.0.0:8000
  CAUSEWAY_REDIS_LISTEN: 0.0.0.0:6379
  # Services on the client network may also use names such as node0.edge.
  CAUSEWAY_HOSTS: .${CAUSEWAY_EDGE_NETWORK:-edge},${CAUSEWAY_HOSTS:-}
  CAUSEWAY_SECRET_FILE: /run/secrets/causeway-secret
  CAUSEWAY_TOKENS_FILE: ${CAUSEWAY_TOKENS_FILE:-/run/secrets/causeway-tokens}
  OTEL_EXPORTER_OTLP_ENDPOINT: ${CAUSEWAY_OTLP_ENDPOINT:-}
  # The nodes get each of these that is set in your shell. See docs/operating/configuration.md.
  OTEL_TRACES_SAMPLER:
  OTEL_TRACES_SAMPLER_ARG:
  CAUSEWAY_REMOVED:
  CAUSEWAY_REDIS_CACHE:
  CAUSEWAY_REDIS_CACHE_MAX_BYTES:
  CAUSEWAY_REDIS_SESSIONS:
  CAUSEWAY_REDIS_ORDERED:
  CAUSEWAY_REDIS_ORDERED_MAJORITY:
  CAUSEWAY_REDIS_SHARDS:
  CAUSEWAY_SENTINEL_NAMES:
  CAUSEWAY_SENTINEL_LISTEN:
  CAUSEWAY_REDIS_NOTIFY_KEYSPACE_EVENTS:
  CAUSEWAY_FLUSH_NEEDS_ADMIN:
  CAUSEWAY_ALLOW_ANONYMOUS:
  CAUSEWAY_LOG:
  CAUSEWAY_LOG_FORMAT:
  CAUSEWAY_INCIDENT_MS:
  CAUSEWAY_BACKUP_MAX_AGE_MS:
  CAUSEWAY_TRACES_URL:
  CAUSEWAY_TRACE_KEYS:
  CAUSEWAY_MEMORY_BYTES:
  CAUSEWAY_MAX_KEY_BYTES:
  CAUSEWAY_MAX_VALUE_BYTES:
  CAUSEWAY_MAX_REQUEST_BYTES:
  CAUSEWAY_MAX_RESULT_BYTES:
  CAUSEWAY_RESOLVE:
  CAUSEWAY_KEEP_ALIVE_MS:
  CAUSEWAY_MAX_CONNECTIONS:
  CAUSEWAY_REDIS_MAX_CONNECTIONS:
  CAUSEWAY_MAX_SCRIPT_MS:
  CAUSEWAY_MAX_SCRIPT_BYTES:
  CAUSEWAY_MIN_FREE_BYTES:
  CAUSEWAY_LOG_MAX_BYTES:
  CAUSEWAY_CACHE_BYTES:
  CAUSEWAY_TABLE_COMPRESSION:
  CAUSEWAY_SLOW_READS:
  CAUSEWAY_MAX_ENTRIES:
  CAUSEWAY_MAX_SIBLINGS:
  CAUSEWAY_MAX_WAITING:
  CAUSEWAY_MAX_WAITING_BYTES:
  CAUSEWAY_MAX_WAITING_MS:
  CAUSEWAY_MAX_BODIES_BYTES:
  CAUSEWAY_MAX_ANSWERS_BYTES:
  CAUSEWAY_MAX_PUBSUB_BYTES:
  CAUSEWAY_STATE_MAX_BYTES_PER_SECOND:
  CAUSEWAY_PEER_COMPRESSION:
  CAUSEWAY_MAX_MESSAGE_AGE_MS:
  CAUSEWAY_EXPIRY_WAIT_MS:
  CAUSEWAY_FORWARD_AFTER_MS:
  CAUSEWAY_DIGEST_INTERVAL_MS:
  CAUSEWAY_MAX_DELIVERY_BUFFER_OPS:
  CAUSEWAY_MAX_DELIVERY_BUFFER_BYTES:

x-deploy: &deploy
  # A service's name must resolve to the task, not to a virtual IP, because CAUSEWAY_PEER_LISTEN uses that address.
  endpoint_mode: dnsrr
  # The old task must stop first, because it holds the volume. Swarm rolls back if the new task does not stay healthy.
  update_config:
    order: stop-first
    monitor: 10s
    failure_action: rollback
  rollback_config:
    order: stop-first
    monitor: 10s
  restart_policy:
    condition: any
    delay: 1s
  resources:
    # See docs/operating/limits.md, Memory, for what this covers.
    limits: {memory: "${CAUSEWAY_MEMORY:-1g}", pids: 1024}
    reservations: {memory: "${CAUSEWAY_MEMORY:-1g}"}

services:
  node0:
    <<: *node
    # Published on the node's own host: clients know which node they use, and depend on no other host.
    ports:
      - {target: 8000, published: "${CAUSEWAY_PORT_0:-8000}", mode: host}
      - {target: 6379, published: "${CAUSEWAY_REDIS_PORT_0:-6390}", mode: host}
    volumes: ["node0-data:/data"]
    environment:
      <<: *environment
      CAUSEWAY_NODE_ID: "0"
      CAUSEWAY_PEER_LISTEN: node0.${CAUSEWAY_REPLICATION_NETWORK:-replication}:7000
      CAUSEWAY_REDIS_ADVERTISE: ${CAUSEWAY_REDIS_ADVERTISE_0:-node0:6379}
      OTEL_SERVICE_NAME: node0
    deploy:
      <<: *deploy
      placement: {constraints: [node.labels.causeway.node0 == true]}

  node1:
    <<: *node
    ports:
      - {target: 8000, published: "${CAUSEWAY_PORT_1:-8001}", mode: host}
      - {target: 6379, published: "${CAUSEWAY_REDIS_PORT_1:-6391}", mode: host}
    volumes: ["node1-data:/data"]
    environment:
      <<: *environment
      CAUSEWAY_NODE_ID: "1"
      CAUSEWAY_PEER_LISTEN: node1.${CAUSEWAY_REPLICATION_NETWORK:-replication}:7000
      CAUSEWAY_REDIS_ADVERTISE: ${CAUSEWAY_REDIS_ADVERTISE_1:-node1:6379}
      OTEL_SERVICE_NAME: node1
    deploy:
      <<: *deploy
      placement: {constraints: [node.labels.causeway.node1 == true]}

  node2:
    <<: *node
    ports:
      - {target: 8000, published: "${CAUSEWAY_PORT_2:-8002}", mode: host}
      - {target: 6379, published: "${CAUSEWAY_REDIS_PORT_2:-6392}", mode: host}
    volumes: ["node2-data:/data"]
    environment:
      <<: *environment
      CAUSEWAY_NODE_ID: "2"
      CAUSEWAY_PEER_LISTEN: node2.${CAUSEWAY_REPLICATION_NETWORK:-replication}:7000
      CAUSEWAY_REDIS_ADVERTISE: ${CAUSEWAY_REDIS_ADVERTISE_2:-node2:6379}
      OTEL_SERVICE_NAME: node2
    deploy:
      <<: *deploy
      placement: {constraints: [node.labels.causeway.node2 == true]}

# Attachable, so that `docker network disconnect` can partition a node, and standalone containers can be clients.
networks:
  edge:
    name: ${CAUSEWAY_EDGE_NETWORK:-edge}
    driver: overlay
    attachable: true
  replication:
    name: ${CAUSEWAY_REPLICATION_NETWORK:-replication}
    driver: overlay
    attachable: true
    internal: true

volumes:
  node0-data:
  node1-data:
  node2-data:

secrets:
  secret:
    external: true
    name: ${CAUSEWAY_SECRET_NAME:-causeway-secret}
  tokens:
    external: true
    name: ${CAUSEWAY_TOKENS_NAME:-causeway-tokens}
