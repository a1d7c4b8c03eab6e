{{- $name := include "skein.name" . }}
{{- $labels := include "skein.labels" (list . "controller") }}
{{- range list "node" "controller" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-{{ . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "skein.labels" (list $ .) | nindent 4 }}
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}:{{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
rules:
  # Discovery and readiness. Kubernetes allows them by default, but hardened clusters may not.
  - nonResourceURLs: [/api, /api/*, /apis, /apis/*, /readyz]
    verbs: [get]
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [list, watch]
  - apiGroups: [networking.k8s.io]
    resources: [ingressclasses]
    verbs: [list, watch]
  - apiGroups: [gateway.networking.k8s.io]
    resources: [gatewayclasses]
    verbs: [list, watch]
  - apiGroups: [gateway.networking.k8s.io]
    resources: [gatewayclasses/status]
    verbs: [patch]
  - apiGroups: [skein.dev]
    resources: [settings, shards, namespacelimits, addresslists, virtualaddresses]
    verbs: [list, watch]
  - apiGroups: [skein.dev]
    resources: [settings/status, shards/status, namespacelimits/status, addresslists/status, virtualaddresses/status]
    verbs: [patch]
  {{- if not .Values.watchNamespaces }}
  {{- include "skein.namespacedRules" . | nindent 2 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}:{{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "{{ $name }}:{{ .Release.Namespace }}"}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-controller, namespace: {{ .Release.Namespace | quote }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-controller
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- $labels | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $name }}-controller]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-controller
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-controller}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-controller, namespace: {{ .Release.Namespace | quote }}}
{{- with .Values.watchNamespaces }}
{{- range append . $.Release.Namespace | uniq }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}:{{ $.Release.Namespace }}
  namespace: {{ quote . }}
  labels: {{- $labels | nindent 4 }}
rules: {{- include "skein.namespacedRules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}:{{ $.Release.Namespace }}
  namespace: {{ quote . }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "{{ $name }}:{{ $.Release.Namespace }}"}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-controller, namespace: {{ $.Release.Namespace | quote }}}
{{- end }}
{{- end }}
