{{- if .Values.follower.enabled }}
{{- $name := include "causeway.name" . }}
{{- $nodes := list }}
{{- range include "causeway.members" . | splitList " " }}
{{- $nodes = append $nodes (printf "%s://%s-%s.%s.svc:8000" (include "causeway.scheme" $) $name . $.Release.Namespace) }}
{{- end -}}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-archive
  labels:
    app.kubernetes.io/name: {{ $name }}-follower
    {{- include "causeway.releaseLabels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  {{- include "causeway.claim" .Values.follower.storage | nindent 2 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-follower
  labels:
    app.kubernetes.io/name: {{ $name }}-follower
    {{- include "causeway.releaseLabels" . | nindent 4 }}
spec:
  replicas: 1
  # An archive has only one writer.
  strategy:
    type: Recreate
  # The pod becomes ready when it has downloaded a whole backup.
  progressDeadlineSeconds: 86400
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}-follower
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}-follower
    spec:
      {{- include "causeway.pod" . | nindent 6 }}
      containers:
        - name: follower
          {{- include "causeway.container" . | nindent 10 }}
          args: [backup, --follow, /backups/archive{{ with .Values.follower.keep }}, --keep, {{ . }}{{ end }}]
          # `causeway undo` runs in this container, too, with these variables and this memory.
          env:
            - name: CAUSEWAY_NODE
              value: {{ join "," $nodes | quote }}
            {{- with include "causeway.adminVariables" . }}{{ trim . | nindent 12 }}{{ end }}
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
            limits:
              memory: 1Gi
          # There is no liveness probe, because a restart would not bring the nodes back.
          readinessProbe:
            exec:
              command: [/causeway, backup, --max-age, {{ .Values.follower.maxAge }}, /backups/archive]
            timeoutSeconds: 5
          volumeMounts:
            - name: backups
              mountPath: /backups
            {{- with include "causeway.adminMounts" . }}{{ trim . | nindent 12 }}{{ end }}
      volumes:
        - name: backups
          persistentVolumeClaim:
            claimName: {{ $name }}-archive
        {{- with include "causeway.adminVolumes" . }}{{ trim . | nindent 8 }}{{ end }}
{{- end }}
