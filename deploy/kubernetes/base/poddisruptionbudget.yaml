# Generated from deploy/helm/causeway by deploy/helm/generate.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: causeway
  labels:
    app.kubernetes.io/name: causeway
spec:
  # One node can serve clients, but acks=majority needs two.
  maxUnavailable: 1
  # A pod that is not ready, such as a drained node, must not block `kubectl drain` of its host.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: causeway
