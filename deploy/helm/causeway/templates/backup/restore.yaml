{{- $archive := .Values.restoreArchive }}
{{- if or .Values.restoreFile $archive }}
{{- $name := include "causeway.name" . }}
{{- $id := int .Values.site.firstId }}
{{- if not $archive.trial -}}
# This claim must have the same size and class as the claims of the StatefulSet.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-{{ $id }}
  labels:
    {{- include "causeway.selector" . | nindent 4 }}
spec:
  {{- include "causeway.claim" .Values.storage | nindent 2 }}
---
{{ end -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  labels:
    app.kubernetes.io/name: {{ $name }}-restore
spec:
  # A missing or damaged file would fail again.
  backoffLimit: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}-restore
    spec:
      restartPolicy: Never
      {{- include "causeway.pod" . | nindent 6 }}
      containers:
        - name: restore
          {{- include "causeway.container" . | nindent 10 }}
          args:
            - restore
            - /backups/{{ .Values.restoreFile | default "archive" }}
            {{- with $archive.moment }}
            - {{ quote . }}
            {{- end }}
            - --node-id
            - "{{ $id }}"
            {{- if .Values.restoreRenames }}
            - {{ printf "--cluster=%s" .Values.cluster | quote }}
            {{- end }}
          env: [{name: CAUSEWAY_CLUSTER, value: {{ quote .Values.cluster }}}]
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
            limits:
              memory: 1Gi
          volumeMounts:
            - name: data
              mountPath: /data
            - name: backups
              mountPath: /backups
              readOnly: true
      volumes:
        - name: data
          {{- if $archive.trial }}
          ephemeral:
            volumeClaimTemplate:
              spec:
                {{- include "causeway.claim" .Values.storage | nindent 16 }}
          {{- else }}
          persistentVolumeClaim:
            claimName: data-{{ $name }}-{{ $id }}
          {{- end }}
        - name: backups
          persistentVolumeClaim:
            claimName: {{ $name }}-{{ empty $archive | ternary "backups" "archive" }}
            readOnly: true
{{- end }}
