"""Builders of Kubernetes objects."""

import base64
import pathlib

from lab import UdpPod


def make(kind, namespace, name, labels=None, annotations=None, **fields):
    metadata = {"name": name, "namespace": namespace, "labels": labels, "annotations": annotations}
    return {"kind": kind, "metadata": {key: value for key, value in metadata.items() if value}, **fields}


def endpoint_slice(namespace, name, *pods, terminating=()):
    endpoints = [{"addresses": [pod.ip], "conditions": {"ready": True}} for pod in pods]
    endpoints += [{"addresses": [pod.ip], "conditions": {"ready": False, "serving": True, "terminating": True}}
                  for pod in terminating]
    return make("EndpointSlice", namespace, name, {"kubernetes.io/service-name": name}, addressType="IPv4",
                endpoints=endpoints, ports=[{"name": "http", "port": pods[0].port if pods else 8080}])


def service(namespace, name, *pods, port=80):
    """A Service and its EndpointSlice."""
    ports = [{"name": "http", "port": port, "targetPort": pods[0].port if pods else 8080}]
    return [make("Service", namespace, name, spec={"ports": ports}), endpoint_slice(namespace, name, *pods)]


def udp_service(namespace, name, *pods):
    """Like service(), with a second port 80 that leads to each pod's lab.UdpPod."""
    made, endpoints = service(namespace, name, *pods)
    made["spec"]["ports"].append({"name": "udp", "protocol": "UDP", "port": 80, "targetPort": UdpPod.PORT})
    endpoints["ports"].append({"name": "udp", "protocol": "UDP", "port": UdpPod.PORT})
    return [made, endpoints]


def encoded(path):
    return base64.b64encode(pathlib.Path(path).read_bytes()).decode()


def tls_secret(namespace, name, leaf):
    return make("Secret", namespace, name, type="kubernetes.io/tls",
                data={"tls.crt": encoded(leaf.cert), "tls.key": encoded(leaf.key)})


def route(namespace, name, host, to="web", labels=None, annotations=None, **spec):
    return make("Route", namespace, name, labels, annotations,
                spec={**({"host": host} if host else {}), "to": {"kind": "Service", "name": to}, **spec})


def ingress(namespace, name, host, to="web", class_name="skein", annotations=None, **spec):
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": to, "port": {"number": 80}}}}
    return make("Ingress", namespace, name, None, annotations,
                spec={"ingressClassName": class_name, "rules": [{"host": host, "http": {"paths": [path]}}], **spec})


def policy(namespace, name, *targets, **spec):
    """Each target is KIND/NAME or KIND/NAME/SECTION."""
    refs = [dict(zip(("kind", "name", "sectionName"), target.split("/"))) for target in targets]
    return make("Policy", namespace, name, spec={"targetRefs": refs, **spec})


def classes():
    """The IngressClass and the GatewayClass named `skein`."""
    return [make("IngressClass", None, "skein", spec={"controller": "skein.dev/ingress"}),
            make("GatewayClass", None, "skein", spec={"controllerName": "skein.dev/gateway"})]


def nginx(site, host, annotations, to="p0", path="/"):
    item = ingress(site.ns, f"{host}-{to}", host, to, annotations={
        f"nginx.ingress.kubernetes.io/{key}": value for key, value in annotations.items()})
    item["spec"]["rules"][0]["http"]["paths"][0]["path"] = path
    return item
