apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "causeway.name" . }}
  labels:
    {{- include "causeway.labels" . | nindent 4 }}
spec:
  # One node can serve clients, but acks=majority needs two.
  maxUnavailable: 1
  # A pod that is not ready, such as a drained node, must not block `kubectl drain` of its host.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "causeway.selector" . | nindent 6 }}
