# deploy/kubernetes/README.md has the steps that use these values.

image:
  repository: causeway
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of secrets for the registry.
  pullSecrets: []

# The number of pods. A pod's ordinal is its node's id.
replicas: 3
# The number of further nodes that have a Service and are in the list of peers, but have no pod yet.
joining: 0
# The ids of permanently removed nodes, of all sites.
removed: []

# The name of the cluster, the same at all sites.
cluster: causeway
# An existing secret. Its key `secret` has the cluster's secret. Each shard needs its own.
secretName: causeway-secret

# Kubernetes allows no change of these two after the installation.
storage:
  size: 10Gi
  # Empty: the default class.
  className: ""

resources:
  requests:
    cpu: 500m
    memory: 1Gi
  # docs/operating/limits.md, Memory, says what this covers. A CPU limit would only add latency.
  limits:
    memory: 1Gi

# Pods are spread evenly over hosts, and over zones where possible.
scheduling:
  # With 3, pods stay pending instead of sharing fewer than three hosts.
  minHosts: 1
  # These replace the spreading above.
  topologySpreadConstraints: []
  affinity: {}
  # These three also apply to the pods for backups.
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""

# An update replaces the next pod when the previous one has been ready for this long. Kubernetes before 1.34 does not wait, so there
# each deleted pod runs on for this long. That does not stop an update whose pods crash soon after they are ready: use `canary`.
minReadySeconds: 10
# While this is true, updates reach only the last pod.
canary: false
podLabels: {}
podAnnotations: {}

# The Service for HTTP clients.
service:
  type: ClusterIP
  annotations: {}
# Further host names by which clients or other sites reach the nodes (CAUSEWAY_HOSTS).
hosts: []

redis:
  enabled: true
  # The databases with linearizable writes (docs/redis/ordered.md): `all`, `none`, or a list such as [2]. The others are active-active.
  # The same at all sites. Empty: all that are not caches or session databases.
  ordered: ""
  # With true, their writes require a quorum. With false, a node without one keeps writing, so ids and locks can repeat in a partition.
  # true needs `all` or a list in `ordered`, and three nodes or more, of all sites.
  orderedMajority: false
  # The cache databases (docs/redis/caches.md): a list such as [1, 2]. The same at all sites. They are not ordered.
  cache: none
  # The limit for their keys and values together, such as 256Mi. Empty: 1Gi.
  cacheMaxBytes: ""
  # The session databases (docs/redis/sessions.md): a list such as [3]. The same at all sites. They are not ordered.
  # Empty: the nodes keep their last list, until you set `none`.
  sessions: ""
  # The map of a set of shards (docs/redis/sharding.md), as a list of CLUSTER=HOST:PORT/FIRST-LAST, or as text with commas. It is the same
  # for all shards and sites, and has `cluster` in it. A map adds the Service NAME-shard, which is this shard's address. Empty: no shard.
  shards: ""
  # The address that a node gives to Sentinel clients; {id} stands for its id. Empty: the Service of its pod.
  advertise: ""
  # The port 26379, which is only a Sentinel, for libraries that reject the Redis port as one.
  sentinel:
    enabled: false
    # Like `advertise` above. Empty: that host, with the port 26379.
    advertise: ""

tls:
  # An existing secret with `tls.crt`, `tls.key` and `ca.crt`. If it is set, all ports use TLS.
  secretName: ""
  # With true, `service.type` and `site.expose` may expose ports outside Kubernetes without TLS.
  allowPlaintext: false

tokens:
  # An existing secret with `tokens`, `admin` and, for the ServiceMonitor, `metrics`. It is required, unless `settings` has
  # CAUSEWAY_ALLOW_ANONYMOUS: 1, which admits clients without a token.
  secretName: ""

backup:
  enabled: false
  schedule: "17 3 * * *"
  # After each backup, the job deletes those that are older than this, such as 30d. Empty: it keeps all.
  keep: ""
  storage:
    size: 10Gi
    className: ""

# The backup agent: a continuous backup, with which you can undo a flush.
follower:
  enabled: false
  # How far back the archive reaches. Empty: the backup agent drops nothing.
  keep: 7d
  # While the archive is older than this, the pod is not ready, and the nodes show a finding. A change restarts the nodes.
  maxAge: 5m
  storage:
    size: 10Gi
    className: ""

# Only deploy/kubernetes/restore-backup sets these, to render the job that restores a file or the backup agent's archive.
restoreFile: ""
restoreArchive: {}
restoreRenames: false

monitoring:
  # These two need the Prometheus operator.
  serviceMonitor:
    enabled: false
    interval: 15s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  # A ConfigMap for the dashboard sidecar of Grafana.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"

site:
  # The id of this site's first node. Leave room for the other sites to grow, and never change it.
  firstId: 0
  # The nodes of all other sites, as ID: HOST:PORT.
  peers: {}
  # A Service NAME-ID-peer for each node, with only the peer port.
  expose:
    enabled: false
    type: LoadBalancer
    # In a value, {id} stands for the node's id.
    annotations: {}
    loadBalancerSourceRanges: []

# The lists have the form of `from` and `to` in a NetworkPolicy.
networkPolicy:
  enabled: true
  clients:
    - podSelector:
        matchLabels:
          causeway-client: "true"
  # Metrics are on the HTTP port, so these pods reach the whole HTTP API.
  prometheus:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          app.kubernetes.io/name: prometheus
  # Where the other sites are. Empty: anywhere, on the peer ports only.
  sites: []
  # Further egress rules, such as one for a trace collector.
  egress: []

# Further variables for all nodes (docs/operating/configuration.md), such as `CAUSEWAY_CACHE_BYTES: 256Mi`.
# OTEL_SERVICE_NAME is always the pod's name. A new cluster has CAUSEWAY_RESOLVE: newest.
settings: {}
