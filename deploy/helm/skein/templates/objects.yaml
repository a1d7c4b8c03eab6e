{{- /* Without the CRDs, Helm refuses these objects, so a release never goes on without a limit that it asks for. */}}
{{- $kinds := dict "Shard" .Values.shards "NamespaceLimits" .Values.namespaceLimits "AddressList" .Values.addressLists }}
{{- with .Values.settings }}
{{- $_ := set $kinds "Settings" (dict ($.Values.routerName | default "default") .) }}
{{- end }}
{{- range $kind, $objects := $kinds }}
{{- range $name, $spec := $objects }}
{{- $annotations := dict }}
{{- if eq $kind "Shard" }}
{{- with $spec.routerName }}{{ $_ := set $annotations "skein.dev/router-name" . }}{{ end }}
{{- with $spec.addresses }}{{ $_ := set $annotations "skein.dev/addresses" (join "," .) }}{{ end }}
{{- with $spec.canonicalHostname }}{{ $_ := set $annotations "skein.dev/canonical-hostname" . }}{{ end }}
{{- with $spec.defaultCertificate }}{{ $_ := set $annotations "skein.dev/default-certificate" (include "skein.reference" (list $ .)) }}{{ end }}
{{- $spec = omit $spec "routerName" "addresses" "canonicalHostname" "defaultCertificate" }}
{{- end }}
---
apiVersion: skein.dev/v1alpha1
kind: {{ $kind }}
metadata:
  name: {{ quote $name }}
  labels: {{- include "skein.clusterLabels" $ | nindent 4 }}
  {{- with $annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec: {{ toJson $spec }}
{{- end }}
{{- end }}
