{{- if (.Values.waf).enabled }}
{{- $name := print (include "skein.name" .) "-waf" }}
{{- $waf := list . "waf" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "skein.labels" $waf | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "skein.labels" $waf | nindent 4 }}
spec:
  # Nodes connect to the pods directly.
  clusterIP: None
  selector: {{- include "skein.selector" $waf | nindent 4 }}
  ports:
    - {name: checks, port: 7948}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "skein.labels" $waf | nindent 4 }}
spec:
  replicas: {{ .Values.waf.replicas }}
  # A pod with invalid rules never becomes ready, so the old pods stay.
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: {{- include "skein.selector" $waf | nindent 6 }}
  template:
    metadata:
      labels: {{- include "skein.podLabels" $waf | nindent 8 }}
      annotations: {{ include "skein.podAnnotations" $waf }}
    spec:
      {{- include "skein.podSpec" $waf | nindent 6 }}
      automountServiceAccountToken: false
      # The delay below, and the longest timeout of a check.
      terminationGracePeriodSeconds: 75
      containers:
        - name: skein-waf
          {{- include "skein.image" . | nindent 10 }}
          command: [skein-waf]
          args:
            - --listen={{ include "skein.wildcard" . }}:7948
            - --workers={{ .Values.waf.workers }}
            {{- if .Values.waf.rulesConfigMap }}
            - --rules=/run/skein-waf/rules
            {{- end }}
            {{- range .Values.waf.args }}
            - {{ quote . }}
            {{- end }}
          ports:
            - {name: checks, containerPort: 7948, protocol: TCP}
          livenessProbe:
            httpGet: {port: checks, path: /healthz}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {port: checks, path: /healthz}
            periodSeconds: 5
            timeoutSeconds: 5
          # Nodes send checks until the controller has removed the endpoint.
          lifecycle:
            preStop:
              exec: {command: [sleep, "10"]}
          resources: {{ toJson .Values.waf.resources }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          {{- $mounts := .Values.waf.extraVolumeMounts | default list }}
          {{- $volumes := .Values.waf.extraVolumes | default list }}
          {{- with .Values.waf.rulesConfigMap }}
          {{- $mounts = prepend $mounts (dict "name" "rules" "mountPath" "/run/skein-waf/rules" "readOnly" true) }}
          {{- $volumes = prepend $volumes (dict "name" "rules" "configMap" (dict "name" .)) }}
          {{- end }}
          {{- with $mounts }}
          volumeMounts: {{ toJson . }}
          {{- end }}
      {{- with $volumes }}
      volumes: {{ toJson . }}
      {{- end }}
{{- if and .Values.waf.networkPolicy (eq .Values.strategy "LoadBalancer") }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "skein.labels" $waf | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "skein.selector" $waf | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        {{- $found := dict }}
        {{- include "skein.findGroups" (list . $found) }}
        {{- range $found.groups }}
        - podSelector:
            matchLabels: {{- include "skein.selector" (list . "node") | nindent 14 }}
        {{- end }}
      ports:
        - {port: 7948, protocol: TCP}
{{- end }}
{{- end }}
