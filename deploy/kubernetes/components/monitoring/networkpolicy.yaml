# Generated from deploy/helm/causeway by deploy/helm/generate.
# Metrics are on the client port, so this policy lets Prometheus reach the whole client API.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: causeway-metrics
  labels:
    app.kubernetes.io/name: causeway
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: causeway
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: prometheus
      ports:
        - port: clients
