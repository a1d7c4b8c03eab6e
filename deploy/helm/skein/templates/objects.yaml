{{- /* Without the CRDs, Helm refuses these objects, so a release never goes on without a limit that it asks for. */}}
{{- $kinds := dict "Shard" .Values.shards "NamespaceLimits" .Values.namespaceLimits "AddressList" .Values.addressLists }}
{{- with .Values.settings }}
{{- $_ := set $kinds "Settings" (dict "default" .) }}
{{- end }}
{{- range $kind, $objects := $kinds }}
{{- range $name, $spec := $objects }}
---
apiVersion: skein.dev/v1alpha1
kind: {{ $kind }}
metadata:
  name: {{ quote $name }}
  labels: {{- include "skein.labels" (list $ "controller") | nindent 4 }}
spec: {{ toJson $spec }}
{{- end }}
{{- end }}
