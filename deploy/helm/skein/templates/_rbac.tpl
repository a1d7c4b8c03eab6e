{{/* What the controller may do in each namespace that it serves. */}}
{{- define "skein.namespacedRules" -}}
- apiGroups: [""]
  resources: [services, secrets, configmaps]
  verbs: [list, watch]
- apiGroups: [""]
  resources: [events]
  verbs: [create]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list, watch]
{{- if include "skein.gatewayServices" . }}
- apiGroups: [""]
  resources: [services]
  verbs: [create, update, delete]
# OpenShift requires the second resource for the addresses of pods.
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices, endpointslices/restricted]
  verbs: [create, update, delete]
{{- end }}
- apiGroups: [networking.k8s.io]
  resources: [ingresses]
  verbs: [list, watch]
- apiGroups: [networking.k8s.io]
  resources: [ingresses/status]
  verbs: [patch]
- apiGroups: [route.openshift.io]
  resources: [routes]
  verbs: [list, watch]
- apiGroups: [route.openshift.io]
  resources: [routes/status]
  verbs: [patch]
{{- $kinds := list "gateways" "listenersets" "httproutes" "grpcroutes" "tlsroutes" "tcproutes" "udproutes" "backendtlspolicies" }}
- apiGroups: [gateway.networking.k8s.io]
  resources: [{{ join ", " $kinds }}, referencegrants]
  verbs: [list, watch]
- apiGroups: [gateway.networking.k8s.io]
  resources:
    {{- range $kinds }}
    - {{ . }}/status
    {{- end }}
  verbs: [patch]
- apiGroups: [skein.dev]
  resources: [policies]
  verbs: [list, watch]
- apiGroups: [skein.dev]
  resources: [policies/status]
  verbs: [patch]
{{- if .Values.controller.foreignAnnotations }}
- apiGroups: [traefik.io]
  resources: [middlewares]
  verbs: [list, watch]
{{- end }}
{{- end }}
