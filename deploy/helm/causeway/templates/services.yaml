{{- $name := include "causeway.name" . -}}
# For HTTP clients: any node that is ready. It has no Redis port, because two connections of one client could reach different nodes.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "causeway.labels" . | nindent 4 }}
    app.kubernetes.io/component: clients
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "causeway.selector" . | nindent 4 }}
  # A client stays with one node, so it sees its writes at once and can resume a watch.
  sessionAffinity: ClientIP
  ports:
    - name: clients
      port: 8000
      targetPort: clients
---
# The StatefulSet's own service. Prometheus finds all nodes through it, ready or not.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels:
    {{- include "causeway.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "causeway.selector" . | nindent 4 }}
  ports:
    - name: peers
      port: 7000
      targetPort: peers
    - name: clients
      port: 8000
      targetPort: clients
{{- if include "causeway.shards" . }}
---
# The shard's address in the map: a node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-shard
  labels:
    {{- include "causeway.labels" . | nindent 4 }}
    app.kubernetes.io/component: shard
spec:
  selector:
    {{- include "causeway.selector" . | nindent 4 }}
  # All connections of a client must be at one node, or it could miss its own writes. Kubernetes allows no longer timeout.
  sessionAffinity: ClientIP
  sessionAffinityConfig:
    clientIP:
      timeoutSeconds: 86400
  ports:
    - name: redis
      port: 6379
      targetPort: redis
{{- end }}
{{- range $id := include "causeway.ids" . | splitList " " }}
---
# Node {{ $id }}, ready or not. The address outlives the pod, so no DNS cache hides a new pod from its peers.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $id }}
  labels:
    {{- include "causeway.labels" $ | nindent 4 }}
    app.kubernetes.io/component: node
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  ports:
    - name: peers
      port: 7000
      targetPort: peers
    - name: clients
      port: 8000
      targetPort: clients
    {{- if $.Values.redis.enabled }}
    - name: redis
      port: 6379
      targetPort: redis
    {{- end }}
    {{- if $.Values.redis.sentinel.enabled }}
    - name: sentinel
      port: 26379
      targetPort: sentinel
    {{- end }}
{{- with $.Values.site.expose }}
{{- if .enabled }}
---
# Node {{ $id }} for other sites.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $id }}-peer
  labels:
    {{- include "causeway.labels" $ | nindent 4 }}
    app.kubernetes.io/component: peer
  {{- with .annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ quote $key }}: {{ replace "{id}" $id $value | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ .type }}
  {{- with .loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}
  ports:
    - name: peers
      port: 7000
      targetPort: peers
{{- end }}
{{- end }}
{{- end }}
