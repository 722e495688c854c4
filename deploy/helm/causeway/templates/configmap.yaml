apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "causeway.name" . }}
  labels:
    {{- include "causeway.labels" . | nindent 4 }}
data:
  {{- include "causeway.settings" . | nindent 2 }}
