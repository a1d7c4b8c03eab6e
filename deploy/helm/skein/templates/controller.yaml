{{- $name := include "skein.name" . }}
{{- $controller := list . "controller" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-controller
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "skein.labels" $controller | nindent 4 }}
spec:
  replicas: {{ .Values.controller.replicas }}
  selector:
    matchLabels: {{- include "skein.selector" $controller | nindent 6 }}
  template:
    metadata:
      labels: {{- include "skein.podLabels" $controller | nindent 8 }}
      annotations: {{ include "skein.podAnnotations" $controller }}
    spec:
      {{- include "skein.podSpec" $controller | nindent 6 }}
      containers:
        - name: skein-kube
          {{- include "skein.image" . | nindent 10 }}
          command: [skein-kube]
          args:
            - --server=https://{{ include "skein.adminHost" . }}:{{ .Values.ports.admin }}
            {{- range splitList " " (include "skein.spareAdminPorts" .) }}
            - --server=https://{{ include "skein.adminHost" $ }}:{{ . }}
            {{- end }}
            - --ca=/run/secrets/admin/ca.crt
            - --cert=/run/secrets/admin/tls.crt
            - --key=/run/secrets/admin/tls.key
            - --listen={{ include "skein.wildcard" . }}:7981
            - --lease={{ .Release.Namespace }}/{{ $name }}-controller
            {{- if .Values.routerName }}
            {{- include "skein.routerFlags" . | nindent 12 }}
            {{- end }}
            {{- if and .Values.watchNamespaces (include "skein.flagValue" (list .Values.controller.args "--namespace")) }}
            {{- fail "watchNamespaces excludes --namespace: remove that flag from controller.args" }}
            {{- end }}
            {{- range .Values.watchNamespaces }}
            - --namespace={{ . }}
            {{- end }}
            {{- range $key, $value := pick .Values.controller "routeSelector" "routeNamespaceSelector" "canonicalHostname" "domain" }}
            {{- if $value }}
            - {{ print "--" (kebabcase $key) "=" $value | quote }}
            {{- end }}
            {{- end }}
            {{- if .Values.controller.sharedHosts }}
            - --shared-hosts
            {{- end }}
            {{- if .Values.controller.foreignAnnotations }}
            - --foreign-annotations
            {{- end }}
            {{- with .Values.controller.configMap }}
            - --configmap={{ include "skein.reference" (list $ .) }}
            {{- end }}
            {{- with .Values.controller.defaultSslCertificate }}
            - --default-ssl-certificate={{ include "skein.reference" (list $ .) }}
            {{- end }}
            {{- range $protocol, $ports := dict "tcp" .Values.tcp "udp" .Values.udp }}
            {{- if $ports }}
            - --{{ $protocol }}-services-configmap={{ $.Release.Namespace }}/{{ $name }}-{{ $protocol }}
            {{- end }}
            {{- end }}
            {{- if .Values.controller.noStatus }}
            - --no-status
            {{- end }}
            {{- if include "skein.gatewayServices" . }}
            {{- include "skein.gatewayFlags" . | nindent 12 }}
            {{- end }}
            {{- with include "skein.gatewayPool" . }}
            - {{ print "--gateway-addresses=" . | quote }}
            {{- end }}
            {{- if .Values.http3 }}
            - --http3
            {{- end }}
            {{- if (.Values.waf).enabled }}
            - --waf-service={{ .Release.Namespace }}/{{ $name }}-waf:7948
            {{- end }}
            {{- range .Values.controller.args }}
            - {{ quote . }}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 7981, protocol: TCP}
          livenessProbe:
            httpGet: {port: metrics, path: /healthz}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {port: metrics, path: /readyz}
            timeoutSeconds: 5
          resources: {{ toJson .Values.controller.resources }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: admin, mountPath: /run/secrets/admin, readOnly: true}
            {{- range .Values.controller.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: admin
          secret:
            secretName: {{ .Values.existingSecrets.adminClient | default (print $name "-admin-client") | quote }}
            defaultMode: 288 # 0440
        {{- range .Values.controller.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
