apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: causeway
  labels:
    app.kubernetes.io/name: causeway
spec:
  # The alerts in deploy/prometheus expect the job `causeway`.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      app.kubernetes.io/name: causeway
      # This service also includes the nodes that are not ready.
      app.kubernetes.io/component: nodes
  endpoints:
    - port: clients
      path: /metrics
      interval: 15s
