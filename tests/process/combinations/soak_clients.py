"""The clients of a soak: users and intruders at the far end of a link, who record each failure and continue."""

import contextlib
import functools
import gzip
import http.client
import socket
import zlib

from process.combinations.feature_traffic import ABORTED, HOSTS, Visit, WrongBody, check
from process.combinations.soak_journal import Request
from support import features, h2
from support.feature_site import TCP_CLIENTS, Client
from support.link import Link

PROTECTED = [name for name, required in HOSTS.items() if required]
RECONNECTS = 3  # a sign-in has two requests, and an owner may drain each new connection between them
SESSION_S = 120  # a client signs in again before a refresh, for which the mock provider would name the wrong user


class OpenPath(AssertionError):
    """A request without valid credentials got past the authentication."""


class FarClient(Client):
    address = Link.NEAR

    def __init__(self, node, protocol, host, clock):
        self.clock, self.connected, self.responses = clock, clock(), 0
        self.status, self.is_responding = None, False  # of the latest request
        super().__init__(node, protocol, host)

    def _dial(self, alpn):
        self.connected, self.responses = self.clock(), 0
        sock = super()._dial(alpn)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)  # the link may lose the reset of a killed node
        for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL):
            sock.setsockopt(socket.IPPROTO_TCP, option, 3)
        return sock

    @staticmethod
    def decompress(body):
        try:
            return gzip.decompress(body)
        except (OSError, EOFError, zlib.error) as error:
            raise WrongBody(f"invalid gzip: {error}") from error

    def send(self, *args, **options):
        self.status, self.is_responding = None, False
        return super().send(*args, **options)

    def receive(self, stream):
        if self.is_http1:
            self.peer.response_class = self._response
        self.status, headers, body = super().receive(stream)
        self.responses += 1
        return self.status, headers, body

    def _response(self, *args, **options):
        response = http.client.HTTPResponse(*args, **options)
        self.is_responding = bool(response.fp.peek(1))
        return response

    def was_closed_gracefully(self, error):
        """The node closed a keep-alive connection between responses, or its GOAWAY excludes all unfinished streams."""
        if self.is_http1:
            return self.responses > 0 and not self.is_responding
        if not isinstance(error, h2.Reset):
            with contextlib.suppress(*ABORTED):
                self.peer.end()  # a write may fail before the client has read GOAWAY
        last, code = self.peer.goaway or (0, None)
        return code == h2.NO_ERROR and all(stream.ended or number > last
                                           for number, stream in self.peer.streams.items())

    def perform(self, action, on_closed):
        """Requests that a closing connection did not accept are sent on a new one, as a browser does."""
        for _ in range(RECONNECTS):
            try:
                return action()
            except ABORTED as error:
                if isinstance(error, TimeoutError) or not self.was_closed_gracefully(error):
                    raise
                on_closed(error)
            self.close()
            self.status = None
            super().__init__(self.node, self.protocol, self.host)
        return action()


class SoakVisit(Visit):
    """On a protected host, requests without valid credentials share the connection with those that have them."""

    secret = None

    def choose_actions(self):
        actions = super().choose_actions()
        for intrusion in self.INTRUSIONS if self.secret else ():
            actions.insert(self.rng.randrange(len(actions)), intrusion)
        return actions

    def expect_refusal(self, identity):
        path = self.rng.choice([self.choose_file()[0], "/account/express", "/upload"])
        method, body = ("POST", b"body") if path == "/upload" else ("GET", None)
        headers = self.rng.choice([{}, {"x-user": self.user}, {"cache-control": "max-stale"}])
        stream = self.client.send(path, identity, method, body, headers)
        status, headers, body = self.client.receive(stream)
        if status < 300 or "x-role" in headers:  # the endpoint sets that header
            raise OpenPath(path, status, headers, body[:200])
        is_sign_in = status == 302 and "client_id=app" in headers["location"]
        check(status == 401 or is_sign_in, status, headers, path)

    def omit_credentials(self):
        self.expect_refusal({})

    def forge_credentials(self):
        wrong = self.secret[:-10] + ("B" if self.secret[-10] == "A" else "A") + self.secret[-9:]
        self.expect_refusal({name: value.replace(self.secret, wrong) for name, value in self.identity.items()})

    INTRUSIONS = (omit_credentials, forge_credentials)


class IntruderVisit(SoakVisit):
    def choose_actions(self):
        return self.rng.choices(self.INTRUSIONS, k=6)


def _classify(error, client):
    """Returns the check that failed, and the kinds of fault that may cause this failure."""
    if isinstance(error, (WrongBody, OpenPath)):
        return "wrong body" if isinstance(error, WrongBody) else "open path", ()
    if isinstance(error, TimeoutError):
        return "request", ()
    if isinstance(error, ABORTED):
        return "request", ("kill",)
    return "request", ("kill",) if client and client.status in (502, 503) else ()


def run_visits(site, rng, stop, kind=SoakVisit, hosts=tuple(HOSTS)):
    """The calling thread must be at the far end."""
    journal, user, sessions = site.journal, rng.choice(features.USERS), {}

    def record(error, failed, excuses):
        connected = client.connected if client else start
        journal.fail(failed, node.name, f"{step} of {name} over {protocol}, begun at {start:.2f} s on a connection "
                     f"from {connected:.2f} s: {error!r}",
                     Request(host, protocol.endswith("tls"), connected, start, excuses))

    def on_closed(error):
        moves = ("adoption",) if protocol == "http2-tls" else ()  # HTTP/1 gets Connection: close instead
        record(error, f"closed {protocol} connection", ("upgrade", "kill", *moves))

    while not stop.is_set():
        name, node, protocol = rng.choice(hosts), rng.choice(site.nodes), rng.choice(TCP_CLIENTS)
        host, client, step, start = f"{name}.site.test", None, "connect", journal.now()
        key = name, protocol.endswith("tls"), start // SESSION_S
        needs_provider = key not in sessions and "auth_oidc" in HOSTS[name]
        try:
            # A client waits before it connects, because a node closes a connection whose first request is late.
            with site.sign_in_lock if needs_provider else contextlib.nullcontext():
                start = journal.now()
                client = FarClient(node, protocol, host, journal.now)
                if key not in sessions:
                    step, sign_in = "sign in", functools.partial(site.identity, client, HOSTS[name], user)
                    sessions[key] = client.perform(sign_in, on_closed)
            visit = kind(rng, client, user, sessions[key][0], stop)
            visit.secret = sessions[key][1]
            for action in visit.choose_actions():
                step, start = action.__name__, journal.now()
                client.perform(functools.partial(action, visit), on_closed)
                journal.count(step, f"host {name}", f"node {node.name}", f"protocol {protocol}")
        except (AssertionError, *ABORTED) as error:
            record(error, *_classify(error, client))
        finally:
            if client:
                client.close()
