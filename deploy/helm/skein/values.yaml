# The name of this router, in the status of Routes and for its classes. Give each release of a cluster its own.
# Without one, the router is named `default` and serves all classes of Skein that belong to no other release.
routerName: ""
# Serve only these namespaces and the release's own, and get no permission in others. Up to 32, which must exist.
watchNamespaces: []

# LoadBalancer: a StatefulSet behind a Service. HostNetwork: a DaemonSet on the machines' own ports.
strategy: LoadBalancer

image:
  # Required. Build deploy/container/Containerfile and push the image to your registry.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # For example [{name: registry-login}].
  pullSecrets: []

# The family of the pods' primary addresses: IPv4 or IPv6.
ipFamily: IPv4
# Also accept clients of the other family: nodes listen on both, and the public Services prefer dual stack.
dualStack: false
# User and group of all containers.
runAsUser: 10001

# See values-openshift.yaml.
openshift:
  # Ignore runAsUser, because OpenShift assigns one, and give each pod the least SCC that it needs.
  enabled: false

# The ports of the pods. With HostNetwork they must be free on the machines.
ports:
  http: 80
  https: 443
  gossip: 7946
  forward: 7947
  admin: 7980

# Serve HTTP/3. The controller sets tls.http3 in Skein's Settings, and each Service with port 443 also gets UDP 443.
http3: false

# Cluster-wide objects of skein.dev, which need the CRDs. `kubectl explain settings.spec` describes the fields.
# The spec of Settings, for example {trustedProxies: [10.0.0.0/24]}. This sends incidents to a chat tool:
#   alerts: {webhooks: [{name: chat, url: {secretKeyRef: {namespace: skein, name: chat, key: url}}}]}
settings: {}
# The next three map names to specs. For example {gold: {routeSelector: plan=gold, nodeSelector: group=gold}}.
# A Shard also takes routerName, addresses (up to 16), canonicalHostname and defaultCertificate.
shards: {}
# For example {shop: {quota: {hosts: 100}}}.
namespaceLimits: {}
# For example {office: {networks: [198.51.100.0/24], allowNamespaces: ["*"]}}.
addressLists: {}

node:
  # LoadBalancer only.
  replicas: 3
  # LoadBalancer only: a HorizontalPodAutoscaler takes the place of replicas.
  autoscaling:
    enabled: false
    minReplicas: 3
    maxReplicas: 10
    # The average CPU use of a pod. Request about as much in resources.
    targetCpu: 700m
    # Metrics of autoscaling/v2, instead of targetCpu.
    metrics: []
    # Default: remove one pod at a time, after the previous one has drained.
    behavior: {}
  # How long a terminating node still accepts connections. The load balancer must notice the termination within it.
  drainDelaySeconds: 15
  # How long it then waits for requests in flight.
  drainTimeoutSeconds: 30
  # HostNetwork with a folder on the machine: a new pod starts beside the old one and takes over its sockets.
  handover: true
  # HostNetwork only: an address that these nodes share, and that the statuses show. For example 192.0.2.10/24.
  # It can be a list of up to 32, whose items can be specs of a VirtualAddress: [{address: 192.0.2.10/24, mode: Failover}].
  virtualAddress: ""
  # HostNetwork only: further addresses in the same form, of which each Gateway gets one.
  gatewayAddresses: []
  # The pod label that gives each node its label `zone`. Kubernetes 1.35 and later copy it from the machine.
  # A pod without it has no zone, and "" turns this off.
  zoneLabel: topology.kubernetes.io/zone
  # Limit the files that a node can open; see docs/guides/confinement.md. Without a value, it is on
  # unless 0.6 has made the pod's data folder.
  landlock: null
  # Settings of skeind by their full names, for example {log.access: stdout}. They override the chart's.
  settings: {}
  # If routes use the response cache, add its size (Settings cache.sizeBytes, 256Mi by default) and a fifth of it.
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  # Default: prefer a different machine for each pod.
  affinity: {}
  priorityClassName: ""
  podLabels: {}
  # A constraint without a labelSelector selects these pods.
  topologySpreadConstraints: []
  extraVolumes: []
  extraVolumeMounts: []

# Further nodes of the same cluster, by name. They have the node label group=NAME, which a Shard can select. For example:
#   gold:
#     replicas: 2
#     nodeSelector: {pool: gold}
#     # Optional: a Service for these nodes alone.
#     service: {}
# An entry takes the keys of node, and its service those of service except for the port lists and UDP.
# A key that is left out has the value of the main nodes or Service, except for autoscaling, virtualAddress,
# gatewayAddresses and nodePorts.
nodeGroups: {}

controller:
  replicas: 2
  # The ConfigMap of ingress-nginx, as NAMESPACE/NAME, or NAME in the release's namespace.
  configMap: ""
  # The TLS Secret for hosts without a certificate, in the same form.
  defaultSslCertificate: ""
  # Leaves the status of Ingresses, routes and Gateways alone, so that DNS does not move during a migration.
  noStatus: false
  # Translate the annotations of Traefik and the HAProxy controllers on Ingresses, and read Traefik's Middlewares.
  foreignAnnotations: false
  # Label selectors for the OpenShift Routes to serve and for their namespaces, for example "type=internal". Default: all.
  routeSelector: ""
  routeNamespaceSelector: ""
  # The domain for Routes without a host, for example apps.example.com.
  domain: ""
  # routerCanonicalHostname in the status of Routes.
  canonicalHostname: ""
  # Let Routes of several namespaces share a host, as OpenShift's InterNamespaceAllowed does.
  sharedHosts: false
  # More flags of skein-kube, for example [--ingress-class=nginx].
  args: []
  resources:
    requests: {cpu: 50m, memory: 128Mi}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  podLabels: {}
  topologySpreadConstraints: []
  extraVolumes: []
  extraVolumeMounts: []

# Pods of skein-waf, for Ingresses that enable ModSecurity and for Routes with `waf`.
waf:
  enabled: false
  replicas: 2
  # Concurrent checks per pod. Use twice the number of CPUs that a pod gets.
  workers: 4
  # A ConfigMap in the release's namespace whose *.conf files replace Debian's Core Rule Set.
  rulesConfigMap: ""
  # LoadBalancer only: admit connections only from the nodes, and allow none from the pods.
  networkPolicy: true
  # More flags of skein-waf, for example [--log-format=json].
  args: []
  resources:
    requests: {cpu: 500m, memory: 256Mi}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  podLabels: {}
  topologySpreadConstraints: []
  extraVolumes: []
  extraVolumeMounts: []

# LoadBalancer only.
service:
  type: LoadBalancer
  # Local preserves client addresses.
  externalTrafficPolicy: Local
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  # Fixed node ports by the name of the port: http, https, http3, tcp-NUMBER or udp-NUMBER.
  nodePorts: {}
  # TCP ports of Gateway listeners and TcpRoutes, other than 80 and 443.
  extraPorts: []
  # UDP ports of Gateway listeners and UdpRoutes. With http3, also list the HTTPS ports among extraPorts.
  extraUdpPorts: []
  # Put the UDP ports of each Service into a second one, NAME-udp. HTTP/3 needs the same address on both.
  separateUdp: false
  # Further annotations of those second Services.
  udpAnnotations: {}

storage:
  # Keep the data in a PersistentVolumeClaim (LoadBalancer) or on the machine (HostNetwork) instead of an emptyDir.
  persistent: true
  size: 1Gi
  className: ""
  # HostNetwork: use this existing folder, which runAsUser must own. Default: one under /var/lib/skein-pods.
  hostPath: ""

# A ServiceMonitor of the Prometheus Operator, for the nodes and the controller.
serviceMonitor:
  enabled: false
  # The nodes then serve their metrics on this port, without a token.
  port: 7982
  labels: {}
  interval: ""
  relabelings: []
  metricRelabelings: []

disruptionBudget:
  create: true
  maxUnavailable: 1

ingressClass:
  create: true
  # Default: routerName, or else skein.
  name: ""
  default: false
  # Also for extraIngressClasses. Default: that of the existing class, or else skein.dev/ingress, with /ROUTERNAME if set.
  # It cannot change, and `helm template` and Argo CD do not see the existing one.
  controllerName: ""

# Ports that lead to Services, as in the chart of ingress-nginx. For example {"2222": "gitlab/gitlab-shell:22"}.
# The Service of the nodes gets these ports too, so do not list them in service.extraPorts.
tcp: {}
udp: {}

# Further ingress classes, each with its own ports and Service. For example:
#   - name: internal
#     httpPort: 8080
#     httpsPort: 8443
#     # Optional. It takes the keys of service, except extraPorts and those for UDP.
#     service: {annotations: {}, loadBalancerSourceRanges: [10.0.0.0/8]}
# An entry may also have default (true or false) and, with HostNetwork, addresses (a list of IP addresses).
extraIngressClasses: []

gatewayClass:
  # Has no effect until the Gateway API is installed.
  create: true
  # The defaults are as in ingressClass, with skein.dev/gateway.
  name: ""
  controllerName: ""

# LoadBalancer only: give each Gateway its own Service and address. Without it, all Gateways share those of the nodes.
# Enabling it changes the addresses of existing Gateways, and lets the controller write Services in all namespaces.
gatewayServices:
  enabled: false
  # Defaults for spec.infrastructure.annotations, on top of those that follow from `service`. "" removes one.
  annotations: {}
  # The ports of the nodes' pods to which these Services lead. Use them for nothing else.
  firstPort: 20000
  lastPort: 29999

# Names of your own Secrets. Those that are empty here are generated once: by Helm, or with `helm template` by a Job.
existingSecrets:
  # Has the key cluster.key.
  clusterKey: ""
  # Both or neither. Each has the keys tls.crt, tls.key and ca.crt.
  adminServer: ""
  adminClient: ""
