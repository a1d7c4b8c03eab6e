"""A scripted Docker engine on a Unix socket, and `skeinctl docker` between it and the nodes."""

import datetime
import hashlib
import itertools
import json
import os
import queue
import re
import shutil
import socketserver
import subprocess
import tempfile
import threading
from http.server import BaseHTTPRequestHandler
from typing import Any

from support.cluster import SKEINCTL
from support.wait import SLOW

_SECONDS = itertools.count(1_700_000_000)


class _Handler(BaseHTTPRequestHandler):
    server: Any

    def do_GET(self) -> None:
        engine = self.server.engine
        engine.paths.append(self.path)
        versioned = re.fullmatch(r"/v1\.(\d+)(/[^?]*).*", self.path)
        if engine.is_down:
            self.close_connection = True
        elif self.path.endswith(("/version", "/_ping")):
            self._send(200, {"ApiVersion": f"1.{engine.versions[-1]}", "MinAPIVersion": f"1.{engine.versions[0]}"})
        elif not versioned or int(versioned[1]) not in engine.versions:
            self._send(400, {"message": "the client's version is not supported"})
        elif versioned[2] == "/events":
            self._stream(engine)
        elif versioned[2] == "/info":
            self._send(200, {"LiveRestoreEnabled": engine.live_restore})
        elif engine.failure:
            self._send(*engine.failure)
        elif versioned[2] == "/containers/json":
            self._send(200, [{"Id": item["Id"], "Names": [item["Name"]], "Labels": item["Config"]["Labels"]}
                             for item in list(engine.containers.values())])
        elif versioned[2].split("/")[2] in engine.damaged:
            self._send(500, {"message": "the layer does not exist"})
        else:
            found = engine.containers.get(versioned[2].split("/")[2])
            self._send(200 if found else 404, found or {"message": "No such container"})

    def _send(self, status: int, value: object) -> None:
        self.send_response(status)
        self.send_header("Api-Version", f"1.{self.server.engine.versions[-1]}")
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())

    def _stream(self, engine: "Engine") -> None:
        events: queue.SimpleQueue[object] = queue.SimpleQueue()
        engine.streams.append(events)
        self.send_response(200)
        self.end_headers()
        while event := events.get():
            self.wfile.write(json.dumps(event).encode() + b"\n")

    def log_message(self, *_: object) -> None:
        pass


class _Server(socketserver.ThreadingUnixStreamServer):
    daemon_threads = True
    engine: "Engine"

    def handle_error(self, *_: object) -> None:
        """The agent may close a connection at any time."""


class Engine:
    def __init__(self, versions: range = range(24, 42), live_restore: bool = False) -> None:
        self.versions, self.live_restore = versions, live_restore
        self.is_down = False  # it answers no new request
        self.containers: dict[str, Any] = {}
        self.streams: list[queue.SimpleQueue[object]] = []
        self.paths: list[str] = []
        self.failure: tuple[int, object] | None = None  # the response to lists and inspections
        self.damaged: set[str] = set()  # the ids whose inspection fails
        self.folder = tempfile.mkdtemp(prefix="engine.")  # the path of a socket must be short
        self.socket = f"{self.folder}/sock"
        self._server = _Server(self.socket, _Handler)
        self._server.engine = self
        threading.Thread(target=self._server.serve_forever, args=(0.05,), daemon=True).start()

    def run(self, name: str, labels: dict[str, str], published: int | None = None, project: str = "shop",
            service: str | None = None, networks: dict[str, str] | None = None, health: str | None = None,
            announce: bool = True, is_port_fixed: bool = True) -> Any:
        """Adds a container that exposes port 80. Each one is newer than all before it."""
        created = datetime.datetime.fromtimestamp(next(_SECONDS), datetime.timezone.utc).isoformat()
        container = {
            "Id": hashlib.sha256(f"{name}{created}".encode()).hexdigest(), "Name": f"/{name}", "Created": created,
            "State": {"Status": "running", "Running": True,
                      "StartedAt": created, **({"Health": {"Status": health}} if health else {})},
            "Config": {"ExposedPorts": {"80/tcp": {}},
                       "Labels": {"com.docker.compose.project": project,
                                  "com.docker.compose.service": service or name.rstrip("-0123456789"), **labels}},
            "HostConfig": {"NetworkMode": "default",
                           "PortBindings": {"80/tcp": [{"HostPort": str(published) if is_port_fixed else ""}]}},
            "NetworkSettings": {
                "Ports": {"80/tcp": [{"HostIp": "0.0.0.0", "HostPort": str(published)}] if published else None},
                "Networks": {network: {"IPAddress": address} for network, address in (networks or {}).items()}},
        }
        self.containers[str(container["Id"])] = container
        if announce:
            self.event(container, "start")
        return container

    def event(self, container: Any, action: str, **attributes: str) -> None:
        for stream in self.streams:
            stream.put({"Type": "container", "Action": action,
                        "Actor": {"ID": container["Id"], "Attributes": container["Config"]["Labels"] | attributes}})

    def remove(self, container: Any) -> None:
        del self.containers[container["Id"]]
        self.event(container, "die")

    def end_streams(self) -> None:
        streams, self.streams = self.streams, []
        for stream in streams:
            stream.put(None)

    def stop(self) -> None:
        self._server.shutdown()
        self._server.server_close()
        self.end_streams()

    def close(self) -> None:
        self.stop()
        shutil.rmtree(self.folder)


class Agent:
    def __init__(self, engine_url: str, log: os.PathLike[str], *arguments: str, token: str = "",
                 prefix: tuple[str, ...] = ()) -> None:
        self.command = [*prefix, SKEINCTL, "docker", "--engine", engine_url, *arguments]
        self.log_path = log
        self.environment = {**os.environ, "SKEIN_TOKEN": token, "SKEIN_CONTEXT": ""}
        self.start()

    def start(self) -> None:
        with open(self.log_path, "a") as log:
            self.process = subprocess.Popen(self.command, env=self.environment, stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log)

    def log(self) -> str:
        with open(self.log_path) as log:
            return log.read()

    def stop(self) -> None:
        """A sanitizer's finding changes the exit status."""
        self.process.terminate()
        assert self.process.wait(30 * SLOW) == 0, self.log()[-4000:]


def traefik(router: str, rule: str, entrypoints: str = "web", **more: str) -> dict[str, str]:
    """The labels of one router."""
    fields = {"rule": rule, "entrypoints": entrypoints, **more}
    return {"traefik.enable": "true",
            **{f"traefik.http.routers.{router}.{key.replace('_', '.')}": value for key, value in fields.items()}}


def middleware(name: str, kind: str, **options: str) -> dict[str, str]:
    return {f"traefik.http.middlewares.{name}.{kind}.{key}": value for key, value in options.items()}
