{{- if .Values.backup.enabled }}
{{- $name := include "causeway.name" . -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels:
    app.kubernetes.io/name: {{ $name }}-backup
    {{- include "causeway.releaseLabels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        metadata:
          labels:
            app.kubernetes.io/name: {{ $name }}-backup
            causeway-client: "true"
        spec:
          restartPolicy: Never
          {{- include "causeway.pod" . | nindent 10 }}
          containers:
            - name: backup
              {{- include "causeway.container" . | nindent 14 }}
              # The job's name contains the scheduled minute. A retry replaces the file of the failed attempt.
              args: [backup, --node, "{{ include "causeway.scheme" . }}://{{ $name }}.{{ .Release.Namespace }}.svc:8000", --force, /backups/$(JOB).backup
                {{- with .Values.backup.keep }}, --keep, {{ . }}{{ end }}]
              env:
                - name: JOB
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.labels['batch.kubernetes.io/job-name']
                {{- with include "causeway.adminVariables" . }}{{ trim . | nindent 16 }}{{ end }}
              {{- include "causeway.backupResources" . | nindent 14 }}
              volumeMounts:
                - name: backups
                  mountPath: /backups
                {{- with include "causeway.adminMounts" . }}{{ trim . | nindent 16 }}{{ end }}
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: {{ $name }}-backups
            {{- with include "causeway.adminVolumes" . }}{{ trim . | nindent 12 }}{{ end }}
{{- end }}
