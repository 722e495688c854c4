{{- if .Values.backup.enabled }}
{{- $name := include "causeway.name" . -}}
# A pod in which `kubectl exec` reaches the backups. It runs only on demand, because it ties their volume to its host.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-backups
  labels:
    app.kubernetes.io/name: {{ $name }}-backups
    {{- include "causeway.releaseLabels" . | nindent 4 }}
spec:
  replicas: 0
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}-backups
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}-backups
    spec:
      {{- include "causeway.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 1
      containers:
        - name: backups
          {{- include "causeway.container" . | nindent 10 }}
          # The image has no `sleep`. This command waits for input that never comes.
          args: [backup, --check, /dev/stdin]
          stdin: true
          {{- include "causeway.backupResources" . | nindent 10 }}
          volumeMounts:
            - name: backups
              mountPath: /backups
      volumes:
        - name: backups
          persistentVolumeClaim:
            claimName: {{ $name }}-backups
{{- end }}
