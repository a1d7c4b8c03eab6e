{{/* The prefix of all object names. It leaves room for suffixes within 63 characters. */}}
{{- define "skein.name" -}}
{{- $name := .Release.Name | replace "." "-" -}}
{{- ternary $name (print "skein-" $name) (hasPrefix "skein" $name) | trunc 45 | trimSuffix "-" -}}
{{- end }}

{{/*
Further ports of the admin Service, with spaces between them. A client stays with one node for each port, even with a
node whose machine has died, until Kubernetes notices that. Each spare port gives the controller another choice.
*/}}
{{- define "skein.spareAdminPorts" -}}
{{ without (list "7991" "7992" "7993" "7994") (toString .Values.ports.admin) | join " " }}
{{- end }}

{{- define "skein.adminHost" -}}
{{ include "skein.name" . }}-admin.{{ .Release.Namespace }}.svc
{{- end }}

{{/*
Takes a list of the root context and a dict. It sets `groups` in the dict to a context for the main nodes and one for
each entry of nodeGroups. Workload is the name of the nodes' objects. A group also has its name in Group, and its own
Values.node and Values.service. If groups exist, Nodes is the selector of a context's nodes in Skein.
*/}}
{{- define "skein.findGroups" -}}
{{- $root := first . -}}
{{- $groups := list (dict "Values" $root.Values "Release" $root.Release "Chart" $root.Chart "Workload" (include "skein.name" $root)) -}}
{{- range $name, $group := $root.Values.nodeGroups -}}
{{- $_ := set (first $groups) "Nodes" "!group" -}}
{{- $values := deepCopy (omit $root.Values "nodeGroups") -}}
{{- $_ := set $values "node" (omit $values.node "autoscaling" "virtualAddress" "gatewayAddresses") -}}
{{- range $key, $value := omit $group "settings" "service" }}{{ $_ := set $values.node $key $value }}{{ end -}}
{{- $_ := set $values.node "settings" (mergeOverwrite ($values.node.settings | default dict) ($group.settings | default dict)) -}}
{{- $_ := unset $values.service "nodePorts" -}}
{{- range $key, $value := $group.service }}{{ $_ := set $values.service $key $value }}{{ end -}}
{{- $workload := print (include "skein.name" $root) "-group-" $name -}}
{{- if gt (len $workload) 52 -}}
{{- fail (print "the name " $workload " exceeds 52 characters: shorten the name of the node group") -}}
{{- end -}}
{{- if and (eq $values.strategy "HostNetwork") (not (and (or $group.nodeSelector $group.affinity) (or $root.Values.node.nodeSelector $root.Values.node.affinity))) -}}
{{- fail (print "with HostNetwork, node and the node group " $name " each need a nodeSelector or affinity that selects different machines") -}}
{{- end -}}
{{- if and (eq $values.strategy "LoadBalancer") (not $root.Values.node.replicas) $values.node.replicas -}}
{{- fail (print "the node group " $name " joins the cluster through the main nodes: node.replicas must be at least 1") -}}
{{- end -}}
{{- $groups = append $groups (dict "Values" $values "Release" $root.Release "Chart" $root.Chart "Workload" $workload "Group" $name "Nodes" (print "group=" $name) "HasService" (hasKey $group "service")) -}}
{{- end -}}
{{- $_ := set (last .) "groups" $groups -}}
{{- end }}

{{/* The next five templates take a list: a context, and "node", "controller" or "waf". */}}
{{- define "skein.selector" -}}
app.kubernetes.io/name: skein
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}{{ with (first .).Group }}-{{ . }}{{ end }}
{{- end }}

{{- define "skein.labels" -}}
{{ include "skein.selector" . }}
app.kubernetes.io/version: {{ (first .).Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ (first .).Release.Service }}
{{- end }}

{{- define "skein.podLabels" -}}
{{- $own := (get (first .).Values (last .)).podLabels | default dict -}}
{{ merge (include "skein.labels" . | fromYaml) $own | toYaml }}
{{- end }}

{{- define "skein.podAnnotations" -}}
{{- $annotations := (get (first .).Values (last .)).podAnnotations -}}
{{- with include "skein.scc" . -}}
{{- $annotations = merge dict ($annotations | default dict) (dict "openshift.io/required-scc" .) -}}
{{- end -}}
{{ toJson $annotations }}
{{- end }}

{{- define "skein.podSpec" -}}
{{- $root := first . -}}
{{- $values := get $root.Values (last .) -}}
serviceAccountName: {{ include "skein.name" $root }}-{{ last . }}
# Service links would add variables that start with SKEIN_, as settings do.
enableServiceLinks: false
imagePullSecrets: {{ toJson $root.Values.image.pullSecrets }}
nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") ($values.nodeSelector | default dict) | toJson }}
tolerations: {{ toJson $values.tolerations }}
{{- with $values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- if $values.affinity }}
affinity: {{ toJson $values.affinity }}
{{- else }}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "skein.selector" . | nindent 14 }}
{{- end }}
{{- with $values.topologySpreadConstraints }}
topologySpreadConstraints:
  {{- range . }}
  {{- $pods := dict "labelSelector" (dict "matchLabels" (include "skein.selector" $ | fromYaml)) }}
  - {{ ternary . (merge $pods .) (hasKey . "labelSelector") | toJson }}
  {{- end }}
{{- end }}
securityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
  {{- with include "skein.user" $root }}
  runAsUser: {{ int64 . }}
  runAsGroup: {{ int64 . }}
  fsGroup: {{ int64 . }}
  {{- end }}
  # A recursive change would make the node's private files accessible to the group.
  fsGroupChangePolicy: OnRootMismatch
  {{- if and (eq (last .) "node") (eq $root.Values.strategy "LoadBalancer") }}
  sysctls:
    - {name: net.ipv4.ip_unprivileged_port_start, value: "0"}
  {{- end }}
{{- end }}

{{/* The user and group of all containers, or nothing if the cluster assigns them. */}}
{{- define "skein.user" -}}
{{ if and .Values.runAsUser (not (.Values.openshift).enabled) }}{{ int64 .Values.runAsUser }}{{ end }}
{{- end }}

{{/*
The SCC of a pod on OpenShift, or nothing. It takes the list of skein.podSpec. Without a required one, OpenShift may
choose an SCC that assigns no fsGroup, and the pod then cannot read its Secrets.
*/}}
{{- define "skein.scc" -}}
{{- $root := first . -}}
{{- if ($root.Values.openshift).enabled -}}
{{- if or (ne (last .) "node") (ne $root.Values.strategy "HostNetwork") -}}
restricted-v2
{{- else if or $root.Values.storage.hostPath (include "skein.addresses" $root | fromJsonArray) -}}
{{ include "skein.name" $root }}-node.{{ $root.Release.Namespace }}
{{- else -}}
hostnetwork-v2
{{- end -}}
{{- end -}}
{{- end }}

{{- define "skein.image" -}}
{{- $help := "image.repository is required: build deploy/container/Containerfile and push it to your registry" -}}
{{- if regexMatch ":[^/]*$" (trimSuffix "@sha256" .Values.image.repository) }}
{{- fail "image.repository has a tag or digest: put that into image.tag" }}
{{- end -}}
image: {{ print (required $help .Values.image.repository) ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- define "skein.wildcard" -}}
{{ ternary "[::]" "0.0.0.0" (eq .Values.ipFamily "IPv6") }}
{{- end }}

{{/* Empty with helm template and Argo CD, where every lookup finds nothing. */}}
{{- define "skein.seesCluster" -}}
{{ if lookup "v1" "Namespace" "" "kube-system" }}true{{ end }}
{{- end }}

{{/*
A random ID that lives as long as the generated cluster key. It keeps an installation with a new key
away from the data that an earlier one left on the machines, which it could not decrypt.
*/}}
{{- define "skein.installation" -}}
{{- if not (or .Values.existingSecrets.clusterKey (hasKey .Release "Installation") (not (include "skein.seesCluster" .))) -}}
{{- $stored := lookup "v1" "Secret" .Release.Namespace (print (include "skein.name" .) "-cluster-key") -}}
{{- $id := dig "metadata" "annotations" "skein.dev/installation" "" $stored -}}
{{- $_ := set .Release "Installation" (ternary (randAlphaNum 8 | lower) $id (empty $stored)) -}}
{{- end -}}
{{- get .Release "Installation" -}}
{{- end }}

{{/* The data folder on the machines, or nothing. Without a user, the chart cannot know its owner. */}}
{{- define "skein.hostPath" -}}
{{- if eq .Values.strategy "HostNetwork" -}}
{{- if .Values.storage.hostPath -}}
{{ .Values.storage.hostPath }}
{{- else if and .Values.storage.persistent (include "skein.user" .) -}}
/var/lib/skein-pods/{{ list .Release.Namespace (include "skein.name" .) (include "skein.installation" .) | compact | join "_" }}
{{- end -}}
{{- end -}}
{{- end }}

{{/* Not empty if a new pod takes over from the old one on its machine. */}}
{{- define "skein.handover" -}}
{{ if and .Values.node.handover (include "skein.hostPath" .) }}true{{ end }}
{{- end }}

{{/* Not empty if a running pod cannot hand over, because it has no socket or another data folder. */}}
{{- define "skein.podsMustStop" -}}
{{- $selector := include "skein.selector" (list . "node") | fromYaml -}}
{{- $path := include "skein.hostPath" . -}}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items -}}
{{- $labels := .metadata.labels | default dict -}}
{{- if deepEqual $labels (merge (deepCopy $selector) $labels) -}}
{{- $hasSocket := contains "--node.upgradeSocket=" (first .spec.containers | toJson) -}}
{{- if not (and $hasSocket (contains (toJson $path) (toJson .spec.volumes))) }}true{{ end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{/* The UDP port on which nodes relay datagrams to each other. Heartbeats have the number of ports.forward. */}}
{{- define "skein.relayPort" -}}
{{- $next := add1 .Values.ports.forward -}}
{{ ternary (add1 $next) $next (eq $next (int64 .Values.ports.gossip)) }}
{{- end }}

{{/* The ports that a Service translates, as the setting listen.publicPorts. Images before 0.4 would refuse it. */}}
{{- define "skein.publicPorts" -}}
{{- $pairs := list -}}
{{- $balanced := eq .Values.strategy "LoadBalancer" -}}
{{- if $balanced -}}
{{- $pairs = list (print .Values.ports.http ":80") (print .Values.ports.https ":443") -}}
{{- end -}}
{{- range .Values.extraIngressClasses -}}
{{- if and .httpPort .httpsPort (or $balanced (hasKey . "service")) -}}
{{- $pairs = concat $pairs (list (print .httpPort ":80") (print .httpsPort ":443")) -}}
{{- end -}}
{{- end -}}
{{- if not (regexMatch `^v?0\.[0-3]([^0-9]|$)` (toString .Values.image.tag)) -}}
{{ without $pairs "80:80" "443:443" | join "," }}
{{- end -}}
{{- end }}

{{/* The port of the nodes' metrics, or nothing. */}}
{{- define "skein.metricsPort" -}}
{{ if (.Values.serviceMonitor).enabled }}{{ .Values.serviceMonitor.port | default 7982 }}{{ end }}
{{- end }}

{{/* The settings of skeind, before node.settings overrides them. */}}
{{- define "skein.settings" -}}
{{- $host := eq .Values.strategy "HostNetwork" -}}
{{- $any := include "skein.wildcard" . -}}
{{- $own := ternary "[$(POD_IP)]" "$(POD_IP)" (eq .Values.ipFamily "IPv6") -}}
node.name: {{ ternary "$(NODE_NAME)" "$(POD_NAME)" $host }}
node.dataDir: /var/lib/skein/data
{{- if include "skein.handover" . }}
node.upgradeSocket: /var/lib/skein/upgrade.sock
{{- end }}
node.drainDelay: {{ .Values.node.drainDelaySeconds }}s
node.drainTimeout: {{ .Values.node.drainTimeoutSeconds }}s
# Cluster DNS caches the peers' previous addresses for up to 30 s, and the node resolves them every 10 s.
node.joinWait: {{ ternary "45s" "1s" (or $host (not (empty .Group)) (not (empty .Values.nodeGroups)) (not (empty (.Values.node.autoscaling).enabled)) (gt (int .Values.node.replicas) 1)) }}
{{- if .Values.dualStack }}
listen.http: "0.0.0.0:{{ .Values.ports.http }},[::]:{{ .Values.ports.http }}"
listen.https: "0.0.0.0:{{ .Values.ports.https }},[::]:{{ .Values.ports.https }}"
listen.tcp: "0.0.0.0,::"
{{- else }}
listen.http: "{{ $any }}:{{ .Values.ports.http }}"
listen.https: "{{ $any }}:{{ .Values.ports.https }}"
listen.tcp: {{ trimAll "[]" $any | quote }}
{{- end }}
{{- with include "skein.publicPorts" . }}
listen.publicPorts: {{ quote . }}
{{- end }}
{{- with include "skein.metricsPort" . }}
monitoring.listen: "{{ $own }}:{{ . }}"
{{- end }}
listen.cluster: "{{ $own }}:{{ .Values.ports.forward }}"
{{- if ne (include "skein.relayPort" . | int64) (add1 .Values.ports.forward) }}
listen.clusterUdpPort: {{ include "skein.relayPort" . }}
{{- end }}
cluster.bind: "{{ $own }}:{{ .Values.ports.gossip }}"
cluster.beatBind: "{{ $own }}:{{ .Values.ports.forward }}"
cluster.join: {{ include "skein.name" . }}-peers.{{ .Release.Namespace }}.svc:{{ .Values.ports.gossip }}
{{- if or (not $host) .Group }}
# Pods that are added later, and those of a node group, must not start a cluster, even if DNS shows them only each other.
cluster.bootstrapNode: {{ include "skein.name" . }}-0
{{- end }}
cluster.keyFile: /run/secrets/cluster/cluster.key
admin.unix: /var/lib/skein/admin.sock
admin.listen: "{{ $any }}:{{ .Values.ports.admin }}"
admin.tls.certificate: /run/secrets/admin/tls.crt
admin.tls.key: /run/secrets/admin/tls.key
admin.tls.clientCa: /run/secrets/admin/ca.crt
admin.tls.clientRole: admin
{{- $networks := list }}
{{- range include "skein.addresses" . | fromJsonArray }}
{{- $networks = append $networks (print .ip (ternary "/128" "/32" (contains ":" .ip))) }}
{{- end }}
{{- with $networks }}
virtualAddresses.networks: {{ sortAlpha . | join "," | quote }}
{{- end }}
{{- end }}
