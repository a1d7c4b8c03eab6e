"""A real skein-waf with a client for its protocol, and a real nginx with ModSecurity to compare it with."""

import collections
import contextlib
import json
import os
import re
import shutil
import socket
import subprocess
from pathlib import Path

from . import client
from .api import apply, backend, route
from .cluster import BIN, Cluster
from .ports import free_port
from .wait import SLOW, until

SKEIN_WAF = os.path.join(BIN, "skein-waf")
HEADERS = {"Host": "app.test", "User-Agent": "Mozilla/5.0", "Accept": "*/*"}
Verdict = collections.namedtuple("Verdict", "status rules")  # the status is 200 for a request that passes


def _varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)


def field(number, value):
    if value is None:
        return b""
    if isinstance(value, int):
        return _varint(number << 3) + _varint(value)
    data = value.encode() if isinstance(value, str) else value
    return _varint(number << 3 | 2) + _varint(len(data)) + data


def message(target="/", body=None, kind=None, headers=None, method=None, truncated=None, level=None, threshold=None,
            exclusions=(), tenant="default", timeout_ms=None):
    """A packed WafRequest. `kind` is the Content-Type."""
    sent = {**HEADERS, **({"Content-Length": str(len(body))} if body is not None else {}),
            **({"Content-Type": kind} if kind else {}), **(headers or {})}
    return b"".join([
        field(1, method or ("GET" if body is None else "POST")), field(2, target), field(3, "1.1"),
        *(field(4, field(1, name) + field(2, value)) for name, value in sent.items()),
        field(5, body), field(6, truncated), field(7, "192.0.2.1"), field(11, level), field(12, threshold),
        *(field(13, b"".join(field(number, item) for number, key in enumerate(("rules", "tags", "variables"), 1)
                             for item in exclusion.get(key, ()))) for exclusion in exclusions),
        field(14, tenant), field(15, timeout_ms)])


def read_verdict(data):
    numbers = [sum((byte & 127) << 7 * place for place, byte in enumerate(one))
               for one in re.findall(rb"[\x80-\xff]*[\x00-\x7f]", data)]
    fields = list(zip(numbers[::2], numbers[1::2]))
    return Verdict({1: 200, 2: dict(fields).get(16)}[dict(fields)[8]], [value for tag, value in fields if tag == 24])


class SkeinWaf:
    def __init__(self, folder, *args, host="127.0.0.1"):
        self.port = free_port()
        self.address, self.log_file = f"{host}:{self.port}", Path(folder, f"waf-{self.port}.log")
        with open(self.log_file, "wb") as log:
            self.process = subprocess.Popen([SKEIN_WAF, "--listen", self.address, "--log-format=json", *map(str, args)],
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        until(lambda: self.process.poll() is not None or self.events("ready"), "skein-waf is ready", 30)
        assert self.process.poll() is None, self.log_file.read_text()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process.poll() is None:
            self.process.terminate()
            assert self.process.wait(30 * SLOW) == 0, self.log_file.read_text()[-3000:]
        assert not re.search("Sanitizer|runtime error", text := self.log_file.read_text()), text[-3000:]

    def events(self, name):
        lines = [json.loads(line) for line in self.log_file.read_text().split("\n")[:-1] if line.startswith("{")]
        return [line for line in lines if line["event"] == name]

    def post(self, data):
        return client.request(self.port, "POST", "/v1/check", data, timeout=30)

    def check(self, *args, **kwargs):
        response = self.post(message(*args, **kwargs))
        assert response.status == 200, response
        return read_verdict(response.body)

    def begin(self, data):
        """Sends a check and returns the socket without waiting."""
        sock = socket.create_connection(("127.0.0.1", self.port), timeout=30 * SLOW)
        sock.sendall(b"POST /v1/check HTTP/1.1\r\nHost: w\r\nContent-Length: %d\r\n\r\n%s" % (len(data), data))
        return sock


@contextlib.contextmanager
def protected_node(folder, origin, level=1, hosts=(HEADERS["Host"],)):
    """Yields a node with one worker and the skein-waf that checks the requests for its hosts."""
    cluster = Cluster(Path(folder, "cluster"), 1, workers=1)
    with SkeinWaf(folder) as waf:
        try:
            apply(cluster.start(), backend("origin", origin), backend("waf", waf.address),
                  *(route(f"r{number}", host, "origin", waf={"backend": "waf", "level": level})
                    for number, host in enumerate(hosts)))
            yield cluster[0], waf
        finally:
            cluster.stop()


_NGINX = """
load_module /usr/lib/nginx/modules/ndk_http_module.so;
load_module /usr/lib/nginx/modules/ngx_http_modsecurity_module.so;
daemon off;
master_process off;
pid nginx.pid;
error_log error.log {log_level};
events {{}}
http {{
    access_log off;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    client_body_buffer_size 1m;
    ignore_invalid_headers off;  # or nginx drops names such as X_Filename before the rules see them
    keepalive_requests 1000000;
    upstream origin {{ server {origin}; keepalive 8; }}
    server {{
        listen 127.0.0.1:{port};
        modsecurity on;
        modsecurity_rules_file {folder}/rules.conf;
        location / {{ proxy_pass http://origin; proxy_http_version 1.1; proxy_set_header Connection ""; }}
    }}
}}
"""


class ModSecurityNginx:
    """nginx with Debian's recommended configuration and Core Rule Set. Like skein-waf, it checks only requests."""

    def __init__(self, folder, origin, level=1, log_level="info"):
        self.port, folder = free_port(), Path(folder, f"nginx-{level}")
        (folder / "tmp").mkdir(parents=True)
        base = Path("/etc/nginx/modsecurity.conf").read_text().replace(" unicode.map", " /etc/nginx/unicode.map")
        (folder / "rules.conf").write_text(re.sub(r"(?m)^Sec(Audit|Status|TmpDir|DataDir).*", "", base) + f"""
SecRuleEngine On
SecResponseBodyAccess Off
Include /etc/modsecurity/crs/crs-setup.conf
SecAction "id:900000,phase:1,pass,nolog,setvar:tx.paranoia_level={level}"
Include /usr/share/modsecurity-crs/rules/REQUEST-*.conf
""")
        (folder / "nginx.conf").write_text(("user root;" if os.getuid() == 0 else "") + _NGINX.format(
            port=self.port, origin=origin, folder=folder, log_level=log_level))
        self.log = open(folder / "error.log", "a+", errors="replace")
        self.process = subprocess.Popen([shutil.which("nginx") or "/usr/sbin/nginx", "-p", folder, "-e", "error.log",
                                         "-c", "nginx.conf"], stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        until(lambda: self.process.poll() is not None or (folder / "nginx.pid").exists(), "nginx listens", 30)
        assert self.process.poll() is None, self.log.read()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait(30 * SLOW)
        self.log.close()

    def new_rules(self):
        """The IDs that were logged since the last call."""
        return {int(rule) for rule in re.findall(r'\[line "\d+"\] \[id "([1-9]\d*)"\]', self.log.read())}
