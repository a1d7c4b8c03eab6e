{{/* Takes a list of a command's arguments and a flag. It gives the flag's last value, or nothing. */}}
{{- define "skein.flagValue" -}}
{{- $flag := last . -}}
{{- $value := "" -}}
{{- $previous := "" -}}
{{- range first . -}}
{{- if eq $previous $flag }}{{ $value = . }}{{ end -}}
{{- if hasPrefix (print $flag "=") . }}{{ $value = trimPrefix (print $flag "=") . }}{{ end -}}
{{- $previous = . -}}
{{- end -}}
{{ $value }}
{{- end }}

{{/* The label that keeps other controllers from using an object. skein-kube derives the same ID from its Lease. */}}
{{- define "skein.ownerLabel" -}}
{{- if not (include "skein.flagValue" (list .Values.controller.args "--lease")) -}}
{{- $id := print .Release.Namespace "." (include "skein.name" .) "-controller" -}}
skein.dev/controller: {{ ternary (print (trunc 54 $id) "-" (sha256sum $id | trunc 8)) $id (gt (len $id) 63) | quote }}
{{- end -}}
{{- end }}

{{/* The labels of classes and of the cluster-wide objects of skein.dev. */}}
{{- define "skein.clusterLabels" -}}
{{ include "skein.labels" (list . "controller") }}
{{- with include "skein.ownerLabel" . }}
{{ . }}
{{- end }}
{{- end }}

{{/* Takes a list of the root context and NAME or NAMESPACE/NAME. It gives NAMESPACE/NAME, if the controller reads it. */}}
{{- define "skein.reference" -}}
{{- $root := first . -}}
{{- $reference := print (ternary "" (print $root.Release.Namespace "/") (contains "/" (last .))) (last .) -}}
{{- with $root.Values.watchNamespaces -}}
{{- if not (has (splitList "/" $reference | first) (append . $root.Release.Namespace)) -}}
{{- fail (print $reference " is outside watchNamespaces and the release's namespace") -}}
{{- end -}}
{{- end -}}
{{ $reference }}
{{- end }}

{{/* The arguments of the installed controller, as a JSON list. It is empty if there is none, and with helm template. */}}
{{- define "skein.storedArgs" -}}
{{- $stored := lookup "apps/v1" "Deployment" .Release.Namespace (print (include "skein.name" .) "-controller") -}}
{{- $args := list -}}
{{- range dig "spec" "template" "spec" "containers" list $stored -}}
{{- if eq .name "skein-kube" }}{{ $args = .args }}{{ end -}}
{{- end -}}
{{ toJson $args }}
{{- end }}

{{/* The controller's flags for routerName. */}}
{{- define "skein.routerFlags" -}}
{{- $args := .Values.controller.args -}}
{{- range list "--router-name" "--lease" -}}
{{- if include "skein.flagValue" (list $args .) -}}
{{- fail (print "routerName excludes " . ": remove that flag from controller.args") -}}
{{- end -}}
{{- end -}}
- --router-name={{ .Values.routerName }}
- --named-router
{{- if not (include "skein.flagValue" (list $args "--managed-by")) }}
{{- $stored := include "skein.storedArgs" . | fromJsonArray }}
{{- $label := coalesce (include "skein.flagValue" (list $stored "--managed-by")) (include "skein.flagValue" (list $stored "--router-name")) "default" }}
{{- if ne $label "default" }}
{{- fail (print "the controller would no longer own the objects that it has written to Skein: add --managed-by=" $label " to controller.args") }}
{{- end }}
- --managed-by=default
{{- end }}
{{- if .Values.shards }}
- --require-shard
{{- end }}
{{- end }}

{{/* The stored class. It takes a list of "ingress" or "gateway", and the name. */}}
{{- define "skein.storedClass" -}}
{{- if eq (first .) "ingress" -}}
{{ lookup "networking.k8s.io/v1" "IngressClass" "" (last .) | toJson }}
{{- else -}}
{{ lookup "gateway.networking.k8s.io/v1" "GatewayClass" "" (last .) | toJson }}
{{- end -}}
{{- end }}

{{/* The name of the release's main class. It takes a list of the root context, and "ingress" or "gateway". */}}
{{- define "skein.className" -}}
{{- $root := first . -}}
{{- $key := print (last .) "Class" -}}
{{- $name := (get $root.Values $key).name -}}
{{- if not $name -}}
{{- $name = $root.Values.routerName | default "skein" -}}
{{- $args := include "skein.storedArgs" $root | fromJsonArray -}}
{{- $former := ternary (include "skein.flagValue" (list $args "--router-name")) "skein" (has "--named-router" $args) -}}
{{- $notes := dig "metadata" "annotations" dict (include "skein.storedClass" (list (last .) $former) | fromJson) -}}
{{- $owner := list (get $notes "meta.helm.sh/release-namespace") (get $notes "meta.helm.sh/release-name") -}}
{{- if and (ne $former $name) (deepEqual $owner (list $root.Release.Namespace $root.Release.Name)) -}}
{{- fail (print "this routerName would delete the class " $former ": set " $key ".name=" $former " to keep it, or " $key ".name=" $name " to replace it") -}}
{{- end -}}
{{- end -}}
{{ $name }}
{{- end }}

{{/*
The controller name of a class, which Kubernetes does not let anyone change. It takes a list of the root context,
"ingress" or "gateway", and the name of the class.
*/}}
{{- define "skein.controllerName" -}}
{{- $root := first . -}}
{{- $plain := print "skein.dev/" (index . 1) -}}
{{- $spec := (include "skein.storedClass" (rest .) | fromJson).spec | default dict -}}
{{- $stored := regexFind (print "^" $plain "(/.+)?$") (coalesce $spec.controller $spec.controllerName | toString) -}}
{{ coalesce (get $root.Values (print (index . 1) "Class")).controllerName $stored (list $plain $root.Values.routerName | compact | join "/") }}
{{- end }}
