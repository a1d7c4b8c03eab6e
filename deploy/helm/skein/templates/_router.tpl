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
{{- else if .Values.routerName -}}
skein.dev/router: {{ quote .Values.routerName }}
{{- end -}}
{{- end }}

{{/* The labels of classes and of the cluster-wide objects of skein.dev. */}}
{{- define "skein.clusterLabels" -}}
{{ include "skein.labels" (list . "controller") }}
{{- with include "skein.ownerLabel" . }}
{{ . }}
{{- end }}
{{- end }}
