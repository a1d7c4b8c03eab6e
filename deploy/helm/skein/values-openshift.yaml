# Skein beside the router of OpenShift 4.14 or later. See docs/reference/helm.md#openshift. As a cluster administrator:
#
#   helm install skein deploy/helm/skein -n skein --create-namespace \
#     -f deploy/helm/skein/values-openshift.yaml --set image.repository="$REGISTRY/skein"
#   oc label namespace skein policy-group.network.openshift.io/ingress=

# OpenShift's own router is named `default`.
routerName: skein

openshift:
  enabled: true

# All pods have the SCC restricted-v2. With HostNetwork, the nodes have hostnetwork-v2, and need a node.nodeSelector
# for machines on which OpenShift's router does not run. With node.virtualAddress, the chart creates an SCC for them.
strategy: LoadBalancer

ingressClass:
  # OpenShift turns Ingresses without a class into Routes, which Skein serves.
  default: false

# The counterparts of an IngressController's fields:
# controller:
#   domain: apps.example.com                # domain
#   routeSelector: type=internal            # routeSelector
#   routeNamespaceSelector: team=shop       # namespaceSelector
#   sharedHosts: true                       # routeAdmission.namespaceOwnership: InterNamespaceAllowed
#   defaultSslCertificate: apps-wildcard    # defaultCertificate
