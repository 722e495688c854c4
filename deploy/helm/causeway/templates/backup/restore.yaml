{{- if .Values.restoreFile }}
{{- $name := include "causeway.name" . }}
{{- $id := int .Values.site.firstId -}}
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
            - /backups/{{ .Values.restoreFile }}
            - --node-id
            - "{{ $id }}"
            - {{ printf "--cluster=%s" .Values.cluster | quote }}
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
          persistentVolumeClaim:
            claimName: data-{{ $name }}-{{ $id }}
        - name: backups
          persistentVolumeClaim:
            claimName: {{ $name }}-backups
            readOnly: true
{{- end }}
