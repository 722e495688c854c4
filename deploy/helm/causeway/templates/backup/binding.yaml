{{- if .Values.backup.enabled }}
{{- $name := include "causeway.name" . -}}
# Most storage classes bind a claim only when a pod uses it, and `helm --wait` waits for that. A job can't change, so the name has a hash.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-bind-{{ print (include "causeway.pod" .) (include "causeway.container" .) .Chart.Version | sha256sum | trunc 8 }}
  labels:
    app.kubernetes.io/name: {{ $name }}-bind
    {{- include "causeway.releaseLabels" . | nindent 4 }}
spec:
  template:
    spec:
      restartPolicy: Never
      {{- include "causeway.pod" . | nindent 6 }}
      containers:
        - name: bind
          {{- include "causeway.container" . | nindent 10 }}
          args: [--version]
          {{- include "causeway.backupResources" . | nindent 10 }}
      volumes:
        - name: backups
          persistentVolumeClaim:
            claimName: {{ $name }}-backups
{{- end }}
