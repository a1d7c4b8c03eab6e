{{- /* A DaemonSet gets no budget: kubectl drain does not evict its pods, and maxUnavailable does not support it. */}}
{{- if .Values.disruptionBudget.create }}
{{- $components := ternary (list "controller") (list "controller" "node") (eq .Values.strategy "HostNetwork") }}
{{- if (.Values.waf).enabled }}{{ $components = append $components "waf" }}{{ end }}
{{- range $components }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "skein.name" $ }}-{{ . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "skein.labels" (list $ .) | nindent 4 }}
spec:
  maxUnavailable: {{ ternary $.Values.disruptionBudget.maxUnavailable 1 (eq . "node") }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "skein.selector" (list $ .) | nindent 6 }}
{{- end }}
{{- end }}
