{{- if .Values.monitoring.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "causeway.name" . }}
  labels:
    {{- include "causeway.labels" . | nindent 4 }}
    {{- with .Values.monitoring.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "causeway.selector" . | nindent 6 }}
      # This service also includes the nodes that are not ready.
      app.kubernetes.io/component: nodes
  endpoints:
    - port: clients
      path: /metrics
      interval: {{ .Values.monitoring.serviceMonitor.interval }}
      # The alerts expect this job.
      relabelings:
        - targetLabel: job
          replacement: causeway
      {{- with .Values.tls.secretName }}
      scheme: https
      tlsConfig:
        serverName: {{ include "causeway.name" $ }}.{{ $.Release.Namespace }}.svc
        ca:
          secret:
            name: {{ quote . }}
            key: ca.crt
      {{- end }}
      {{- with .Values.tokens.secretName }}
      authorization:
        credentials:
          name: {{ quote . }}
          key: metrics
      {{- end }}
{{- end }}
