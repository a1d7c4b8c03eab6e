{{- $name := include "skein.name" . }}
{{- $node := list . "node" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "skein.labels" $node | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- include "skein.selector" $node | nindent 4 }}
  ports:
    - {name: gossip, port: {{ .Values.ports.gossip }}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-admin
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "skein.labels" $node | nindent 4 }}
spec:
  # A client that stays with one node reads its own writes and can resume its watch.
  sessionAffinity: ClientIP
  selector: {{- include "skein.selector" $node | nindent 4 }}
  ports:
    {{- $target := ternary .Values.ports.admin "admin" (eq .Values.strategy "HostNetwork") }}
    - {name: admin, port: {{ .Values.ports.admin }}, targetPort: {{ $target }}}
    {{- range splitList " " (include "skein.spareAdminPorts" .) }}
    - {name: spare-{{ . }}, port: {{ . }}, targetPort: {{ $target }}}
    {{- end }}
{{- if eq .Values.strategy "LoadBalancer" }}
{{- $tcp := list (dict "name" "http" "port" 80 "targetPort" "http") (dict "name" "https" "port" 443 "targetPort" "https") }}
{{- range concat .Values.service.extraPorts (keys (.Values.tcp | default dict) | sortAlpha) }}
{{- $tcp = append $tcp (dict "name" (print "tcp-" .) "port" (int .) "targetPort" (int .)) }}
{{- end }}
{{- $udp := list }}
{{- if .Values.http3 }}
{{- $udp = list (dict "name" "http3" "port" 443 "targetPort" .Values.ports.https "protocol" "UDP") }}
{{- end }}
{{- range concat (.Values.service.extraUdpPorts | default list) (keys (.Values.udp | default dict) | sortAlpha) | toStrings | uniq }}
{{- $udp = append $udp (dict "name" (print "udp-" .) "port" (int .) "targetPort" (int .) "protocol" "UDP") }}
{{- end }}
{{- $found := dict }}
{{- include "skein.findGroups" (list . $found) }}
{{- range $found.groups }}
{{- if or (not .Group) .HasService }}
{{- include "skein.publicServices" (dict "root" . "name" .Workload "values" .Values.service "tcp" $tcp "udp" $udp "publish" (ternary "true" "group" (empty .Group)) "nodes" .Nodes) }}
{{- else if include "skein.gatewayServices" . }}
{{- /* The controller copies its endpoints to the Services of the Gateways that this group serves. */}}
{{- include "skein.publicService" (dict "root" . "name" (print .Workload "-nodes") "values" (dict "type" "ClusterIP" "headless" true) "ports" (slice $tcp 0 2) "annotations" dict "publish" "group" "nodes" .Nodes) }}
{{- end }}
{{- end }}
{{- end }}
