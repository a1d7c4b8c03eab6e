{{/* An IP address in one spelling: IPv6 has eight groups in lower case, without leading zeros. */}}
{{- define "skein.canonicalIp" -}}
{{- if contains ":" . -}}
{{- $halves := splitList "::" (lower .) -}}
{{- $parts := splitList ":" (first $halves) | compact -}}
{{- if eq (len $halves) 2 -}}
{{- $tail := splitList ":" (last $halves) | compact -}}
{{- range until (sub 8 (add (len $parts) (len $tail)) | max 0 | int) }}{{ $parts = append $parts "0" }}{{ end -}}
{{- $parts = concat $parts $tail -}}
{{- end -}}
{{- if or (ne (len $parts) 8) (gt (len $halves) 2) (regexMatch "[0-9a-fA-F]{5}|:::|^:[^:]|[^:]:$" .) -}}
{{- fail (print . " is not an IPv6 address") -}}
{{- end -}}
{{ regexReplaceAll `\b0+([0-9a-f])` (join ":" $parts) "${1}" }}
{{- else -}}
{{ . }}
{{- end -}}
{{- end }}

{{/*
The addresses that the nodes of a context hold, as a JSON list. Each item has ip, pool (true if it is for Gateways)
and spec.
*/}}
{{- define "skein.addresses" -}}
{{- $found := list -}}
{{- range $key := list "virtualAddress" "gatewayAddresses" -}}
{{- $value := get $.Values.node $key | default list -}}
{{- $path := print (ternary "node" (print "nodeGroups." $.Group) (empty $.Group)) "." $key -}}
{{- range ternary $value (list $value) (kindIs "slice" $value) -}}
{{- if ne $.Values.strategy "HostNetwork" -}}
{{- fail (print $path " needs the strategy HostNetwork") -}}
{{- end -}}
{{- $spec := ternary (dict "address" .) (deepCopy .) (kindIs "string" .) -}}
{{- $byte := "(25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])" -}}
{{- $v4 := print "(" $byte `\.){3}` $byte "/(3[0-2]|[12][0-9]|[1-9])" -}}
{{- $v6 := "([0-9a-fA-F]*:){2,7}[0-9a-fA-F]*/(12[0-8]|1[01][0-9]|[1-9][0-9]?)" -}}
{{- if not (regexMatch (print "^(" $v4 "|" $v6 ")$") $spec.address) -}}
{{- fail (print $path " has " (quote $spec.address) ": expected an address with the length of its prefix, such as 192.0.2.10/24") -}}
{{- end -}}
{{- $_ := set $spec "mode" ($spec.mode | default "Shared") -}}
{{- with list $.Nodes $spec.nodeSelector | compact }}{{ $_ := set $spec "nodeSelector" (join "," .) }}{{ end -}}
{{- $ip := splitList "/" $spec.address | first -}}
{{- $listens := or $.Values.dualStack (hasKey ($.Values.node.settings | default dict) "listen.http") -}}
{{- if not (or $listens (eq (contains ":" $ip) (eq $.Values.ipFamily "IPv6"))) -}}
{{- fail (print $path " has " $ip ", but the nodes listen only on " $.Values.ipFamily ": set dualStack=true") -}}
{{- end -}}
{{- $found = append $found (dict "ip" $ip "pool" (eq $key "gatewayAddresses") "spec" $spec) -}}
{{- end -}}
{{- end -}}
{{ toJson $found }}
{{- end }}

{{/* The addresses for Gateways of all nodes, with commas. */}}
{{- define "skein.gatewayPool" -}}
{{- $found := dict -}}
{{- include "skein.findGroups" (list . $found) -}}
{{- $pool := list -}}
{{- range $found.groups -}}
{{- range include "skein.addresses" . | fromJsonArray -}}
{{- if .pool }}{{ $pool = append $pool .ip }}{{ end -}}
{{- end -}}
{{- end -}}
{{ join "," $pool }}
{{- end }}
