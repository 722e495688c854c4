# Generated from deploy/helm/causeway by deploy/helm/generate.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: causeway
  labels:
    app.kubernetes.io/name: causeway
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: causeway
      # This service also includes the nodes that are not ready.
      app.kubernetes.io/component: nodes
  endpoints:
    - port: clients
      path: /metrics
      interval: 15s
      # The alerts expect this job.
      relabelings:
        - targetLabel: job
          replacement: causeway
      authorization:
        credentials:
          name: "causeway-tokens"
          key: metrics
