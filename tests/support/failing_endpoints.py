"""Endpoints that fail, and requests to them over every path."""

import contextlib
import itertools

import pytest

from support import h2
from support.client import request
from support.ports import free_port
from support.proxy_driver import Script

NUMBERS = itertools.count()


def response(status, body, *fields):
    lines = "".join(f"{field}\r\n" for field in fields)
    return f"HTTP/1.1 {status} X\r\n{lines}Content-Length: {len(body)}\r\n\r\n{body}".encode()


@pytest.fixture(name="name")
def fixture_name():
    return f"e{next(NUMBERS)}"


@pytest.fixture(name="serve")
def fixture_serve():
    with contextlib.ExitStack() as stack:
        yield lambda *args, kind=Script, **more: stack.enter_context(contextlib.closing(kind(*args, **more)))


def refusing():
    return f"127.0.0.1:{free_port()}"


def every_way(site, host, path="/", method="GET", body=None, fields=None):
    """Yields (status, lower-case headers, body) through both nodes and both protocols."""
    for node in (site.owner, site.front):
        got = request(node.http_port, method, path, body, {"Host": host, **(fields or {})})
        yield got.status, {key.lower(): ", ".join(got.headers.get_all(key)) for key in got.headers}, got.body
        with contextlib.closing(h2.dial(node.http_port)) as peer:
            yield peer.ask(path, method, body, host=host, fields=[(k.lower(), v) for k, v in (fields or {}).items()])


def results(site, host, **more):
    return {(status, body) for status, _, body in every_way(site, host, **more)}
