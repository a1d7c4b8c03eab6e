{{/*
The Service through which clients reach the nodes, and with service.separateUdp a second one for UDP.
It takes a dict of root, name, values (the keys of service), the port lists tcp and udp, and optionally publish and nodes:
the values of the label skein.dev/publish and the annotation skein.dev/nodes.
*/}}
{{- define "skein.publicServices" -}}
{{- $service := .root.Values.service -}}
{{- $annotations := .values.annotations | default dict -}}
{{- $separate := and $service.separateUdp .udp -}}
{{- $names := list -}}
{{- range concat .tcp .udp }}{{ $names = append $names .name }}{{ end -}}
{{- range $name, $_ := .values.nodePorts -}}
{{- if or (not (has $name $names)) (eq (toString $.values.type) "ClusterIP") -}}
{{- fail (print "nodePorts." $name " of the Service " $.name " needs the type LoadBalancer or NodePort, and one of the names " (join ", " $names)) -}}
{{- end -}}
{{- end -}}
{{- $ports := ternary .tcp (concat .tcp .udp) (not (empty $separate)) -}}
{{- include "skein.publicService" (merge (dict "ports" $ports "annotations" $annotations) .) -}}
{{- if $separate -}}
{{- $annotations = mergeOverwrite (deepCopy $annotations) ($service.udpAnnotations | default dict) -}}
{{- $name := print .name "-udp" -}}
{{- if gt (len $name) 63 -}}
{{- fail (print "the Service name " $name " exceeds 63 characters: shorten the name of the class") -}}
{{- end -}}
{{- include "skein.publicService" (dict "root" .root "name" $name "values" .values "ports" .udp "annotations" $annotations) -}}
{{- end -}}
{{- end }}

{{- define "skein.publicService" -}}
{{- include "skein.checkPortPatch" . -}}
{{- $node := list .root "node" -}}
{{- $annotations := deepCopy .annotations -}}
{{- with .nodes }}{{ $_ := set $annotations "skein.dev/nodes" . }}{{ end -}}
{{- if and (eq (toString .publish) "group") (include "skein.gatewayServices" .root) -}}
{{- $_ := set $annotations "skein.dev/gateway-defaults" (include "skein.gatewayDefaults" .root) -}}
{{- end -}}
{{- $type := .values.type | default "LoadBalancer" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}
  namespace: {{ .root.Release.Namespace | quote }}
  labels: {{- include "skein.labels" $node | nindent 4 }}
    {{- with include "skein.ownerLabel" .root }}
    {{ . }}
    {{- end }}
    {{- with .publish }}
    # The controller copies this Service's addresses into the status of the routes that its nodes serve.
    skein.dev/publish: {{ quote . }}
    {{- end }}
  annotations: {{ toJson $annotations }}
spec:
  type: {{ $type }}
  {{- if .values.headless }}
  clusterIP: None
  {{- end }}
  {{- if ne $type "ClusterIP" }}
  externalTrafficPolicy: {{ .values.externalTrafficPolicy | default "Local" }}
  {{- end }}
  {{- if .root.Values.dualStack }}
  ipFamilyPolicy: PreferDualStack
  {{- end }}
  {{- with .values.loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  {{- with .values.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "skein.selector" $node | nindent 4 }}
  ports:
    {{- range .ports }}
    {{- $port := deepCopy . }}
    {{- with get ($.values.nodePorts | default dict) .name }}{{ $_ := set $port "nodePort" . }}{{ end }}
    - {{ toJson $port }}
    {{- end }}
{{- end }}

{{/*
A client-side patch identifies a Service's ports by number alone. Where TCP and UDP share a number, it
can change the wrong one, and so close the HTTPS port. This refuses such an upgrade unless Helm applies
the Service on the server, which also compares the protocol.
*/}}
{{- define "skein.checkPortPatch" -}}
{{- $stored := lookup "v1" "Service" .root.Release.Namespace .name -}}
{{- $isApplied := false -}}
{{- range dig "metadata" "managedFields" list $stored -}}
{{- $isApplied = or $isApplied (and (eq .manager "helm") (eq .operation "Apply")) -}}
{{- end -}}
{{- if and $stored (not $isApplied) -}}
{{- $shared := list -}}
{{- range $side, $ports := dict "stored" $stored.spec.ports "wanted" .ports -}}
{{- $byNumber := dict -}}
{{- range $ports -}}
{{- $number := toString .port -}}
{{- if hasKey $byNumber $number }}{{ $shared = append $shared $number }}{{ end -}}
{{- $_ := set $byNumber $number (print (get $byNumber $number) .name ":" .targetPort " ") -}}
{{- end -}}
{{- $_ := set $ $side $byNumber -}}
{{- end -}}
{{- range $shared -}}
{{- if ne (get $.stored .) (get $.wanted .) -}}
{{- fail (print "a client-side patch cannot change port " . " of the Service " $.name ", which has both TCP and UDP: first run helm upgrade --server-side=true with the previous values (Helm 4), or use service.separateUdp from the start") -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* Not empty if each Gateway gets its own Service. */}}
{{- define "skein.gatewayServices" -}}
{{ if and (.Values.gatewayServices).enabled (eq .Values.strategy "LoadBalancer") }}true{{ end }}
{{- end }}

{{/* The settings of those Services, as JSON. They start from the nodes' Service, so an internal one gives no public ones. */}}
{{- define "skein.gatewayDefaults" -}}
{{- $service := .Values.service -}}
{{- $defaults := dict "skein.dev/service-type" ($service.type | default "LoadBalancer") -}}
{{- with $service.externalTrafficPolicy }}{{ $_ := set $defaults "skein.dev/external-traffic-policy" . }}{{ end -}}
{{- with $service.loadBalancerClass }}{{ $_ := set $defaults "skein.dev/load-balancer-class" . }}{{ end -}}
{{- with $service.loadBalancerSourceRanges }}{{ $_ := set $defaults "skein.dev/load-balancer-source-ranges" (join "," .) }}{{ end -}}
{{- if .Values.dualStack }}{{ $_ := set $defaults "skein.dev/ip-family-policy" "PreferDualStack" }}{{ end -}}
{{- if $service.separateUdp }}{{ $_ := set $defaults "skein.dev/http3" "false" }}{{ end -}}
{{- $unique := `(?i)external-dns|argoproj|helm\.sh|skein\.dev|shar(ed|ing)|eip-|(ips|(balancer|reserved|floating)-ip|ipv[46]|address(es)?|name|(balancer|elb)[-.]id)$` -}}
{{- range $key, $value := $service.annotations -}}
{{- if or (not (regexMatch $unique $key)) (contains "/disable-" $key) }}{{ $_ := set $defaults $key $value }}{{ end -}}
{{- end -}}
{{- range $key, $value := .Values.gatewayServices.annotations -}}
{{- $_ := set $defaults $key $value -}}
{{- if not $value }}{{ $_ := unset $defaults $key }}{{ end -}}
{{- end -}}
{{ toJson $defaults }}
{{- end }}

{{/* The controller's flags for those Services. */}}
{{- define "skein.gatewayFlags" -}}
{{- $own := .Values.gatewayServices -}}
{{- $service := .Values.service -}}
{{- $first := int ($own.firstPort | default 20000) -}}
{{- $last := int ($own.lastPort | default 29999) -}}
{{- if gt $first $last }}{{ fail "gatewayServices.firstPort exceeds lastPort" }}{{ end -}}
{{- $ports := list (include "skein.metricsPort" .) (include "skein.relayPort" .) -}}
{{- range concat $ports (values .Values.ports) $service.extraPorts ($service.extraUdpPorts | default list) -}}
{{- if and (ge (int .) $first) (le (int .) $last) -}}
{{- fail (print "port " . " lies between gatewayServices.firstPort and lastPort") -}}
{{- end -}}
{{- end -}}
- --gateway-services={{ .Release.Namespace }}/{{ include "skein.name" . }}
- --gateway-ports={{ $first }}-{{ $last }}
{{- range $key, $value := include "skein.gatewayDefaults" . | fromJson }}
- {{ print "--gateway-service-annotation=" $key "=" $value | quote }}
{{- end }}
{{- end }}
