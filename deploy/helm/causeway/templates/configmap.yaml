{{- /*
Pods of chart 0.3.0 read their settings from this ConfigMap at each start, and Helm deletes a resource that is no longer rendered.
So an upgrade keeps it unchanged, unless an earlier one has replaced all those pods.
*/}}
{{- $name := include "causeway.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $settings := lookup "v1" "ConfigMap" .Release.Namespace $name }}
{{- if and $set (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $settings) .Release.Name) }}
{{- $isUpdating := or (ne $set.status.currentRevision $set.status.updateRevision) (ne $set.status.observedGeneration $set.metadata.generation) }}
{{- if or (first $set.spec.template.spec.containers).envFrom $isUpdating -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "causeway.labels" . | nindent 4 }}
data:
  {{- toYaml $settings.data | nindent 2 }}
{{- end }}
{{- end }}
