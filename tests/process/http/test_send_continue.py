"""With sendContinue, a client gets one 100 Continue although its endpoint ignores Expect, as it does from nginx."""

import re
import subprocess

import pytest

from process.http import untidy
from support import h3
from support.api import backend
from support.h2_site import HttpSite
from support.ports import free_port
from support.proxy_driver import OK, Script

NO_WAIT = ("--expect100-timeout", "600", "--max-time", "100")


@pytest.fixture(name="site", scope="module")
def fixture_site(module_site):
    site = module_site(HttpSite)
    h3.enable(site.owner)
    return site


def upload(port, host, *options):
    """Returns the statuses that curl gets. It sends the body only after a 100."""
    command = ["curl", "-sSi", "--noproxy", "*", "-H", f"Host: {host}", "-HExpect: 100-continue", "-XPUT", "-dbody",
               *NO_WAIT, *options, f"http://127.0.0.1:{port}/"]
    output = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    return [int(status) for status in re.findall(r"^HTTP/\S+ (\d+)", output, re.MULTILINE)]


def received(origin):
    return {(fields.get("expect"), body) for _, fields, body in origin.requests}


def test_curl_and_the_endpoint_see_what_they_see_with_nginx(site):
    origin = site.closing(Script())
    with untidy.running("nginx", origin) as port:
        statuses = upload(port, "peer.test")
    assert (statuses, received(origin)) == ([100, 200], {(None, b"body")})
    host = site.serve(origin.address, protocol="Http1", sendContinue=True)
    for node in site:
        for options in ([], ["-HTransfer-Encoding: chunked"], ["--http2-prior-knowledge"]):
            assert upload(node.http_port, host, *options) == statuses
        assert upload(node.http_port, host, "--http1.0", "--expect100-timeout", "0.01") == [200]
    assert received(origin) == {(None, b"body")}


def test_a_stream_gets_one_100_although_the_endpoint_adds_its_own(site, proto):
    origin = site.closing(Script(answer=b"HTTP/1.1 100 Continue\r\n\r\n" + OK))
    host = site.serve(origin.address, protocol="Http1", sendContinue=True)
    for node in site:
        peer = site.closing(proto.connect(node, host))
        stream = peer.open("/", "POST", host, [("expect", "100-continue")], end=False)
        peer.until(lambda: stream.interim)
        peer.write(stream, b"body")
        assert peer.answer(stream)[0] == 200 and stream.interim == [[(":status", "100")]]
    assert received(origin) == {(None, b"body")}


def test_a_retry_gets_the_body_and_the_client_no_second_100(site):
    origin, busy = site.closing(Script()), site.closing(Script(answer=b"HTTP/1.1 503 No\r\nContent-Length: 0\r\n\r\n"))
    host = site.serve(f"127.0.0.1:{free_port()}", busy.address, origin.address, protocol="Http1", sendContinue=True,
                      policy={"retries": {"attempts": 2, "on": ["ConnectFailure", "Status"], "statuses": [503]}})
    assert [upload(node.http_port, host) for node in [*site] * 2] == [[100, 200]] * 4
    assert received(origin) == received(busy) == {(None, b"body")}


@pytest.mark.parametrize("first, second", [(True, False), (False, True), (True, True)])
def test_a_fallback_causes_no_second_100(site, first, second):
    origin = site.closing(Script())
    site.apply(backend("spare", origin.address, sendContinue=second))
    host = site.serve(f"127.0.0.1:{free_port()}", protocol="Http1", sendContinue=first,
                      policy={"fallback": {"backend": "spare"}})
    assert [upload(node.http_port, host) for node in site] == [[100, 200]] * 2
    assert received(origin) == {(None, b"body")}


def test_a_refused_request_gets_no_100(site):
    origin, service = site.closing(Script()), site.closing(Script())
    site.apply(backend("service", service.address))

    def statuses(**policy):
        host = site.serve(origin.address, protocol="Http1", sendContinue=True, policy=policy)
        return {tuple(upload(node.http_port, host)) for node in site}

    auth = {"forward": {"backend": "service", "timeout": "1m"}}
    assert statuses(auth=auth) == {(100, 200)}
    service.answer = b"HTTP/1.1 401 No\r\nContent-Length: 0\r\n\r\n"
    assert statuses(auth=auth) == {(401,)}
    assert statuses(allowFrom=["192.0.2.0/24"]) == {(403,)}
    assert statuses(limits={"bodyBytes": 3}) == {(413,)}
