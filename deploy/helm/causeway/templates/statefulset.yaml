{{- include "causeway.checkValues" . }}
{{- include "causeway.checkScaling" . }}
{{- include "causeway.checkAccess" . }}
{{- $name := include "causeway.name" . }}
{{- $stopDelay := include "causeway.stopDelaySeconds" . }}
{{- $scheme := include "causeway.scheme" . | upper -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "causeway.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  {{- with .Values.site.firstId }}
  ordinals:
    start: {{ int . }}
  {{- end }}
  serviceName: {{ $name }}-nodes
  selector:
    matchLabels:
      {{- include "causeway.selector" . | nindent 6 }}
  # Nodes start independently, so all start at once after a power failure. Updates still replace one node at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    {{- if ne (include "causeway.members" .) (include "causeway.ids" .) }}
    # A removed node still runs, because nodes with the old list count it for quorums. A rolling update would stop it first.
    type: OnDelete
    {{- else }}
    type: RollingUpdate
    {{- if or .Values.canary (and .Values.joining (not (include "causeway.hasReturningMember" .))) }}
    # Only the last pod is updated. If nodes are joining, it sends them their data, and the others keep their quorum meanwhile.
    rollingUpdate:
      partition: {{ sub .Values.replicas 1 | max 0 }}
    {{- end }}
    {{- end }}
  minReadySeconds: {{ int .Values.minReadySeconds }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  template:
    metadata:
      labels:
        {{- include "causeway.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "causeway.pod" . | nindent 6 }}
      # {{ $stopDelay }} s before the signal (preStop), 5 s to stop, and a margin.
      terminationGracePeriodSeconds: {{ add $stopDelay 10 }}
      {{- with .Values.scheduling.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- with .Values.scheduling.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        # Nodes that share a host fail together. They share one only if there are fewer hosts than nodes.
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          {{- if gt (int .Values.scheduling.minHosts) 1 }}
          minDomains: {{ int .Values.scheduling.minHosts }}
          {{- end }}
          labelSelector:
            matchLabels:
              {{- include "causeway.selector" . | nindent 14 }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "causeway.selector" . | nindent 14 }}
        {{- end }}
      containers:
        - name: causeway
          {{- include "causeway.container" . | nindent 10 }}
          {{- /* Without the empty list, a takeover from kustomize would keep the overlay's ConfigMap. */}}
          envFrom: []
          env:
            - name: CAUSEWAY_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: OTEL_SERVICE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- if .Values.redis.enabled }}
            {{- $address := .Values.redis.advertise | default (printf "%s-{id}.%s.svc:6379" $name .Release.Namespace) }}
            - name: CAUSEWAY_REDIS_ADVERTISE
              value: {{ replace "{id}" "$(CAUSEWAY_NODE_ID)" $address | quote }}
            {{- end }}
            {{- if and .Values.redis.sentinel.enabled .Values.redis.sentinel.advertise }}
            - name: CAUSEWAY_SENTINEL_ADVERTISE
              value: {{ replace "{id}" "$(CAUSEWAY_NODE_ID)" .Values.redis.sentinel.advertise | quote }}
            {{- end }}
            # The settings are part of the pod's revision, so an update does not reach an old pod that restarts.
            {{- range $variable, $value := omit (include "causeway.settings" . | fromYaml) "OTEL_SERVICE_NAME" }}
            - name: {{ $variable }}
              {{- /* Kubernetes would expand $(NAME) and $$. */}}
              value: {{ replace "$" "$$" $value | quote }}
            {{- end }}
          ports:
            - name: clients
              containerPort: 8000
            - name: peers
              containerPort: 7000
            {{- if .Values.redis.enabled }}
            - name: redis
              containerPort: 6379
            {{- end }}
            {{- if .Values.redis.sentinel.enabled }}
            - name: sentinel
              containerPort: 26379
            {{- end }}
          # A start takes under a second, but converting a large data directory to a new format may take minutes.
          startupProbe:
            httpGet:
              path: /livez
              port: clients
              scheme: {{ $scheme }}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          # Detects a hung process. It waits three minutes, because a flood of connections can also delay the response, and a
          # restart would not end the flood.
          livenessProbe:
            httpGet:
              path: /livez
              port: clients
              scheme: {{ $scheme }}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 18
          # A node is ready when it has the writes that it missed. A partitioned node stays ready and accepts writes.
          readinessProbe:
            httpGet:
              path: /readyz/strict?stand_in=1
              port: clients
              scheme: {{ $scheme }}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 3
          lifecycle:
            # New connections go to other nodes before this one stops taking them.
            # Before Kubernetes 1.34, this wait also stands in for minReadySeconds.
            preStop:
              sleep:
                seconds: {{ $stopDelay }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /data
            - name: secret
              mountPath: /etc/causeway
              readOnly: true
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
      volumes:
        {{- include "causeway.secretVolume" (list "secret" .Values.secretName "secret") | nindent 8 }}
        {{- with .Values.tls.secretName }}
        {{- include "causeway.secretVolume" (list "tls" . "tls.crt" "tls.key" "ca.crt") | nindent 8 }}
        {{- end }}
        {{- with .Values.tokens.secretName }}
        {{- include "causeway.secretVolume" (list "tokens" . "tokens" "admin") | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "causeway.claim" .Values.storage | nindent 8 }}
