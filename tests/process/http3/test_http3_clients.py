"""HTTP/3 with unmodified clients: gtlsclient, aioquic and Chromium, also with 5 % loss in each direction."""

import asyncio
import base64
import contextlib
import hashlib
import random
import ssl
import subprocess

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509 import DNSName

from support import h3, quic, x509
from support.api import apply, backend, route
from support.browser import Browser
from support.proxy_driver import Script
from support.size import sized
from support.wait import SLOW, until

pytestmark = pytest.mark.xdist_group("http3-clients")

BODY = random.Random(3).randbytes(8_000_000)
EDGE = {"termination": "Edge", "certificate": "web"}
URL = "https://localhost"  # gtlsclient 0.12 sends no other server name


def respond(wire, uploads):
    """/N returns N bytes. A request with a body gets its digest."""
    while True:
        line, fields, _ = wire.head()
        size, body = line.split()[1][1:].partition("?")[0], wire.body(fields)
        uploads += [body] * bool(body)
        reply = digest(body).encode() if body else BODY[:int(size)] if size.isdigit() else b"page"
        wire.send(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n" % len(reply) + reply)


def digest(data):
    return hashlib.sha256(data).hexdigest()


@pytest.fixture(scope="module", name="nodes")
def fixture_nodes(module_site):
    cluster = module_site(workers=2)
    cluster.leaf, cluster.uploads = x509.issue("a.test", x509.issue("ca"), alt_names=[DNSName("localhost")]), []
    with contextlib.closing(Script(lambda wire, _: respond(wire, cluster.uploads))) as origin:
        apply(cluster, cluster.leaf.document(), backend("b", origin.address),
              route("a", "a.test", "b", tls=EDGE), route("local", "localhost", "b", tls=EDGE))
        h3.enable(cluster[0])
        yield cluster


@pytest.fixture(name="node", params=[0, 1], ids=["owner", "non-owner"])
def fixture_node(nodes, request):
    return nodes[request.param]


def download(node, folder, size, *options):
    quic.gtlsclient(node.https_port, f"{URL}/{size}", options=["-q", f"--download={folder}", *options])
    assert digest((folder / str(size)).read_bytes()) == digest(BODY[:size])


@pytest.mark.parametrize("loss", [0, 0.05])
def test_gtlsclient(nodes, node, tmp_path, loss):
    options, size = ["-t", loss, "-r", loss], sized(200_000, 1_000_000) if loss else sized(2_000_000, len(BODY))
    download(node, tmp_path, size, *options)
    (tmp_path / "upload").write_bytes(BODY[:size])
    nodes.uploads.clear()
    quic.gtlsclient(node.https_port, f"{URL}/", options=[*options, "-q", "-m", "POST", "-d", tmp_path / "upload"])
    assert list(map(digest, nodes.uploads)) == [digest(BODY[:size])]
    count = sized(130, 300)  # more than may be open at once
    assert quic.gtlsclient(node.https_port, f"{URL}/100", options=[*options, "-n", count])[0] == [200] * count


@pytest.mark.parametrize("cipher", ["AES-128-GCM", "AES-256-GCM", "CHACHA20-POLY1305"])
def test_gtlsclient_updates_its_keys(nodes, cipher):
    statuses, log = quic.gtlsclient(nodes[0].https_port, f"{URL}/50000", options=[
        f"--ciphers=NORMAL:-VERS-ALL:+VERS-TLS1.3:-CIPHER-ALL:+{cipher}:%DISABLE_TLS13_COMPAT_MODE",
        "--key-update=100ms", "--delay-stream=200ms"])
    assert statuses == [200] and f"cipher suite is {cipher}" in log


def test_hello_retry_request(nodes, node):
    """gtlsclient sends key shares only for its first groups."""
    h3.enable(nodes[0], {"profile": "Custom", "minVersion": "1.3", "groups": ["secp384r1"]})
    try:
        statuses, log = quic.gtlsclient(node.https_port, f"{URL}/1", options=[
            "--groups=-GROUP-ALL:+GROUP-X25519:+GROUP-SECP256R1:+GROUP-SECP384R1"])
    finally:
        h3.enable(nodes[0])
    offsets = {line.split("offset=")[1].split()[0] for line in log.splitlines()
               if " tx " in line and "Initial CRYPTO" in line}
    assert statuses == [200] and len(offsets) > 1, "there is a second ClientHello"


@pytest.mark.parametrize("options", [[], ["--nat-rebinding"]], ids=["migration", "rebinding"])
def test_gtlsclient_changes_its_address(nodes, node, options):
    def migrations():
        return sum(one.api.metric("skein_quic_migrations_total") for one in nodes)

    before = migrations()
    assert quic.gtlsclient(node.https_port, f"{URL}/50000", options=[
        f"--change-local-addr={int(100 * SLOW)}ms", f"--delay-stream={int(150 * SLOW)}ms", *options])[0] == [200]
    assert migrations() == before + 1


def test_gtlsclient_with_early_data_and_version_negotiation(nodes, tmp_path):
    options = [f"--session-file={tmp_path}/session", f"--tp-file={tmp_path}/parameters"]
    runs = [quic.gtlsclient(nodes[0].https_port, f"{URL}/1", options=chosen)
            for chosen in (options, options, ["-v", "0x1a2a3a4a", "--preferred-versions=0x1"])]
    assert [statuses for statuses, _ in runs] == [[200]] * 3
    assert " 0RTT STREAM" not in runs[1][1] or "Early data was rejected" in runs[1][1]


@pytest.mark.parametrize("loss", [0, 0.05])
def test_the_http3_client_of_aioquic(node, loss):
    quic.require()
    from aioquic.asyncio import QuicConnectionProtocol, connect
    from aioquic.h3.connection import H3Connection

    class Client(QuicConnectionProtocol):
        def __init__(self, *args, **kwargs):
            super().__init__(*args, **kwargs)
            self.http, self.bodies, self.ended = H3Connection(self._quic), {}, {}

        def quic_event_received(self, event):
            for part in self.http.handle_event(event):
                self.bodies[part.stream_id] += getattr(part, "data", b"")
                if part.stream_ended:
                    self.ended[part.stream_id].set_result(self.bodies[part.stream_id])

        def ask(self, path, body=b""):
            number = self._quic.get_next_available_stream_id()
            self.bodies[number], self.ended[number] = b"", asyncio.get_running_loop().create_future()
            self.http.send_headers(number, [(b":method", b"POST"), (b":scheme", b"https"), (b":authority", b"a.test"),
                                            (b":path", path)])
            self.http.send_data(number, body, True)
            self.transmit()
            return self.ended[number]

    async def run(port):
        config = quic.QuicConfiguration(alpn_protocols=["h3"], server_name="a.test", verify_mode=ssl.CERT_NONE)
        async with connect("127.0.0.1", port, configuration=config, create_protocol=Client) as client:
            return await asyncio.gather(client.ask(b"/", BODY[:200_000]), *(client.ask(b"/20000") for _ in range(20)))

    with quic.Forwarder(node.https_port, loss=loss, reorder=loss) as nat:
        bodies = asyncio.run(asyncio.wait_for(run(nat.port), 30 * SLOW))
    assert bodies == [digest(BODY[:200_000]).encode(), *[BODY[:20000]] * 20] and bool(nat.dropped) == bool(loss)


if "HTTP3" in subprocess.run(["curl", "--version"], capture_output=True, text=True, check=False).stdout:  # Debian 13

    @pytest.mark.parametrize("loss", [0, 0.05])
    def test_curl(node, tmp_path, loss):
        (tmp_path / "upload").write_bytes(BODY[:500_000])
        with quic.Forwarder(node.https_port, loss=loss) as nat:
            def curl(path, *options):
                return subprocess.run(["curl", "-sSk", "--http3-only", "--noproxy", "*", "-m", str(60 * SLOW), *options,
                                       "--resolve", f"a.test:{nat.port}:127.0.0.1", f"https://a.test:{nat.port}{path}"],
                                      stdout=subprocess.PIPE, check=True).stdout

            assert digest(curl("/1000000")) == digest(BODY[:1_000_000])
            assert curl("/", "--data-binary", f"@{tmp_path}/upload").decode() == digest(BODY[:500_000])
            assert curl("/page?[1-50]", "--parallel", "--no-progress-meter") == b"page" * 50


PAGE_SCRIPT = """(async () => {
  const hex = async data => [...new Uint8Array(await crypto.subtle.digest('SHA-256', data))]
      .map(byte => byte.toString(16).padStart(2, '0')).join('');
  const large = await (await fetch('/1000000')).arrayBuffer();
  const echoed = await (await fetch('/', {method: 'POST', body: large})).text();
  const small = await Promise.all(Array.from({length: 150}, async (_, i) => (await fetch(`/${i}`)).arrayBuffer()));
  return [await hex(large), echoed, small.every((body, i) => body.byteLength === i)];
})()"""


@contextlib.contextmanager
def chromium(nodes, folder, port, *flags):
    key = nodes.leaf.cert.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    with contextlib.closing(Browser(
            folder, "--host-resolver-rules=MAP a.test 127.0.0.1, MAP * ~NOTFOUND", "--enable-quic", *flags,
            f"--ignore-certificate-errors-spki-list={base64.b64encode(hashlib.sha256(key).digest()).decode()}"
    )) as browser:
        browser.open(f"https://a.test:{port}/")
        browser.wait_text("body", "page")
        yield browser


def protocols(browser):
    return [event["response"]["protocol"] for event in browser.seen("Network.responseReceived")
            if event["response"]["url"].startswith("https:")]


@pytest.mark.timing
@pytest.mark.parametrize("entry, loss", [(0, 0), (1, 0.05)], ids=["owner", "non-owner-with-loss"])
@pytest.mark.scale
def test_chromium(nodes, tmp_path, entry, loss):
    with quic.Forwarder(nodes[entry].https_port, loss=loss) as nat:
        with chromium(nodes, tmp_path, nat.port, f"--origin-to-force-quic-on=a.test:{nat.port}") as browser:
            assert browser.run(PAGE_SCRIPT) == [digest(BODY[:1_000_000])] * 2 + [True]
            assert set(protocols(browser)) == {"h3"}


@pytest.mark.timing
@pytest.mark.scale
def test_chromium_switches_by_alt_svc(nodes, tmp_path):
    """Chromium accepts a private CA over QUIC only for hosts that are forced on some port."""
    with chromium(nodes, tmp_path, nodes[0].https_port, "--origin-to-force-quic-on=a.test:1") as browser:
        assert protocols(browser)[0] == "h2"
        until(lambda: browser.run("fetch('/1').then(response => response.text())") and protocols(browser)[-1] == "h3",
              "Chromium uses HTTP/3", 30, pause=0.1)
