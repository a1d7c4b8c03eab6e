"""expose with http:// and https:// endpoints, and what explain says when the TLS settings do not fit an endpoint."""

import contextlib
import json
import socket
import subprocess
from pathlib import Path

import pytest

from support.api import backend, route, tcp_route
from support.client import get
from support.cluster import Cluster
from support.origin import Origin
from support.pki import PAST, Pki, TlsNginx, TlsScript, server_context
from support.ports import free_port
from support.proxy_driver import Script
from support.wait import until

NAME = "origin.test"


@pytest.fixture(name="pki", scope="module")
def fixture_pki(tmp_path_factory):
    return Pki(tmp_path_factory.mktemp("pki"))


@pytest.fixture(name="node", scope="module")
def fixture_node(tmp_path_factory, pki):
    """The CA "public" stands for the system's."""
    cluster = Cluster(tmp_path_factory.mktemp("expose"), 1, workers=1)
    try:
        cluster[0].access_log = Path(cluster.folder, "access.log")
        cluster[0].start(env={"SSL_CERT_FILE": pki.authority("public").cert}).wait_ready()
        yield cluster[0]
    finally:
        cluster.stop()


def expose(node, host, *words):
    result = node.ctl("expose", host, *words)
    assert result.returncode == 0, result.stderr
    return result.stderr


def spec_of(node, host):
    return node.api.call("GET", f"/v1/namespaces/default/backends/{host}", expect=200).json()["spec"]


@pytest.mark.parametrize("words, addresses, tls", [
    (["http://a.localhost"], ["a.localhost:80"], None),
    (["HTTP://[::1]/"], ["[::1]:80"], None),
    (["HttpS://A.localhost/"], ["a.localhost:443"], {"serverName": "a.localhost"}),
    (["https://127.0.0.1:8006", "https://127.0.0.1"], ["127.0.0.1:443", "127.0.0.1:8006"], {"serverName": "127.0.0.1"}),
    (["https://[::1]:8443/", "--endpoint-name", NAME], ["[::1]:8443"], {"serverName": NAME}),
    (["https://[::1]", "--endpoint-verify", "skip"], ["[::1]:443"], {"verify": "Skip"}),
    (["https://_web._tcp.a.localhost", "--endpoint-verify", "ca-only"],
     ["_web._tcp.a.localhost"], {"verify": "CaOnly"}),
])
def test_address_forms(node, words, addresses, tls):
    result = node.ctl("expose", "forms.test", *words, "--dry-run", "-o", "json")
    assert result.returncode == 0, result.stderr
    [created] = [item for item in json.loads(result.stdout)["items"] if item["kind"] == "Backend"]
    spec = created["diff"][0]["new"]["spec"]
    assert (sorted(endpoint["address"] for endpoint in spec["endpoints"]), spec.get("tls")) == (addresses, tls)


@pytest.mark.parametrize("words, advice", [
    (["https://a.localhost/app"], "spec.rewrite"), (["https://a.localhost?x=1"], "path or query"),
    (["https://root:hunter2@a.localhost"], "Authorization header"), (["ftp://a.localhost"], "use http:// or https://"),
    (["https://a.localhost", "http://b.localhost"], "same scheme"),
    (["a.localhost:443", "https://b.localhost"], "same scheme"),
    (["./dist"], "serves no files"), (["https://"], "ADDRESS"), (["https://a.localhost:"], "no port"),
    (["https://::1"], "ADDRESS"), (["unix:a.sock"], "not an absolute path"), (["unix://a"], "two slashes"),
    (["http://unix:/run/a.sock:/"], "give only the socket"), (["unix//run/a.sock"], "as unix:/run"),
    (["https://a.localhost", "https://b.localhost"], "--endpoint-name"), (["https://[::1]"], "--endpoint-name"),
    (["a.localhost:443", "--endpoint-verify", "skip"], "start with https://"),
    (["https://a.localhost", "--endpoint-verify", "no"], "full, ca-only or skip"),
    (["https://a.localhost", "--endpoint-ca", __file__ + "x"], "No such file"),
    (["https://a.localhost", "--endpoint-ca", "ca.pem", "--endpoint-verify", "skip"], "either"),
])
def test_bad_addresses_write_nothing(node, words, advice):
    result = node.ctl("expose", "bad.test", *words)
    assert result.returncode != 0 and advice in result.stderr and "hunter2" not in result.stderr, result.stderr
    node.api.call("GET", "/v1/namespaces/default/backends/bad.test", expect=404)


def test_other_commands_say_how_to_get_tls(node):
    expose(node, "other.test", "127.0.0.1:9")
    assert "spec.tls" in node.ctl("endpoint", "add", "other.test", "https://a.localhost").stderr
    assert "spec.tls" in node.api.apply(backend("url", "https://a.localhost"), expect=422).text


def test_force_loses_no_protection_silently(node, pki):
    host, ca = "force.test", pki.authority().cert
    expose(node, host, "http://a.localhost")
    assert "--force" in node.ctl("expose", host, "https://a.localhost:80").stderr
    expose(node, host, "https://a.localhost", "--endpoint-ca", ca, "--force")
    pem = spec_of(node, host)["tls"]["ca"]
    for address, name in (("https://b.localhost", "b.localhost"), ("b.localhost:8443", "b.localhost"),
                          ("https://127.0.0.1", "b.localhost")):
        expose(node, host, address, "--force")
        assert spec_of(node, host)["tls"] == {"ca": pem, "serverName": name}
    assert "warning" in expose(node, host, "https://c.localhost", "--endpoint-verify", "skip", "--force")
    assert "keeps tls.verify: Skip" in expose(node, host, "https://d.localhost", "--force")
    expose(node, host, "https://d.localhost", "--endpoint-ca", ca, "--force")
    assert spec_of(node, host)["tls"] == {"ca": pem, "serverName": "b.localhost"}
    for words in ([], ["--force", "--strict"]):
        assert node.ctl("expose", host, "http://d.localhost", *words).returncode == 1
    assert "removes the Backend's tls" in expose(node, host, "http://d.localhost", "--force")
    assert "tls" not in spec_of(node, host)


def test_a_scheme_cannot_override_reencrypt(node):
    node.api.apply([backend("re.test", "127.0.0.1:9"),
                    route("re.test", "re.test", "re.test", tls={"termination": "Reencrypt"})])
    assert "Reencrypt" in node.ctl("expose", "re.test", "http://127.0.0.1:9", "--force").stderr


def test_https_endpoints_are_verified(node, pki):
    own = pki.self_signed(NAME)
    cases = [(pki.leaf("127.0.0.1", ca="public"), []), (own, ["--endpoint-verify", "skip"]),
             (own, ["--endpoint-ca", own.cert, "--endpoint-name", NAME]),
             (pki.leaf(NAME), ["--endpoint-ca", pki.authority().cert, "--endpoint-verify", "ca-only"])]
    for i, (leaf, words) in enumerate(cases):
        with contextlib.closing(TlsScript(server_context(leaf))) as origin:
            expose(node, f"good{i}.test", f"https://{origin.address}", *words)
            until(lambda: get(node.http_port, f"good{i}.test").status == 200, "the endpoint responds")


@contextlib.contextmanager
def openssl_server(leaf):
    port = free_port()
    with subprocess.Popen(["openssl", "s_server", "-quiet", "-www", "-accept", f"127.0.0.1:{port}", "-cert", leaf.cert,
                           "-key", leaf.key], stderr=subprocess.DEVNULL) as process:
        try:
            until(lambda: socket.create_connection(("127.0.0.1", port)).close() is None, "s_server listens")
            yield f"127.0.0.1:{port}"
        finally:
            process.kill()


def responds_with(data):
    return Script(lambda wire, _: (wire.sock.recv(4096), wire.sock.sendall(data)))


def test_explain_and_the_log_name_the_remedy(node, pki, tmp_path):
    with contextlib.ExitStack() as stack:
        def serve(origin):
            return stack.enter_context(contextlib.closing(origin)).address

        leaf = pki.leaf("127.0.0.1", ca="public")
        python = serve(TlsScript(server_context(leaf)))
        nginx = serve(TlsNginx(tmp_path, leaf, free_port(), {"index.html": b"ok"}))
        go = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
        expired = pki.leaf("127.0.0.1", ca="public", label="expired", span=PAST)
        cases = {
            "python": (python, 502, "if it expects TLS, set spec.tls"),
            "openssl": (stack.enter_context(openssl_server(leaf)), 502, "set spec.tls"),
            "nginx": (nginx, 400, "set spec.tls"),
            "go": (serve(responds_with(go)), 400, "set spec.tls"),
            "alert": (serve(responds_with(b"\x15\x03\x03\x00\x02\x02\x0a")), 502, "set spec.tls"),
            "plain": ("https://" + serve(Origin("plain")), 502, "if it expects plaintext, remove the Backend's tls"),
            "old": ("https://" + serve(responds_with(b"\x15\x03\x01\x00\x02\x02\x46")), 502, "tls.profile: Old"),
            "untrusted": ("https://" + serve(TlsScript(server_context(pki.leaf("127.0.0.1")))), 502, "tls.ca"),
            "expired": ("https://" + serve(TlsScript(server_context(expired))), 502, "renew the certificate"),
            "name": ("https://" + serve(TlsScript(server_context(pki.leaf(NAME, ca="public")))), 502, "tls.serverName"),
        }
        for name, (address, _, _) in cases.items():
            expose(node, f"{name}.test", address)
            expose(node, f"probed-{name}.test", address)
            node.api.call("PATCH", f"/v1/namespaces/default/backends/probed-{name}.test",
                          {"spec": {"healthCheck": {"type": "Http", "interval": "500ms", "fall": 1}}}, expect=200)
        expose(node, "refuses.test", serve(responds_with(b"HTTP/1.0 400 Bad Request\r\n\r\nNo.\n")))
        assert get(node.http_port, "refuses.test").status == 400
        for name, (_, status, _) in cases.items():
            assert get(node.http_port, f"{name}.test").status == status, name
        for name, (_, _, remedy) in cases.items():
            get(node.http_port, f"{name}.test")  # a node may report the first failure for only ten seconds
            for host in (f"{name}.test", f"probed-{name}.test"):
                until(lambda: remedy in node.ctl("explain", f"http://{host}/").stdout, f"{host} is explained", 20)
            until(lambda: [line for line in node.access_log.read_text().splitlines()
                           if f'"{name}.test"' in line and remedy in line], f"the log has the remedy for {name}")
        assert "TLS" not in node.ctl("explain", "http://refuses.test/").stdout


def test_http2_and_tcp_routes_get_remedies_too(node, pki):
    port = free_port()
    with contextlib.closing(TlsScript(server_context(pki.leaf(NAME)))) as origin:
        node.api.apply([backend("h2c", origin.address, protocol="Http2"), route("h2c", "h2c.test", "h2c"),
                        backend("tcp", origin.address, tls={"serverName": NAME}), tcp_route("tcp", port, "tcp")])
        assert get(node.http_port, "h2c.test").status >= 500
        until(lambda: socket.create_connection((node.tcp_host, port)).recv(1) == b"", "the connection fails")
        for url, remedy in (("http://h2c.test/", "set spec.tls"), (f"tcp://:{port}", "tls.ca")):
            until(lambda: remedy in node.ctl("explain", url).stdout, f"{url} is explained", 20)


def test_explain_notes_plaintext_to_port_443_without_traffic(node):
    for address, is_noted in (("127.0.0.1:443", True), ("https://127.0.0.1", False)):
        expose(node, "port.test", address, "--force")
        assert ("plaintext on port 443" in node.ctl("explain", "http://port.test/").stdout) == is_noted


def test_help_fits_80_columns(node):
    overview = node.ctl("--help").stdout
    commands = [line.split()[0] for line in overview.partition("\nKinds:")[0].splitlines() if line.startswith("  ")]
    assert len(commands) >= 45
    for text in (overview, *(node.ctl("help", command).stdout for command in commands)):
        assert text and max(map(len, text.splitlines())) <= 80


def test_help_describes_an_option_for_its_own_command(node):
    for command, own, foreign in (("init", "Name of the node", "drain"), ("expose", "Name of the Route", "import"),
                                  ("unban", "Remove all bans", "Purge"), ("import", "Name of the import", "traffic")):
        text = node.ctl("help", command).stdout
        assert own in text and foreign not in text, text


@pytest.mark.parametrize("scheme", ["h2", "h2c"])
def test_http2_schemes(node, scheme):
    result = node.ctl("expose", "forms.test", f"{scheme}://a.localhost:1", "--dry-run", "-o", "json")
    [created] = [item for item in json.loads(result.stdout)["items"] if item["kind"] == "Backend"]
    spec = created["diff"][0]["new"]["spec"]
    assert spec["protocol"] == "Http2" and ("tls" in spec) == (scheme == "h2")
