# Generated from deploy/helm/causeway by deploy/helm/generate.
# Allows only the traffic below, and the kubelet's probes. Policies are additive: another policy can allow more.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: causeway
  labels:
    app.kubernetes.io/name: causeway
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: causeway
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: causeway
      ports:
        - port: peers
    - from:
        - podSelector:
            matchLabels:
              causeway-client: "true"
      ports:
        - port: clients
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: causeway
      ports:
        - port: peers
    # DNS, to any server, because the server may run on the host itself.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
