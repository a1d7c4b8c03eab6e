{{- with include "skein.metricsPort" . }}
{{- $name := include "skein.name" $ }}
{{- $values := $.Values.serviceMonitor }}
{{- $targets := dict (print $name "-controller") (list $ "controller") }}
{{- $found := dict }}
{{- include "skein.findGroups" (list $ $found) }}
{{- range $found.groups }}
{{- $_ := set $targets (print .Workload "-node") (list . "node") }}
{{- end }}
{{- $port := . }}
{{- range $prefix, $pods := $targets }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $prefix }}-stats
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "skein.labels" $pods | nindent 4 }}
    skein.dev/metrics: "true"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "skein.selector" $pods | nindent 4 }}
  ports:
    - {name: metrics, port: {{ ternary $port 7981 (eq (last $pods) "node") }}}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{ merge (include "skein.labels" (list $ "controller") | fromYaml) ($values.labels | default dict) | toJson }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/instance: {{ $.Release.Name | quote }}
      skein.dev/metrics: "true"
  endpoints:
    - port: metrics
      # Skein's label `namespace` is that of a route. Prometheus would replace it by that of the pod.
      honorLabels: true
      {{- range $key, $value := pick $values "interval" "relabelings" "metricRelabelings" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
{{- end }}
