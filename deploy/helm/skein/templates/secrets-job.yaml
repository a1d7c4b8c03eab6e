{{- /* Without access to the cluster, a rendering cannot keep stored Secrets, so a Job creates the missing ones. */}}
{{- $name := include "skein.name" . }}
{{- $args := list }}
{{- $secrets := list }}
{{- if not .Values.existingSecrets.clusterKey }}
{{- $args = append $args (print "--create-key-secret=" $name "-cluster-key") }}
{{- $secrets = append $secrets (print $name "-cluster-key") }}
{{- end }}
{{- if not .Values.existingSecrets.adminServer }}
{{- $args = append $args (print "--create-admin-secrets=" $name "-admin") }}
{{- $secrets = concat $secrets (list (print $name "-admin-server") (print $name "-admin-client")) }}
{{- end }}
{{- if and $args (not (include "skein.seesCluster" .)) }}
{{- $values := set (deepCopy .Values) "secrets" (omit .Values.controller "topologySpreadConstraints") }}
{{- /* A sidecar would keep the Job from finishing. */}}
{{- $_ := set $values.secrets "podAnnotations" (dict "sidecar.istio.io/inject" "false" "linkerd.io/inject" "disabled") }}
{{- $job := list (dict "Values" $values "Release" .Release "Chart" .Chart) "secrets" }}
{{- $hook := dict "argocd.argoproj.io/hook" "PreSync" "argocd.argoproj.io/sync-wave" "-1" }}
{{- $metadata := dict "name" (print $name "-secrets") "namespace" .Release.Namespace "annotations" $hook "labels" (include "skein.labels" $job | fromYaml) }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ toJson $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ toJson $metadata }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], verbs: [patch], resourceNames: {{ toJson $secrets }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toJson $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-secrets}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-secrets, namespace: {{ .Release.Namespace | quote }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be edited, so other values give another one.
  name: {{ $name }}-secrets-{{ list .Chart.Version .Values | toJson | sha256sum | trunc 8 }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "skein.labels" $job | nindent 4 }}
  annotations:
    argocd.argoproj.io/hook: PreSync
spec:
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels: {{- include "skein.podLabels" $job | nindent 8 }}
      annotations: {{ include "skein.podAnnotations" $job }}
    spec:
      {{- include "skein.podSpec" $job | nindent 6 }}
      restartPolicy: OnFailure
      containers:
        - name: secrets
          {{- include "skein.image" . | nindent 10 }}
          command: [skein-kube]
          args: {{ toJson $args }}
          resources: {{ toJson .Values.controller.resources }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
{{- end }}
