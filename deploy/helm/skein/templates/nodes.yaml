{{- $found := dict }}
{{- include "skein.findGroups" (list . $found) }}
{{- range $found.groups }}
{{- $name := include "skein.name" . }}
{{- $node := list . "node" }}
{{- $host := eq .Values.strategy "HostNetwork" }}
{{- $claim := and (not $host) .Values.storage.persistent }}
{{- $hostPath := include "skein.hostPath" . }}
{{- $handover := include "skein.handover" . }}
{{- $surge := and $handover (not (include "skein.podsMustStop" .)) | empty | not }}
{{- $holdsAddresses := include "skein.addresses" . | fromJsonArray | empty | not }}
{{- $admin := .Values.ports.admin }}
{{- $settings := mergeOverwrite (include "skein.settings" . | fromYaml) .Values.node.settings }}
{{- with .Group }}
{{- $_ := set $settings "node.labels" (print "group=" . "," (get $settings "node.labels") | trimSuffix ",") }}
{{- end }}
{{- $labels := get $settings "node.labels" }}
{{- if and .Values.node.zoneLabel (kindIs "string" $labels) }}
{{- if not (regexMatch "(^|,)zone(=|,|$)" $labels) }}
{{- $_ := set $settings "node.labels" (print "zone=$(NODE_ZONE)," $labels | trimSuffix ",") }}
{{- end }}
{{- end }}
{{- $ports := concat (values .Values.ports) .Values.service.extraPorts (keys (.Values.tcp | default dict)) }}
{{- with include "skein.metricsPort" . }}
{{- $ports = append $ports . }}
{{- end }}
{{- range .Values.extraIngressClasses }}
{{- if and .httpPort .httpsPort (not .addresses) }}
{{- $ports = concat $ports (list .httpPort .httpsPort) }}
{{- end }}
{{- end }}
{{- if ne (len $ports) (len (toStrings $ports | uniq)) }}
{{- fail "a port number appears twice in ports, service.extraPorts, serviceMonitor.port and extraIngressClasses" }}
{{- end }}
{{- $udp := list .Values.ports.gossip .Values.ports.forward (include "skein.relayPort" . | int) }}
{{- if .Values.http3 }}
{{- $udp = concat $udp (list .Values.ports.https 443 | toStrings | uniq) }}
{{- range .Values.extraIngressClasses }}
{{- if and .httpsPort (not .addresses) }}
{{- $udp = append $udp .httpsPort }}
{{- end }}
{{- end }}
{{- end }}
{{- range concat (.Values.service.extraUdpPorts | default list) (keys (.Values.udp | default dict)) }}
{{- if has (toString .) (toStrings $udp) }}
{{- fail (print "service.extraUdpPorts or udp has " . ", which the nodes use for HTTP/3 or between each other") }}
{{- end }}
{{- end }}
{{- /* Dropping replicas from an existing StatefulSet would reset it to one pod, so it gets its current number. */}}
{{- $replicas := .Values.node.replicas }}
{{- $omitsReplicas := false }}
{{- if (.Values.node.autoscaling).enabled }}
{{- $stored := lookup "apps/v1" "StatefulSet" .Release.Namespace .Workload }}
{{- $replicas = dig "spec" "replicas" 0 $stored }}
{{- $omitsReplicas = or (empty $stored) (dig "metadata" "annotations" "skein.dev/omits-replicas" "" $stored) }}
{{- end }}
---
apiVersion: apps/v1
kind: {{ ternary "DaemonSet" "StatefulSet" $host }}
metadata:
  name: {{ .Workload }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "skein.labels" $node | nindent 4 }}
  {{- if $omitsReplicas }}
  annotations: {skein.dev/omits-replicas: "true"}
  {{- end }}
spec:
  {{- if not $host }}
  {{- if not $omitsReplicas }}
  replicas: {{ $replicas }}
  {{- end }}
  serviceName: {{ $name }}-peers
  # A node waits for its peers before it becomes ready, so the pods must start together.
  podManagementPolicy: Parallel
  {{- else }}
  # With a surge, Kubernetes also replaces a deleted pod while that pod still drains.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: {{ ternary 1 0 $surge }}, maxUnavailable: {{ ternary 0 1 $surge }}}
  {{- end }}
  # The load balancer must notice a new pod before the next one stops. A surge needs no such pause, and
  # Kubernetes can miss its end, which stalls the rollout.
  minReadySeconds: {{ ternary 0 .Values.node.drainDelaySeconds $surge }}
  selector:
    matchLabels: {{- include "skein.selector" $node | nindent 6 }}
  template:
    metadata:
      labels: {{- include "skein.podLabels" $node | nindent 8 }}
      annotations: {{ include "skein.podAnnotations" $node }}
    spec:
      {{- include "skein.podSpec" $node | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ add .Values.node.drainDelaySeconds .Values.node.drainTimeoutSeconds 10 }}
      {{- if $host }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      {{- if $holdsAddresses }}
      # The process that removes the addresses of a dead node would die with it if the node were PID 1.
      shareProcessNamespace: true
      {{- end }}
      {{- if and $hostPath (not .Values.storage.hostPath) }}
      initContainers:
        # The kubelet creates the folder for root, and fsGroup does not apply to it.
        - name: chown
          {{- include "skein.image" . | nindent 10 }}
          command: [chown, "{{ int64 .Values.runAsUser }}:{{ int64 .Values.runAsUser }}", /var/lib/skein]
          resources: {{ toJson .Values.node.resources }}
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL], add: [CHOWN]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/skein}
      {{- end }}
      containers:
        - name: skeind
          {{- include "skein.image" . | nindent 10 }}
          command: [{{ ternary "skeind-vip" (ternary "skeind-host" "skeind" $host) $holdsAddresses }}]
          args:
            {{- range $key, $value := $settings }}
            - {{ print "--" $key "=" (ternary $value (toJson $value) (kindIs "string" $value)) | quote }}
            {{- end }}
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- with .Values.node.zoneLabel }}
            - {name: NODE_ZONE, valueFrom: {fieldRef: {fieldPath: {{ printf "metadata.labels['%s']" . | quote }}}}}
            {{- end }}
            {{- if kindIs "bool" .Values.node.landlock }}
            - {name: SKEIN_CONFINEMENT_LANDLOCK, value: {{ .Values.node.landlock | quote }}}
            {{- end }}
            - {name: SKEIN_SERVER, value: "unix:///var/lib/skein/admin.sock"}
          {{- /* On the host network, declared ports would keep the scheduler from starting a second pod. */}}
          {{- /* A patch would merge a UDP port with the TCP port of the same number, so Services use numbers for UDP. */}}
          {{- if not $handover }}
          ports:
            {{- range $key, $port := .Values.ports }}
            - {name: {{ $key }}, containerPort: {{ $port }}, protocol: TCP}
            {{- end }}
          {{- end }}
          startupProbe:
            {{- if $handover }}
            # The old pod would answer a request. A process sets the socket's time when it has become the node,
            # and the kubelet creates the other file with the container.
            exec: {command: [test, "!", /var/lib/skein/upgrade.sock, -ot, /dev/termination-log]}
            {{- else }}
            httpGet: {scheme: HTTPS, port: {{ $admin }}, path: /healthz}
            {{- end }}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {scheme: HTTPS, port: {{ $admin }}, path: /healthz}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {scheme: HTTPS, port: {{ $admin }}, path: /readyz}
            periodSeconds: 3
            timeoutSeconds: 3
          resources: {{ toJson .Values.node.resources }}
          securityContext:
            readOnlyRootFilesystem: true
            # On the host network, skeind-host and skeind-vip get their capabilities from the file.
            # OpenShift's runtimes hold them until they start the file, so that they need no escalation there.
            allowPrivilegeEscalation: {{ and $host (not (.Values.openshift).enabled) }}
            capabilities:
              drop: [ALL]
              {{- if $host }}
              add: [NET_BIND_SERVICE{{ if $holdsAddresses }}, NET_ADMIN, NET_RAW{{ end }}]
              {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/skein}
            - {name: cluster-key, mountPath: /run/secrets/cluster, readOnly: true}
            - {name: admin, mountPath: /run/secrets/admin, readOnly: true}
            {{- range .Values.node.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: cluster-key
          secret:
            secretName: {{ .Values.existingSecrets.clusterKey | default (print $name "-cluster-key") | quote }}
            defaultMode: 288 # 0440
        - name: admin
          secret:
            secretName: {{ .Values.existingSecrets.adminServer | default (print $name "-admin-server") | quote }}
            defaultMode: 288
        {{- if $hostPath }}
        - name: data
          hostPath:
            path: {{ quote $hostPath }}
            type: {{ ternary "DirectoryOrCreate" "Directory" (empty .Values.storage.hostPath) }}
        {{- else if not $claim }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- range .Values.node.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  {{- if $claim }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
  {{- end }}
{{- end }}
