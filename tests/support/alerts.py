"""Receivers of incidents (a scripted webhook and Debian's Alertmanager), and a fault that opens one."""

import collections
import json
import os
import shutil
import subprocess
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from support import client
from support.api import apply, backend, route
from support.ports import free_port
from support.problems import subject_of
from support.wait import until

Request = collections.namedtuple("Request", "method path headers body peer_port time")
NOBODY = 65534


class _Handler(BaseHTTPRequestHandler):
    def _serve(self):
        receiver = self.server.receiver
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        request = Request(self.command, self.path, self.headers, body, self.client_address[1], time.monotonic())
        receiver.attempts.append(request)
        status, headers = receiver.scripts.get(self.path, lambda _: (200, {}))(request)
        if status == 200:
            receiver.accepted.append(request)
        self.send_response(status)
        for name, value in {"Content-Length": str(len(receiver.body)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(receiver.body)

    do_GET = do_POST = _serve

    def log_message(self, *_):
        pass


class Receiver(ThreadingHTTPServer):
    """Accepts every request, unless `scripts[path]` turns it into another status and headers."""

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", free_port()), _Handler)
        self.receiver = self
        self.body = b""  # of every response
        self.attempts, self.accepted, self.scripts = [], [], {}
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=(0.2,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, request, client_address):
        """Senders are killed, and refuse the certificate."""

    def webhook(self, name, **fields):
        return {"name": name, "url": f"{self.url}/{name}", **fields}

    def got(self, name):
        return [request for request in self.accepted if request.path == f"/{name}"]

    def tried(self, name):
        return [request for request in self.attempts if request.path == f"/{name}"]

    def told(self, name, subject):
        """The id and state of each record about the subject that a Json webhook has accepted."""
        return [(incident["id"], incident["state"]) for request in self.got(name)
                for incident in json.loads(request.body)["incidents"] if subject_of(incident) == subject]


class Alertmanager:
    """Runs without clustering and without privileges, and notifies the receiver's path /notified."""

    def __init__(self, receiver):
        self.receiver = receiver
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.process = None
        self.folder = tempfile.mkdtemp(prefix="skein-alertmanager-")
        self.user = {"user": NOBODY, "group": NOBODY, "extra_groups": []} if os.geteuid() == 0 else {}
        if self.user:
            os.chown(self.folder, NOBODY, NOBODY)
        config = {"route": {"receiver": "test", "group_by": ["..."], "group_wait": "200ms", "group_interval": "500ms"},
                  "receivers": [{"name": "test", "webhook_configs": [{"url": f"{receiver.url}/notified"}]}]}
        with open(f"{self.folder}/config.yml", "w", encoding="ascii") as file:
            json.dump(config, file)
            os.fchmod(file.fileno(), 0o644)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
        shutil.rmtree(self.folder)

    def start(self):
        self.process = subprocess.Popen(
            ["prometheus-alertmanager", f"--config.file={self.folder}/config.yml", f"--storage.path={self.folder}",
             f"--web.listen-address=127.0.0.1:{self.port}", "--cluster.listen-address=", "--log.level=error"],
            stdin=subprocess.DEVNULL, **self.user)
        until(lambda: client.request(self.port, "GET", "/-/ready").status == 200, "Alertmanager is ready", 30)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def firing(self, name):
        alerts = client.request(self.port, "GET", "/api/v2/alerts").json()
        return [alert for alert in alerts if alert["labels"]["name"] == name]

    def notified(self, name):
        """The status of the subject's alerts, in the order of their notifications."""
        return [alert["status"] for request in self.receiver.got("notified")
                for alert in json.loads(request.body)["alerts"] if alert["labels"]["name"] == name]


def set_alerts(node, *webhooks, ack="all", expect=(200, 201), **fields):
    alerts = {"openAfter": "1s", "closeAfter": "3s", "webhooks": list(webhooks), **fields}
    return node.api.put("settings", "default", {"alerts": alerts}, ack=ack, expect=expect)


def incidents(node, subject):
    return [incident for incident in node.api.list("incidents") if subject_of(incident) == subject]


def await_incident(node, subject, state="Open", deliveries=None, timeout=60):
    """Returns the subject's only incident, once it has this state and these states of deliveries by webhook."""
    def find():
        found = incidents(node, subject)
        assert [incident["state"] for incident in found] == [state], found
        assert deliveries in (None, {item["webhook"]: item["state"] for item in found[0]["deliveries"]}), found
        return found[0]

    return until(find, f"{node.name} has one incident of {subject}, which is {state}", timeout)


def by_rank(cluster):
    """The running nodes in the order in which they open and send incidents."""
    ids = {member["name"]: member["id"] for member in cluster.running()[0].api.cluster()["members"]}
    return sorted(cluster.running(), key=lambda node: ids[node.name])


class Fault:
    """A route whose only endpoint fails its health check between begin() and end()."""

    def __init__(self, node, namespace="default"):
        self.server = Receiver()
        address = f"127.0.0.1:{self.server.server_port}"
        self.subject = f"{namespace}/{address}"
        check = {"type": "Http", "path": "/health", "interval": "500ms", "timeout": "30s", "rise": 1, "fall": 1}
        name = f"app-{self.server.server_port}"
        apply(node, backend(name, address, namespace=namespace, healthCheck=check),
              route(name, f"{name}.test", name, namespace=namespace))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.server.__exit__()

    def begin(self):
        self.server.scripts["/health"] = lambda _: (500, {})

    def end(self):
        self.server.scripts.clear()
