# Lets the nodes connect to the trace collector.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: causeway-traces
  labels:
    app.kubernetes.io/name: causeway
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: causeway
  policyTypes: [Egress]
  egress:
    - to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: tracing
      ports:
        - port: 4317
