{{- /* A DaemonSet gets no budget: kubectl drain does not evict its pods, and maxUnavailable does not support it. */}}
{{- if .Values.disruptionBudget.create }}
{{- $budgets := dict (print (include "skein.name" .) "-controller") (list . "controller") }}
{{- if (.Values.waf).enabled }}
{{- $_ := set $budgets (print (include "skein.name" .) "-waf") (list . "waf") }}
{{- end }}
{{- if eq .Values.strategy "LoadBalancer" }}
{{- $found := dict }}
{{- include "skein.findGroups" (list . $found) }}
{{- range $found.groups }}
{{- $_ := set $budgets (print .Workload "-node") (list . "node") }}
{{- end }}
{{- end }}
{{- range $name, $pods := $budgets }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "skein.labels" $pods | nindent 4 }}
spec:
  maxUnavailable: {{ ternary $.Values.disruptionBudget.maxUnavailable 1 (eq (last $pods) "node") }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "skein.selector" $pods | nindent 6 }}
{{- end }}
{{- end }}
