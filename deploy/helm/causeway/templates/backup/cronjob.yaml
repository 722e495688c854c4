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
              args: [backup, --node, "{{ include "causeway.scheme" . }}://{{ $name }}.{{ .Release.Namespace }}.svc:8000", --force, /backups/$(JOB).backup]
              env:
                - name: JOB
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.labels['batch.kubernetes.io/job-name']
                {{- if .Values.tls.secretName }}
                - name: CAUSEWAY_TLS_CA_FILE
                  value: /etc/causeway-tls/ca.crt
                {{- end }}
                {{- if .Values.tokens.secretName }}
                - name: CAUSEWAY_TOKEN_FILE
                  value: /etc/causeway-tokens/admin
                {{- end }}
              {{- include "causeway.backupResources" . | nindent 14 }}
              volumeMounts:
                - name: backups
                  mountPath: /backups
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
            - name: backups
              persistentVolumeClaim:
                claimName: {{ $name }}-backups
            {{- with .Values.tls.secretName }}
            {{- include "causeway.secretVolume" (list "tls" . "ca.crt") | nindent 12 }}
            {{- end }}
            {{- with .Values.tokens.secretName }}
            {{- include "causeway.secretVolume" (list "tokens" . "admin") | nindent 12 }}
            {{- end }}
{{- end }}
