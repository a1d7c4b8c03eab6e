{{- range $protocol, $ports := dict "tcp" .Values.tcp "udp" .Values.udp }}
{{- with $ports }}
{{- range . }}{{ $_ := include "skein.reference" (list $ .) }}{{ end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "skein.name" $ }}-{{ $protocol }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "skein.labels" (list $ "controller") | nindent 4 }}
data: {{ toJson . }}
{{- end }}
{{- end }}
