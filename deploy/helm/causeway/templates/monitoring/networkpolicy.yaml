{{- if and .Values.monitoring.serviceMonitor.enabled .Values.networkPolicy.enabled .Values.networkPolicy.prometheus -}}
# Metrics are on the client port, so this policy lets Prometheus reach the whole client API.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "causeway.name" . }}-metrics
  labels:
    {{- include "causeway.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "causeway.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        {{- toYaml .Values.networkPolicy.prometheus | nindent 8 }}
      ports:
        - port: clients
{{- end }}
