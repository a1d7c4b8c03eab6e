{{- /* Every account may use restricted-v2, so only nodes on the host network need a permission. */}}
{{- if and (.Values.openshift).enabled (eq .Values.strategy "HostNetwork") }}
{{- $name := print (include "skein.name" .) "-node" }}
{{- $labels := include "skein.labels" (list . "node") }}
{{- $found := dict }}
{{- include "skein.findGroups" (list . $found) }}
{{- $used := list }}
{{- $holdsAddresses := false }}
{{- range $found.groups }}
{{- $used = append $used (include "skein.scc" (list . "node")) | uniq }}
{{- if include "skein.addresses" . | fromJsonArray }}{{ $holdsAddresses = true }}{{ end }}
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- $labels | nindent 4 }}
rules:
  - apiGroups: [security.openshift.io]
    resources: [securitycontextconstraints]
    resourceNames: {{ toJson $used }}
    verbs: [use]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }}}
{{- range without $used "hostnetwork-v2" }}
---
# Like hostnetwork-v2, with the capabilities for virtual addresses or the folder on the machines.
apiVersion: security.openshift.io/v1
kind: SecurityContextConstraints
metadata:
  name: {{ . }}
  labels: {{- $labels | nindent 4 }}
priority: 0
allowHostNetwork: true
allowHostPorts: true
allowHostDirVolumePlugin: {{ not (empty $.Values.storage.hostPath) }}
allowHostIPC: false
allowHostPID: false
allowPrivilegedContainer: false
allowPrivilegeEscalation: false
allowedCapabilities: [NET_BIND_SERVICE{{ if $holdsAddresses }}, NET_ADMIN, NET_RAW{{ end }}]
defaultAddCapabilities: []
requiredDropCapabilities: [ALL]
readOnlyRootFilesystem: true
runAsUser: {type: MustRunAsRange}
fsGroup: {type: MustRunAs}
supplementalGroups: {type: MustRunAs}
seLinuxContext: {type: MustRunAs}
seccompProfiles: [runtime/default]
volumes: [configMap, csi, downwardAPI, emptyDir, ephemeral, {{ if $.Values.storage.hostPath }}hostPath, {{ end }}persistentVolumeClaim, projected, secret]
{{- end }}
{{- end }}
