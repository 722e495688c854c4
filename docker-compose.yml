# Three nodes, Jaeger and an optional Prometheus on one host. Start them with `docker compose up`; docker-compose 1.29 works, too.
# If images can't be pulled, use `deploy/up`. Put your own settings into docker-compose.override.yml (deploy/README.md).
#
# Two networks, so that `docker network disconnect replication node0` partitions a node from its peers, but not
# from its clients:
#   edge         the published ports, and the connection to Jaeger
#   replication  internal, for peers only. Their names, CONTAINER.NETWORK, resolve only inside this network,
#                so peers can't reach a disconnected node through `edge`

x-node: &node
  image: &image ${CAUSEWAY_IMAGE:-causeway:local}
  # Nodes get all of .env, so that they reject a misspelt setting there. Compose alone would ignore it.
  env_file: .env
  depends_on:
    secret: {condition: service_completed_successfully}
  networks: [edge, replication]
  restart: unless-stopped
  stop_grace_period: 10s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Core dumps would contain the cluster's secret. A limit of one byte disables them; the node sets the same limit.
  ulimits: {core: 1}
  mem_limit: ${CAUSEWAY_MEMORY:-1g}
  pids_limit: 1024
  logging: &logging
    driver: json-file
    options: {max-size: 10m, max-file: "3"}
  healthcheck:
    test: ["CMD", "/causeway", "healthcheck"]
    interval: 3s
    timeout: 3s
    retries: 5
    start_period: 60s

x-environment: &environment
  CAUSEWAY_CLUSTER: causeway
  # All nodes share this list, so it includes the node itself.
  CAUSEWAY_PEERS: "\
    0=http://node0.replication:7000,\
    1=http://node1.replication:7000,\
    2=http://node2.replication:7000"
  CAUSEWAY_LISTEN: 0.0.0.0:8000
  # The volume's path, which .env must not change.
  CAUSEWAY_DATA_DIR: /data
  # Only the build uses this variable. A node would reject it, unless it is empty.
  CAUSEWAY_BUILD_PROFILE: ""
  # Published as 6390 to 6392, so that a Redis on the host keeps its port.
  CAUSEWAY_REDIS_LISTEN: 0.0.0.0:6379
  # Containers on `edge` may also use names such as node0.edge.
  CAUSEWAY_HOSTS: .edge,${CAUSEWAY_HOSTS:-}
  CAUSEWAY_SECRET_FILE: /run/causeway/secret
  # The ports are published only at 127.0.0.1. Before you change that, give the clients tokens (docs/operating/security.md).
  CAUSEWAY_ALLOW_ANONYMOUS: "1"
  CAUSEWAY_LOG_FORMAT: ${CAUSEWAY_LOG_FORMAT:-short}
  CAUSEWAY_TRACES_URL: http://127.0.0.1:16686/trace/{trace_id}
  # Spans name their keys only while they go to the Jaeger of this file.
  CAUSEWAY_TRACE_KEYS: ${CAUSEWAY_TRACE_KEYS:-http://jaeger:4317}
  OTEL_EXPORTER_OTLP_ENDPOINT: ${CAUSEWAY_OTLP_ENDPOINT:-http://jaeger:4317}
  # The nodes get each of these that is set in your shell or in .env. See docs/operating/configuration.md.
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
  CAUSEWAY_TOKENS_FILE:
  CAUSEWAY_FLUSH_NEEDS_ADMIN:
  CAUSEWAY_LOG:
  CAUSEWAY_INCIDENT_MS:
  CAUSEWAY_BACKUP_MAX_AGE_MS:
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

services:
  # Runs once before the nodes, and provides the cluster's secret (docs/operating/security.md). It uses deploy/secrets/cluster if that
  # file exists. Otherwise it keeps the secret in the volume, or creates one.
  secret:
    image: *image
    build:
      context: .
      args:
        PROFILE: ${CAUSEWAY_BUILD_PROFILE:-release}
    command: [secret, --group, --from, /deploy/secrets/cluster, /run/causeway/secret]
    volumes: ["secret:/run/causeway", "./deploy:/deploy:ro"]
    # Runs with the nodes' group. Root needs this capability to read another user's private file.
    network_mode: none
    user: "0:65532"
    cap_drop: [ALL]
    cap_add: [DAC_OVERRIDE]
    read_only: true
    security_opt: ["no-new-privileges:true"]
    ulimits: {core: 1}
    mem_limit: 64m
    logging: *logging

  # CAUSEWAY_PEER_LISTEN is a host name: the node accepts peers only at that name's address, so clients
  # on `edge` can't reach the replication endpoints. CAUSEWAY_REDIS_ADVERTISE is the address that Sentinel clients get
  # (docs/redis/failover.md); these are for clients on the host.
  node0:
    <<: *node
    container_name: node0
    ports: ["127.0.0.1:8000:8000", "127.0.0.1:6390:6379"]
    volumes: ["node0-data:/data", "secret:/run/causeway:ro"]
    environment:
      <<: *environment
      CAUSEWAY_NODE_ID: "0"
      CAUSEWAY_PEER_LISTEN: node0.replication:7000
      CAUSEWAY_REDIS_ADVERTISE: 127.0.0.1:6390
      CAUSEWAY_CONSOLE_URL: http://127.0.0.1:8000
      OTEL_SERVICE_NAME: node0

  node1:
    <<: *node
    container_name: node1
    ports: ["127.0.0.1:8001:8000", "127.0.0.1:6391:6379"]
    volumes: ["node1-data:/data", "secret:/run/causeway:ro"]
    environment:
      <<: *environment
      CAUSEWAY_NODE_ID: "1"
      CAUSEWAY_PEER_LISTEN: node1.replication:7000
      CAUSEWAY_REDIS_ADVERTISE: 127.0.0.1:6391
      CAUSEWAY_CONSOLE_URL: http://127.0.0.1:8001
      OTEL_SERVICE_NAME: node1

  node2:
    <<: *node
    container_name: node2
    ports: ["127.0.0.1:8002:8000", "127.0.0.1:6392:6379"]
    volumes: ["node2-data:/data", "secret:/run/causeway:ro"]
    environment:
      <<: *environment
      CAUSEWAY_NODE_ID: "2"
      CAUSEWAY_PEER_LISTEN: node2.replication:7000
      CAUSEWAY_REDIS_ADVERTISE: 127.0.0.1:6392
      CAUSEWAY_CONSOLE_URL: http://127.0.0.1:8002
      OTEL_SERVICE_NAME: node2

  # Makes `docker compose up -d` return only when the nodes are healthy. It has no container, because `up --wait` fails if one exits.
  ready:
    image: *image
    scale: 0
    networks: [edge]
    depends_on:
      node0: {condition: service_healthy}
      node1: {condition: service_healthy}
      node2: {condition: service_healthy}

  # The nodes don't depend on Jaeger.
  jaeger:
    image: ${CAUSEWAY_JAEGER_IMAGE:-jaegertracing/jaeger:2.22.0}
    # Limits the traces to a number that fits into memory.
    command:
      - --set=extensions.jaeger_storage.backends.some_storage.memory.max_traces=50000
      - --set=service.telemetry.logs.level=warn
    # Without this, Jaeger traces its own requests and takes 10 s to stop.
    environment: {OTEL_TRACES_SAMPLER: always_off}
    container_name: jaeger
    networks: [edge]
    ports: ["127.0.0.1:16686:16686"]
    restart: unless-stopped
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 1g
    logging: *logging

  # Starts only with the profile `prometheus`; see deploy/README.md.
  prometheus:
    profiles: [prometheus]
    image: ${CAUSEWAY_PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    container_name: prometheus
    networks: [edge]
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["./deploy/prometheus:/etc/prometheus:ro"]
    restart: unless-stopped
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 1g
    logging: *logging

networks:
  edge:
    name: edge
  replication:
    name: replication
    internal: true

# Lets the services of an override file mount the cluster's secret, if this file holds it.
secrets:
  cluster-secret:
    file: ./deploy/secrets/cluster

volumes:
  secret:
  node0-data:
  node1-data:
  node2-data:
