{{- $found := dict }}
{{- include "skein.findGroups" (list . $found) }}
{{- $flag := include "skein.flagValue" (list .Values.controller.args "--gateway-addresses") }}
{{- if and $flag (include "skein.gatewayPool" .) }}
{{- fail "set either gatewayAddresses or --gateway-addresses in controller.args" }}
{{- end }}
{{- $seen := list }}
{{- $shared := 0 }}
{{- range $nodes := $found.groups }}
{{- range $address := include "skein.addresses" $nodes | fromJsonArray }}
{{- $ip := include "skein.canonicalIp" .ip }}
{{- if has $ip $seen }}
{{- fail (print "the address " .ip " appears twice in virtualAddress and gatewayAddresses") }}
{{- end }}
{{- $seen = append $seen $ip }}
{{- range splitList "," $flag }}
{{- if eq $ip (include "skein.canonicalIp" .) }}
{{- fail (print "the virtualAddress " $address.ip " is also in --gateway-addresses of controller.args") }}
{{- end }}
{{- end }}
{{- if eq .spec.mode "Shared" }}{{ $shared = add1 $shared }}{{ end }}
{{- if gt $shared 32 }}
{{- fail "a release can have at most 32 Shared addresses: give the others `mode: Failover`" }}
{{- end }}
---
apiVersion: skein.dev/v1alpha1
kind: VirtualAddress
metadata:
  # The name has only the address, so that Helm refuses it to a second release.
  name: ip-{{ regexReplaceAll "[.:]" $ip "-" }}
  labels: {{- include "skein.clusterLabels" $ | nindent 4 }}
    {{- if $nodes.Group }}
    skein.dev/publish: group
    {{- end }}
spec: {{ toJson .spec }}
{{- end }}
{{- end }}
