"""An endpoint that reflects requests, and clients that compare the result over every path."""

import contextlib
import json
import subprocess

import pytest

from support import h2
from support.api import apply, backend, route
from support.client import request
from support.echo import Echo, ok
from support.h2_site import HttpSite
from support.ports import free_port
from support.proxy_driver import dial
from support.wait import until

NGINX = """
daemon off; master_process off; pid nginx.pid; events {{}}
http {{
    access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .;
    scgi_temp_path .;
    server {{ listen 127.0.0.1:{port} {server} }}
}}
"""


class Reflect(dict):
    """Makes an Echo report the target and headers that it got, and send the header lines that X-Send lists."""

    def get(self, path):
        return super().get(path) or (lambda seen: ok(
            b"", f"Got-Target: {seen.target}", *(f"Got-{name}: {value}" for name, value in seen.lines),
            *json.loads(seen.field("x-send") or "[]")))


@contextlib.contextmanager
def reflecting():
    with contextlib.closing(Echo()) as origin:
        origin.answers = Reflect()
        yield origin


@contextlib.contextmanager
def nginx(folder, server):
    """Yields the port of a real nginx. `server` continues its listen directive."""
    port = free_port()
    (folder / "nginx.conf").write_text(NGINX.format(port=port, server=server))
    with subprocess.Popen(["/usr/sbin/nginx", "-p", folder, "-e", "error.log", "-c", "nginx.conf"]) as process:
        try:
            until(lambda: dial(port), "nginx listens").close()
            yield port
        finally:
            process.kill()


def over_http1(port, host, path="/", headers=None, method="GET"):
    response = request(port, method, path, headers={"Host": host, **(headers or {})})
    return {":status": str(response.status),
            **{name.lower(): ", ".join(response.headers.get_all(name)) for name in response.headers}}


def responses(nodes, host, path="/", headers=None, method="GET"):
    """Yields the response headers from each node over both versions. Repeated headers are joined."""
    fields = [(name.lower(), value) for name, value in (headers or {}).items()]
    for node in nodes:
        yield over_http1(node.http_port, host, path, headers, method)
        with contextlib.closing(h2.dial(node.http_port)) as peer:
            yield peer.ask(path, method, host=host, fields=fields)[1]


def value(nodes, name, *args, **kwargs):
    """The value of a response header, which must be the same on every path."""
    (only,) = {fields.get(name) for fields in responses(nodes, *args, **kwargs)}
    return only


def sending(name, *values):
    return {"X-Send": json.dumps([f"{name}: {text}" for text in values])}


def explain(nodes, url):
    return nodes[1].api.call("POST", "/v1/explain", {"url": url, "client": "127.0.0.1"}, expect=200).json()


def refusal(nodes, *targets, **spec):
    return apply(nodes, route("x", "x", *targets, **spec), expect=422).text


@pytest.fixture(name="site", scope="module")
def fixture_site(module_site):
    site = module_site(HttpSite)
    with reflecting() as web:
        site.web = web
        site.apply(backend("web", web.address))
        yield site


@pytest.fixture(name="nodes")
def fixture_nodes(site):
    return [site.owner, site.front]
