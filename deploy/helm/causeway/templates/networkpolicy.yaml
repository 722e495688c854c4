{{- if .Values.networkPolicy.enabled -}}
# Allows only the traffic below, and the kubelet's probes. Policies are additive: another policy can allow more.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "causeway.name" . }}
  labels:
    {{- include "causeway.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "causeway.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "causeway.selector" . | nindent 14 }}
      ports:
        - port: peers
    {{- with .Values.networkPolicy.clients }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - port: clients
        {{- if $.Values.redis.enabled }}
        - port: redis
        {{- end }}
        {{- if $.Values.redis.sentinel.enabled }}
        - port: sentinel
        {{- end }}
    {{- end }}
    {{- range $part := list "backup" "follower" }}
    {{- if (index $.Values $part).enabled }}
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: {{ include "causeway.name" $ }}-{{ $part }}
      ports:
        - port: clients
    {{- end }}
    {{- end }}
    {{- if .Values.site.peers }}
    - from: {{ toJson .Values.networkPolicy.sites }}
      ports:
        - port: peers
    {{- end }}
  egress:
    - to:
        - podSelector:
            matchLabels:
              {{- include "causeway.selector" . | nindent 14 }}
      ports:
        - port: peers
    # DNS, to any server, because the server may run on the host itself.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
    {{- with .Values.site.peers }}
    {{- $ports := list "7000" }}
    {{- range . }}{{ $ports = splitList ":" . | last | append $ports }}{{ end }}
    - to: {{ toJson $.Values.networkPolicy.sites }}
      ports:
        {{- range uniq $ports }}
        - port: {{ . }}
        {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
