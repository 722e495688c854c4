{{- if .Values.backup.enabled -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "causeway.name" . }}-backups
  labels:
    app.kubernetes.io/name: {{ include "causeway.name" . }}-backup
    {{- include "causeway.releaseLabels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  {{- include "causeway.claim" .Values.backup.storage | nindent 2 }}
{{- end }}
