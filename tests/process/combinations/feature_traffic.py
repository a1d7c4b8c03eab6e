"""Random requests to a FeatureSite, and random changes of its routes, Settings and Shard."""

import collections
import contextlib
import hashlib
import http.client

from support import features, h2
from support.api import backend
from support.feature_site import ENDPOINTS, content

# A host keeps its authentication, so that its clients know what to send.
HOSTS = {f"h{number}": required for number, required in enumerate([*([name] for name in features.AUTH), [], [], []])}
BACKENDS = [*ENDPOINTS, "half-dead", *["limited"] * 4]
GAUGES = ("skein_endpoint_in_flight", "skein_backend_queue_length", "skein_request_buffer_bytes")
ABORTED = (OSError, EOFError, h2.Reset, http.client.HTTPException)


class WrongBody(AssertionError):
    """A complete, successful response has other content than the endpoint sent."""


def check(is_expected, status, *details):
    if not is_expected:
        raise (WrongBody if status < 300 else AssertionError)(status, *details)


class Visit:
    """One connection of one user. Each action checks its own result."""

    def __init__(self, rng, client, user, identity, stop):
        self.rng, self.client, self.user, self.identity, self.stop = rng, client, user, identity, stop

    def choose_actions(self):
        return [*self.rng.choices(self.ACTIONS, k=self.rng.randrange(6)), self.rng.choice(self.ENDINGS)]

    def choose_file(self, page="file", sizes=(2, 900, 900, 20000, 70000, 600000)):
        size, seed = self.rng.choice(sizes), str(self.rng.randrange(3))
        framing, lifetime = self.rng.choice(["sized", "chunked"]), self.rng.choice([0, 1, 60])
        return f"/{page}/{size}/{seed}/{framing}/{lifetime}", content(size, seed)

    def expect(self, stream, expected):
        status, headers, body = self.client.receive(stream)
        check(status == 200 and body == expected, status, headers, len(body), len(expected), body[:200])

    def pause(self):
        self.stop.wait(self.rng.choice([0, 0.01, 0.3]))

    def download(self):
        files = [self.choose_file() for _ in range(1 if self.client.is_http1 else self.rng.randint(1, 8))]
        headers = {"accept-encoding": self.rng.choice(["gzip", "identity"])}
        streams = [self.client.send(path, self.identity, headers=headers) for path, _ in files]
        for stream, (_, expected) in zip(streams, files):
            self.expect(stream, expected)

    def download_range(self):
        path, expected = self.choose_file()
        first = self.rng.choice([0, self.rng.randrange(len(expected))])
        status, headers, body = self.client.request(path, self.identity, headers={"range": f"bytes={first}-"})
        check(body == {200: expected, 206: expected[first:]}.get(status), status, headers, path, first)

    def download_late(self):
        path, expected = self.choose_file()
        stream = self.client.send(path, self.identity)
        self.pause()
        self.expect(stream, expected)

    def upload(self):
        body = self.choose_file()[1]
        self.expect(self.client.send("/upload", self.identity, "POST", body), hashlib.sha256(body).hexdigest().encode())

    def read_account(self):
        path = f"/account/{self.rng.choice(['express', 'private', 'unmarked'])}"
        headers = self.rng.choice([{}, {"cache-control": "max-stale"}])
        self.expect(self.client.send(path, self.identity, headers=headers), f"private to {self.user}".encode())

    def leave_download(self):
        self.client.send(self.choose_file(sizes=(900, 600000, 6000000))[0], self.identity)
        self.pause()

    def leave_upload(self):
        self.client.send("/upload", self.identity, "POST", self.choose_file()[1], complete=False)
        self.pause()

    def break_endpoint(self):
        path = self.choose_file(self.rng.choice(["reset", "truncated", "error"]))[0]
        with contextlib.suppress(*ABORTED):
            status, headers, _ = self.client.request(path, self.identity, headers={"accept-encoding": "gzip"})
            check(status in (500, 502), status, headers, path)

    ACTIONS = (download, download, download_range, download_late, upload, read_account)
    ENDINGS = (download, leave_download, leave_upload, break_endpoint)


def random_route(site, rng, name):
    excluded = ["fallback:used"] if rng.random() < 0.8 else []
    chosen = features.random_set(rng, HOSTS[name], excluded)
    return site.route(name, chosen, rng.choice([*BACKENDS, *site.more_backends]))


def shard(owners, mode="Forward"):
    return {"kind": "Shard", "metadata": {"name": "all"}, "spec": {"owners": owners, "mode": mode}}


def add_routes(site, rng):
    site.apply(shard(3), backend("half-dead", site.address("http1"), site.address("dead")),
               backend("limited", site.address("http1"), balance="First",
                       limits={"requestsPerEndpoint": 6, "queue": 500, "queueTimeout": "20s"}),
               *(random_route(site, rng, name) for name in HOSTS))


def run_changes(site, rng, stop, pause=0.05):
    done = collections.Counter()
    while not stop.wait(pause):
        is_route = rng.random() < 0.9
        site.apply(random_route(site, rng, rng.choice(list(HOSTS))) if is_route
                   else site.settings(features.random_set(rng)))
        done["change"] += 1
    return done


def run_moves(site, rng, stop, modes=("Forward",)):
    """A former owner serves for five more seconds, so a host only leaves a node if the Shard stays that long."""
    done = collections.Counter()
    while not stop.wait(rng.uniform(7, 9) if done["move"] % 2 else rng.uniform(0, 3)):
        site.apply(shard(rng.choice([2, 3, 3]) if done["move"] % 2 else 1, modes[done["move"] // 2 % len(modes)]))
        done["move"] += 1
    return done


def requests_in_flight(site):
    return {(node.name, name): value for node in site for name, value in node.api.metrics().items()
            if name.startswith(GAUGES)}
