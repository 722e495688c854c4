{{- if .Values.monitoring.dashboard.enabled -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "causeway.name" . }}-dashboard
  labels:
    {{- include "causeway.labels" . | nindent 4 }}
    {{- with .Values.monitoring.dashboard.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  causeway.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
