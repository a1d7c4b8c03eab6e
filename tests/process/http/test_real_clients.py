"""A sharded cluster of three nodes serves curl, git and Chromium through the owner and the non-owners."""

import http.server
import os
import subprocess
import threading

import pytest

from support import x509
from support.api import backend, documents, route
from support.browser import CHROMIUM
from support.cluster import Cluster
from support.non_owner import start_sharded
from support.wait import SLOW

HOST = "app.example.test"
PAGE = b"""<body><script>
const request = new XMLHttpRequest();
request.open('POST', '/echo', false);
request.send('x'.repeat(300000));
document.write(performance.getEntriesByType('navigation')[0].nextHopProtocol + ':' + request.responseText.length);
</script></body>"""
NODES = pytest.mark.parametrize("index", [
    pytest.param(0, id="owner", marks=pytest.mark.scale), pytest.param(1, id="non-owner-1"),
    pytest.param(2, id="non-owner-2", marks=pytest.mark.scale)])

pytestmark = pytest.mark.xdist_group("real-clients")


def run(*command, data=b"", **env):
    result = subprocess.run(command, input=data, capture_output=True, timeout=90 * SLOW,
                            env={**os.environ, "no_proxy": "*", **env})
    assert result.returncode == 0, result.stderr
    return result.stdout


class Application(http.server.BaseHTTPRequestHandler):
    """Serves git repositories by git http-backend, an echo and a page."""

    protocol_version = "HTTP/1.1"

    def read_body(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        more = self.headers.get("Transfer-Encoding") == "chunked"
        while more:
            more = int(self.rfile.readline(), 16)
            body += self.rfile.read(more + 2)[:-2]
        return body

    def respond(self):
        head, body = b"Content-Type: text/html", self.read_body()
        path, _, query = self.path.partition("?")
        if ".git/" in path:
            head, _, body = run(
                "git", "http-backend", data=body, GIT_PROJECT_ROOT=self.server.root, GIT_HTTP_EXPORT_ALL="1",
                REMOTE_USER="test", REQUEST_METHOD=self.command, PATH_INFO=path, QUERY_STRING=query,
                CONTENT_TYPE=self.headers.get("Content-Type", ""), GIT_PROTOCOL=self.headers.get("Git-Protocol", ""),
            ).partition(b"\r\n\r\n")
        elif path != "/echo":
            body = PAGE
        self.wfile.write(b"HTTP/1.1 200 OK\r\n%s\r\nContent-Length: %d\r\n\r\n%s" % (head, len(body), body))

    do_GET = do_POST = respond


@pytest.fixture(scope="module")
def tier(tmp_path_factory):
    folder = tmp_path_factory.mktemp("real")
    root = x509.issue("root")
    (folder / "ca.pem").write_text(root.pem)
    cluster = Cluster(folder)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Application) as server:
        server.root = str(folder)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            start_sharded(cluster)[1].api.apply(documents(
                x509.issue(HOST, root).document(), backend("app", f"127.0.0.1:{server.server_port}"),
                route("app", HOST, "app", tls={"termination": "Edge", "insecure": "Allow"})))
            yield cluster
        finally:
            server.shutdown()
            cluster.stop()


@pytest.fixture
def ports(tier, index):
    """The ports of one node by scheme. Checks afterwards that only a non-owner forwarded."""
    node = tier[index]
    before = node.api.metric("skein_forward_sent_total")
    yield {"http": node.http_port, "https": node.https_port}
    assert (node.api.metric("skein_forward_sent_total") > before) == (index > 0)


@NODES
def test_curl(tier, ports):
    data = os.urandom(2_000_000)
    for scheme, port in ports.items():
        for version in ("--http1.0", "--http1.1", "--http2", "--http2-prior-knowledge"):
            echoed = run("curl", "-fsS", version, "--cacert", f"{tier.folder}/ca.pem", "--data-binary", "@-",
                         "--resolve", f"{HOST}:{port}:127.0.0.1", f"{scheme}://{HOST}:{port}/echo", data=data)
            assert echoed == data, (scheme, version)


@NODES
@pytest.mark.scale
def test_git_pushes_and_clones(tier, ports, tmp_path):
    def git(*args):
        run("git", "-C", tmp_path, "-c", "user.name=test", "-c", "user.email=test@example.test",
            *(word for port in ports.values() for word in ("-c", f"http.curloptResolve={HOST}:{port}:127.0.0.1")),
            *args, GIT_SSL_CAINFO=f"{tier.folder}/ca.pem", GIT_CONFIG_GLOBAL=os.devnull)

    data = os.urandom(2_000_000)  # above http.postBuffer, so the push is chunked
    (tmp_path / "data").write_bytes(data)
    git("init", "-b", "main")
    git("add", "data")
    git("commit", "-m", "Add data")
    for scheme, port in ports.items():
        url = f"{scheme}://{HOST}:{port}/{port}.git"
        git("init", "--bare", "-b", "main", f"{tier.folder}/{port}.git")
        git("push", url, "main")
        git("clone", url, scheme)
        assert (tmp_path / scheme / "data").read_bytes() == data


@pytest.mark.timing
@pytest.mark.parametrize("index,scheme,protocol", [(0, "https", "h2"), (1, "https", "h2"), (2, "http", "http/1.1")])
@pytest.mark.scale
def test_chromium(ports, scheme, protocol, tmp_path):
    page = run(*CHROMIUM, "--headless", *(["--no-sandbox"] if os.geteuid() == 0 else []), "--disable-gpu",
               "--no-first-run", "--disable-dev-shm-usage", "--disable-background-networking",
               "--ignore-certificate-errors", f"--user-data-dir={tmp_path}", "--dump-dom",
               f"--host-resolver-rules=MAP {HOST} 127.0.0.1, MAP * ~NOTFOUND", f"{scheme}://{HOST}:{ports[scheme]}/")
    assert f"{protocol}:300000" in page.decode()
