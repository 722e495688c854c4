{{/* The name of the StatefulSet, and the start of all other names. */}}
{{- define "causeway.name" -}}
{{ contains "causeway" .Release.Name | ternary .Release.Name (printf "%s-causeway" .Release.Name) }}
{{- end }}

{{/* Selects the nodes. A StatefulSet's selector can't change, so this must stay the only label. */}}
{{- define "causeway.selector" -}}
app.kubernetes.io/name: {{ include "causeway.name" . }}
{{- end }}

{{- define "causeway.releaseLabels" -}}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "causeway.labels" -}}
{{ include "causeway.selector" . }}
{{ include "causeway.releaseLabels" . }}
{{- end }}

{{- define "causeway.scheme" -}}
{{ empty .Values.tls.secretName | ternary "http" "https" }}
{{- end }}

{{/*
How long a node runs on after its pod is deleted. Before 1.34, an update of a Parallel StatefulSet ignores minReadySeconds, and deletes the
next pod as soon as the previous one is ready (kubernetes/kubernetes#119234). So the deleted pod waits instead, and its peers still reach it.
The policy of a StatefulSet can't change, and a slower readiness probe would prolong each outage.
*/}}
{{- define "causeway.stopDelaySeconds" -}}
{{ semverCompare "<1.34.0-0" .Capabilities.KubeVersion.Version | ternary .Values.minReadySeconds 0 | max 5 }}
{{- end }}

{{/* CAUSEWAY_REDIS_ORDERED, or empty for the node's default. An empty list names no database. The value may be missing, or the number 0. */}}
{{- define "causeway.orderedSetting" -}}
{{ join "," .Values.redis.ordered | nospace | default (kindIs "slice" .Values.redis.ordered | ternary "none" "") }}
{{- end }}

{{/* The databases that redis.ordered names: `all`, their numbers with commas, or empty. */}}
{{- define "causeway.ordered" -}}
{{ include "causeway.orderedSetting" . | replace "none" "" }}
{{- end }}

{{/* The same for the cache databases. */}}
{{- define "causeway.cache" -}}
{{ join "," .Values.redis.cache | nospace | replace "none" "" }}
{{- end }}

{{/* The same for the session databases. */}}
{{- define "causeway.sessions" -}}
{{ join "," .Values.redis.sessions | nospace | replace "none" "" }}
{{- end }}

{{/* The entries of the map of the shards, separated by commas, or empty. */}}
{{- define "causeway.shards" -}}
{{ join "," .Values.redis.shards | nospace | splitList "," | compact | join "," }}
{{- end }}

{{/* The ids of this site's nodes, with or without a pod, separated by blanks. */}}
{{- define "causeway.ids" -}}
{{- $first := int .Values.site.firstId -}}
{{ untilStep $first (add $first .Values.replicas .Values.joining | int) 1 | join " " }}
{{- end }}

{{/* The removed ids, separated by commas. */}}
{{- define "causeway.removed" -}}
{{- $ids := list }}
{{- range .Values.removed }}{{ $ids = append $ids (int .) }}{{ end -}}
{{ join "," $ids }}
{{- end }}

{{/* The ids of this site that are not removed, separated by blanks. */}}
{{- define "causeway.members" -}}
{{- $ids := include "causeway.ids" . | splitList " " }}
{{- range include "causeway.removed" . | splitList "," }}{{ $ids = without $ids . }}{{ end -}}
{{ join " " $ids }}
{{- end }}

{{/*
Not empty if the running nodes name a member as removed. All of them must restart before it joins: it would not become ready while one
refuses it, and the update would wait for it.
*/}}
{{- define "causeway.hasReturningMember" -}}
{{- $members := include "causeway.members" . | splitList " " }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "causeway.name" .) }}
{{- range dig "spec" "template" "spec" "containers" list $set }}
{{- range .env }}
{{- if eq .name "CAUSEWAY_REMOVED" }}
{{- range default "" .value | splitList "," }}{{ if has . $members }}true{{ end }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Not empty for a new cluster, and for one whose nodes have CAUSEWAY_RESOLVE=newest. So an upgrade changes no read. */}}
{{- define "causeway.resolvesByNewest" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "causeway.name" .) }}
{{- if and .Release.IsInstall (not $set) }}true{{ end }}
{{- range dig "spec" "template" "spec" "containers" list $set }}
{{- range .env }}{{ if and (eq .name "CAUSEWAY_RESOLVE") (eq (toString .value) "newest") }}true{{ end }}{{ end }}
{{- end }}
{{- end }}

{{/* The follower's `maxAge` in milliseconds, and at most the 365 days that a node accepts. */}}
{{- define "causeway.backupMaxAgeMs" -}}
{{- $age := .Values.follower.maxAge }}
{{- $unitMs := get (dict "s" 1000 "m" 60000 "h" 3600000 "d" 86400000) (trunc -1 $age) -}}
{{ regexFind "[0-9]+" $age | mul $unitMs | min 31536000000 }}
{{- end }}

{{/* The variables of all nodes. */}}
{{- define "causeway.settings" -}}
{{- $name := include "causeway.name" . }}
{{- $scheme := include "causeway.scheme" . }}
{{- $peers := list }}
{{- range include "causeway.members" . | splitList " " }}
{{- $peers = append $peers (printf "%s=%s://%s-%s.%s.svc:7000" . $scheme $name . $.Release.Namespace) }}
{{- end }}
{{- range $id, $address := .Values.site.peers }}
{{- $peers = append $peers (printf "%s=%s://%s" $id $scheme $address) }}
{{- end -}}
CAUSEWAY_CLUSTER: {{ .Values.cluster | quote }}
CAUSEWAY_PEERS: {{ join "," $peers | quote }}
{{- with include "causeway.removed" . }}
CAUSEWAY_REMOVED: {{ quote . }}
{{- end }}
CAUSEWAY_LISTEN: "0.0.0.0:8000"
CAUSEWAY_PEER_LISTEN: "0.0.0.0:7000"
{{- if .Values.redis.enabled }}
CAUSEWAY_REDIS_LISTEN: "0.0.0.0:6379"
{{- end }}
{{- /* The default is not written out, so that a node can report a setting that was lost. */}}
{{- with include "causeway.orderedSetting" . }}
CAUSEWAY_REDIS_ORDERED: {{ quote . }}
{{- end }}
{{- with include "causeway.cache" . }}
CAUSEWAY_REDIS_CACHE: {{ quote . }}
{{- end }}
{{- with .Values.redis.cacheMaxBytes }}
CAUSEWAY_REDIS_CACHE_MAX_BYTES: {{ kindIs "string" . | ternary . (int64 .) | quote }}
{{- end }}
{{- /* Without the variable, a node keeps its last list. */}}
{{- with join "," .Values.redis.sessions | nospace | default (kindIs "slice" .Values.redis.sessions | ternary "none" "") }}
CAUSEWAY_REDIS_SESSIONS: {{ quote . }}
{{- end }}
{{- with include "causeway.shards" . }}
CAUSEWAY_REDIS_SHARDS: {{ quote . }}
{{- end }}
{{- if .Values.redis.orderedMajority }}
CAUSEWAY_REDIS_ORDERED_MAJORITY: "1"
{{- end }}
{{- if .Values.redis.sentinel.enabled }}
CAUSEWAY_SENTINEL_LISTEN: "0.0.0.0:26379"
{{- end }}
CAUSEWAY_HOSTS: {{ concat (list (printf ".%s" .Release.Namespace) (printf ".%s-nodes" $name)) .Values.hosts | join "," | quote }}
CAUSEWAY_SECRET_FILE: "/etc/causeway/secret"
{{- if .Values.tls.secretName }}
CAUSEWAY_TLS_CERT_FILE: "/etc/causeway-tls/tls.crt"
CAUSEWAY_TLS_KEY_FILE: "/etc/causeway-tls/tls.key"
CAUSEWAY_TLS_CA_FILE: "/etc/causeway-tls/ca.crt"
{{- end }}
{{- if .Values.tokens.secretName }}
CAUSEWAY_TOKENS_FILE: "/etc/causeway-tokens/tokens"
CAUSEWAY_TOKEN_FILE: "/etc/causeway-tokens/admin"
{{- end }}
{{- $defaults := dict "CAUSEWAY_LOG_FORMAT" "json" }}
{{- if include "causeway.resolvesByNewest" . }}
{{- $_ := set $defaults "CAUSEWAY_RESOLVE" "newest" }}
{{- end }}
{{- if .Values.follower.enabled }}
{{- $_ := set $defaults "CAUSEWAY_BACKUP_MAX_AGE_MS" (include "causeway.backupMaxAgeMs" .) }}
{{- end }}
{{- range $variable, $value := merge (deepCopy .Values.settings) $defaults }}
{{- /* Helm reads numbers as floats, and would print a large one with an exponent. */}}
{{ $variable }}: {{ kindIs "float64" $value | ternary (int64 $value) $value | quote }}
{{- end }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "causeway.pod" -}}
# Service links would set variables that begin with CAUSEWAY_.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $field, $value := pick .Values.scheduling "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ dict $field $value | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "causeway.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{- define "causeway.backupResources" -}}
resources:
  requests:
    cpu: 100m
    memory: 64Mi
  limits:
    memory: 256Mi
{{- end }}

{{/* The `spec` of a volume claim, from a size and a class. Kubernetes writes GB as G, and GiB as Gi. */}}
{{- define "causeway.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ nospace .size | trimSuffix "B" }}
{{- end }}

{{/* A volume with some keys of a secret, readable by the group of the process. Takes a list: volume, secret, keys. */}}
{{- define "causeway.secretVolume" -}}
- name: {{ index . 0 }}
  secret:
    secretName: {{ index . 1 | quote }}
    defaultMode: 288 # 0440
    items:
      {{- range slice . 2 }}
      - key: {{ . }}
        path: {{ . }}
      {{- end }}
{{- end }}

{{/* These three give a command the authority and the token `admin`. Each is empty, or begins with a line break. */}}
{{- define "causeway.adminVariables" }}
{{- if .Values.tls.secretName }}
- name: CAUSEWAY_TLS_CA_FILE
  value: /etc/causeway-tls/ca.crt
{{- end }}
{{- if .Values.tokens.secretName }}
- name: CAUSEWAY_TOKEN_FILE
  value: /etc/causeway-tokens/admin
{{- end }}
{{- end }}

{{- define "causeway.adminMounts" }}
{{- if .Values.tls.secretName }}
- name: tls
  mountPath: /etc/causeway-tls
  readOnly: true
{{- end }}
{{- if .Values.tokens.secretName }}
- name: tokens
  mountPath: /etc/causeway-tokens
  readOnly: true
{{- end }}
{{- end }}

{{- define "causeway.adminVolumes" }}
{{- with .Values.tls.secretName }}
{{- include "causeway.secretVolume" (list "tls" . "ca.crt") | nindent 0 }}
{{- end }}
{{- with .Values.tokens.secretName }}
{{- include "causeway.secretVolume" (list "tokens" . "admin") | nindent 0 }}
{{- end }}
{{- end }}
