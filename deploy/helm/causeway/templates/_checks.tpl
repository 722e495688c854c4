{{/* Refuses values that contradict each other, which the schema can't express. */}}
{{- define "causeway.checkValues" -}}
{{- $ids := include "causeway.ids" . | splitList " " }}
{{- $members := include "causeway.members" . | splitList " " | compact }}
{{- if gt (len (include "causeway.name" .)) 45 }}
{{- fail "the release's name is too long: with `-causeway`, it may have 45 characters" }}
{{- end }}
{{- if not $members }}
{{- fail "this site has no node: set replicas or joining" }}
{{- end }}
{{- if ne (join " " $members) (slice $ids 0 (len $members) | join " ") }}
{{- fail "only the highest ids of a site can be removed" }}
{{- end }}
{{- if and .Values.joining (ne (len $members) (len $ids)) }}
{{- fail "a node of this site is in `removed` while others are joining" }}
{{- end }}
{{- if .Values.redis.sentinel.enabled }}
{{- if not .Values.redis.enabled }}
{{- fail "the Sentinel port needs the Redis port: set redis.enabled=true" }}
{{- end }}
{{- if and (regexMatch "^[^{]+:[0-9]*[{]id[}]$" .Values.redis.advertise) (not .Values.redis.sentinel.advertise) }}
{{- fail "all nodes have the same host in redis.advertise, so each needs its own port in redis.sentinel.advertise" }}
{{- end }}
{{- end }}
{{- if and (include "causeway.ordered" .) (not .Values.redis.enabled) }}
{{- fail "redis.ordered needs the Redis port: set redis.enabled=true" }}
{{- end }}
{{- if include "causeway.shards" . }}
{{- include "causeway.checkShards" . }}
{{- end }}
{{- range $database := until 16 }}
{{- $values := list }}
{{- range $kind := list "ordered" "cache" "sessions" }}
{{- $listed := include (print "causeway." $kind) $ | splitList "," }}
{{- /* `ordered: all` leaves the other kinds out. */}}
{{- if or (has (toString $database) $listed) (and (has "all" $listed) (ne $kind "ordered")) }}
{{- $values = append $values (print "redis." $kind) }}
{{- end }}
{{- end }}
{{- if gt (len $values) 1 }}
{{- fail (printf "database %d is in %s: choose one" $database (join " and in " $values)) }}
{{- end }}
{{- end }}
{{- if .Values.redis.orderedMajority }}
{{- if not (include "causeway.ordered" .) }}
{{- fail "redis.orderedMajority needs ordered databases by name: set redis.ordered to all, or to a list" }}
{{- end }}
{{- if lt (add (len $members) (len .Values.site.peers)) 3 }}
{{- fail "redis.orderedMajority needs three nodes or more" }}
{{- end }}
{{- end }}
{{- range keys .Values.site.peers }}
{{- if has . $ids }}
{{- fail (printf "site.peers has the id %s, which belongs to this site; see site.firstId" .) }}
{{- end }}
{{- if include "causeway.removed" $ | splitList "," | has . }}
{{- fail (printf "the id %s is both in site.peers and in `removed`" .) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Refuses values that would let strangers read and write. Values that are reused from chart 0.8.0 have no `allowPlaintext`. */}}
{{- define "causeway.checkAccess" -}}
{{- $allowsAnonymous := has (toString .Values.settings.CAUSEWAY_ALLOW_ANONYMOUS | lower) (list "1" "true" "on" "yes") }}
{{- if not (or .Values.tokens.secretName $allowsAnonymous) }}
{{- fail "without tokens, anyone who reaches a node can read and write all keys: set tokens.secretName, as under Install in deploy/kubernetes/README.md. To admit clients without a token, as during an upgrade, set settings.CAUSEWAY_ALLOW_ANONYMOUS=1" }}
{{- end }}
{{- if not (or .Values.tls.secretName .Values.tls.allowPlaintext) }}
{{- $remedy := "exposes a port outside Kubernetes without TLS: set tls.secretName, or tls.allowPlaintext=true if that network is private" }}
{{- if ne .Values.service.type "ClusterIP" }}
{{- fail (print "service.type " $remedy) }}
{{- end }}
{{- if and .Values.site.expose.enabled (ne .Values.site.expose.type "ClusterIP") }}
{{- fail (print "site.expose " $remedy) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Refuses a map with which the nodes would not start, or which would lead clients to the wrong shard. */}}
{{- define "causeway.checkShards" -}}
{{- $entries := include "causeway.shards" . | splitList "," }}
{{- if not .Values.redis.enabled }}
{{- fail "redis.shards needs the Redis port: set redis.enabled=true" }}
{{- end }}
{{- if gt (len $entries) 256 }}
{{- fail "redis.shards may have at most 256 shards" }}
{{- end }}
{{- $addresses := dict }}
{{- $ranges := list }}
{{- range $entries }}
{{- if not (regexMatch `^[\w.-]+=([\w.-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}/[0-9]{1,5}-[0-9]{1,5}$` .) }}
{{- fail (printf "redis.shards has '%s': write CLUSTER=HOST:PORT/FIRST-LAST for each shard" .) }}
{{- end }}
{{- $parts := regexSplit "[=/]" . 3 }}
{{- $cluster := first $parts }}
{{- $address := index $parts 1 | lower }}
{{- $slots := last $parts | split "-" }}
{{- if or (hasKey $addresses $cluster) (values $addresses | has $address) }}
{{- fail (printf "redis.shards has the name or the address of '%s' twice" .) }}
{{- end }}
{{- if or (gt (atoi $slots._0) (atoi $slots._1)) (gt (atoi $slots._1) 16383) }}
{{- fail (printf "redis.shards needs a range of slots within 0-16383 for %s" $cluster) }}
{{- end }}
{{- $_ := set $addresses $cluster $address }}
{{- /* With leading zeros, the ranges sort as text. */}}
{{- $ranges = printf "%05d-%05d" (atoi $slots._0) (atoi $slots._1) | append $ranges }}
{{- end }}
{{- $next := 0 }}
{{- /* The last range is beyond all slots, so that a hole at the end is like any other. */}}
{{- range append (sortAlpha $ranges) "16384-16384" }}
{{- $slots := split "-" . }}
{{- if lt (atoi $slots._0) $next }}
{{- fail (printf "redis.shards has two shards for slot %d" (atoi $slots._0)) }}
{{- else if gt (atoi $slots._0) $next }}
{{- fail (printf "redis.shards has no shard for slot %d" $next) }}
{{- end }}
{{- $next = atoi $slots._1 | add1 }}
{{- end }}
{{- if not (hasKey $addresses .Values.cluster) }}
{{- fail (printf "redis.shards lacks the cluster '%s': set `cluster` to one of %s" .Values.cluster (keys $addresses | sortAlpha | join ", ")) }}
{{- end }}
{{- $name := include "causeway.name" . }}
{{- $domain := printf `\.%s(\.svc(\.[^:]+)?)?:` .Release.Namespace }}
{{- $service := printf "%s-shard.%s.svc:6379" $name .Release.Namespace }}
{{- range $cluster, $address := $addresses }}
{{- $isShardService := regexMatch (printf "^%s-shard%s" $name $domain) $address }}
{{- if and $isShardService (ne $cluster $.Values.cluster) }}
{{- fail (printf "redis.shards leads to this release for %s, but `cluster` is %s" $cluster $.Values.cluster) }}
{{- end }}
{{- if or (and $isShardService (not (hasSuffix ":6379" $address))) (regexMatch (printf "^%s(-nodes)?%s" $name $domain) $address) }}
{{- fail (printf "redis.shards can't use %s: the address of this release is %s" $address $service) }}
{{- end }}
{{- end }}
{{- if and (gt (len $entries) 1) .Values.redis.sentinel.enabled }}
{{- fail "one of several shards rejects SENTINEL: set redis.sentinel.enabled=false" }}
{{- end }}
{{- end }}

{{/* Refuses a change of the running release that skips a step of scaling. `helm template` sees no running release. */}}
{{- define "causeway.checkScaling" -}}
{{- $name := include "causeway.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $peers := "" }}
{{- range dig "spec" "template" "spec" "containers" list $set }}
{{- range .env }}{{ if eq .name "CAUSEWAY_PEERS" }}{{ $peers = .value }}{{ end }}{{ end }}
{{- end }}
{{- if and $set (not $peers) }}
{{- if ne (int $set.spec.replicas) (int .Values.replicas) }}
{{- fail (printf "to take over the running nodes, set replicas=%d" (int $set.spec.replicas)) }}
{{- end }}
{{- else if $set }}
{{- $first := int .Values.site.firstId }}
{{- $running := int $set.spec.replicas }}
{{- $wanted := int .Values.replicas }}
{{- $listed := printf ",%s" $peers }}
{{- $steps := "See Scaling in deploy/kubernetes/README.md" }}
{{- if ne $first (dig "ordinals" "start" 0 $set.spec | int) }}
{{- fail "site.firstId can't change: the nodes would leave their volumes behind" }}
{{- end }}
{{- if and .Values.canary (ne $running $wanted) }}
{{- fail "a change of replicas must reach all pods: set canary=false" }}
{{- end }}
{{- range untilStep (add $first $running | int) (add $first $wanted | int) 1 }}
{{- if not (contains (printf ",%d=" .) $listed) }}
{{- fail (printf "node %d would get no data and never be ready, because no node lists it: set `joining` first. %s" . $steps) }}
{{- end }}
{{- end }}
{{- range untilStep (add $first $wanted | int) (add $first $running | int) 1 }}
{{- if or (contains (printf ",%d=" .) $listed) (lt (dig "updatedReplicas" 0 $set.status | int) $wanted) }}
{{- fail (printf "running nodes count node %d for acks=majority: drain it, add it to `removed`, and restart the others first. %s" . $steps) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
