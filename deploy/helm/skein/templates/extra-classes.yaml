{{- $names := list }}
{{- if .Values.ingressClass.create }}{{ $names = list (include "skein.className" (list . "ingress")) }}{{ end }}
{{- range .Values.extraIngressClasses }}
{{- if has .name $names }}
{{- fail (print "the ingress class " .name " appears twice") }}
{{- end }}
{{- $names = append $names .name }}
{{- if and .addresses (or (hasKey . "service") (ne $.Values.strategy "HostNetwork")) }}
{{- fail (print "the ingress class " .name " has addresses, which need the strategy HostNetwork and no service") }}
{{- end }}
{{- if not (or .addresses (and .httpPort .httpsPort)) }}
{{- fail (print "the ingress class " .name " needs httpPort and httpsPort, or addresses") }}
{{- end }}
{{- $service := print (include "skein.name" $) "-ingress-" .name }}
{{- $hasService := or (eq $.Values.strategy "LoadBalancer") (hasKey . "service") }}
{{- if and $hasService (gt (len $service) 63) }}
{{- fail (print "the Service name " $service " exceeds 63 characters: shorten the name of the class") }}
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: {{ quote .name }}
  labels: {{- include "skein.clusterLabels" $ | nindent 4 }}
  annotations:
    ingressclass.kubernetes.io/is-default-class: {{ .default | default false | quote }}
    {{- with .httpPort }}
    skein.dev/http-port: {{ quote . }}
    {{- end }}
    {{- with .httpsPort }}
    skein.dev/https-port: {{ quote . }}
    {{- end }}
    {{- with .addresses }}
    skein.dev/addresses: {{ join "," . | quote }}
    {{- end }}
    {{- if $hasService }}
    skein.dev/publish-service: {{ $.Release.Namespace }}/{{ $service }}
    {{- end }}
spec:
  controller: {{ include "skein.controllerName" (list $ "ingress" .name) }}
{{- if $hasService }}
{{- $tcp := list (dict "name" "http" "port" 80 "targetPort" .httpPort) (dict "name" "https" "port" 443 "targetPort" .httpsPort) }}
{{- $udp := list }}
{{- if $.Values.http3 }}
{{- $udp = list (dict "name" "http3" "port" 443 "targetPort" .httpsPort "protocol" "UDP") }}
{{- end }}
{{- include "skein.publicServices" (dict "root" $ "name" $service "values" (.service | default dict) "tcp" $tcp "udp" $udp "nodes" (ternary "" "!group" (empty $.Values.nodeGroups))) }}
{{- end }}
{{- end }}
