"""QUIC for tests: a client connection (aioquic), a UDP forwarder that injects faults, and gtlsclient."""

import collections
import contextlib
import logging
import random
import re
import select
import socket
import ssl
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import types

from support.ports import free_port
from support.wait import SLOW

INSTALL = "the HTTP/3 tests need aioquic: install python3-aioquic, or on Debian 12 run tests/run.sh with micromamba"
sys.path += [str(path.parent) for path in (Path(__file__).resolve().parents[2] / "build/aioquic").glob("**/pylsqpack")]
for _name in ("CertificateIssuerPublicKeyTypes", "PrivateKeyTypes"):  # type aliases that Debian 12 lacks
    vars(types).setdefault(_name, object)
try:
    from aioquic import tls
    from aioquic.buffer import Buffer
    from aioquic.quic import connection, events
    from aioquic.quic.configuration import QuicConfiguration
    from aioquic.quic.stream import QuicStreamSender
except ModuleNotFoundError:
    connection = None
else:
    # The fixed buffers of aioquic are too small for large certificates, and for tickets that contain one.
    connection.CRYPTO_BUFFER_SIZE = 1 << 17
    tls.Buffer = lambda capacity=0, data=None: Buffer(capacity=1 << 17) if data is None else Buffer(data=data)
    # Debian 13's aioquic fails an assertion if its own reset of a stream crosses a STOP_SENDING.
    _reset = QuicStreamSender.reset
    QuicStreamSender.reset = lambda self, error_code: self._reset_error_code is None and _reset(self, error_code)
    logging.getLogger("quic").setLevel(logging.ERROR)

CONNECTION_REFUSED, FLOW_CONTROL_ERROR, STREAM_LIMIT_ERROR, STREAM_STATE_ERROR = 2, 3, 4, 5
FRAME_ENCODING_ERROR, TRANSPORT_PARAMETER_ERROR, PROTOCOL_VIOLATION, INVALID_TOKEN = 7, 8, 10, 11
CRYPTO_ERROR = 0x100  # plus the number of the TLS alert
STATELESS_RESET, IDLE = "stateless reset", "idle"


def require():
    if connection is None:
        pytest.skip(INSTALL)


class Closed(EOFError):
    """The connection has ended. `code` is that of CONNECTION_CLOSE, STATELESS_RESET or IDLE."""

    def __init__(self, code, reason=""):
        super().__init__(hex(code) if isinstance(code, int) else code, reason)
        self.code = code


class _Quic(connection.QuicConnection if connection else object):
    """Leaves the windows of request streams to the caller, and can send arbitrary frames."""

    raw_frames = ()
    edit_parameters = None

    def _write_stream_limits(self, builder, space, stream):
        received = stream.receiver.highest_offset
        if stream.stream_id % 4 == 0:
            stream.receiver.highest_offset = 0
        try:
            super()._write_stream_limits(builder=builder, space=space, stream=stream)
        finally:
            stream.receiver.highest_offset = received

    def _write_stream_frame(self, builder, **more):
        """aioquic loses a FIN without data if the packet has no room for it."""
        return super()._write_stream_frame(builder=builder, **more) if builder.remaining_flight_space > 32 else 0

    def _write_connection_limits(self, builder, space):
        super()._write_connection_limits(builder=builder, space=space)
        if self.raw_frames:
            frame = self.raw_frames[0]
            builder.start_frame(frame[0], capacity=len(frame)).push_bytes(frame[1:])
            self.raw_frames = self.raw_frames[1:]

    def _connect(self, now):
        """After a Retry, aioquic would count its first packets as in flight for ever."""
        self._loss._cc.bytes_in_flight = 0
        super()._connect(now=now)

    def _serialize_transport_parameters(self):
        encoded = super()._serialize_transport_parameters()
        return self.edit_parameters(encoded) if self.edit_parameters else encoded


def udp_socket(host="127.0.0.1", port=0):
    sock = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)
    sock.bind((host, port))
    return sock


def address_of(target):
    return ("127.0.0.1", target) if isinstance(target, int) else target


def _readable(socks, timeout):
    poll = select.poll()  # select() fails for descriptors above 1023
    for sock in socks:
        poll.register(sock, select.POLLIN)
    ready = {descriptor for descriptor, _ in poll.poll(max(timeout, 0) * 1000)}
    return [sock for sock in socks if sock.fileno() in ready]


class Connection:
    """A thread does what the kernel does for TCP: it acknowledges and retransmits. Stream events wait in `events`.

    target: a port or (host, port); assign `destination` to send to another node. identity: an x509.Identity.
    ticket: one of `tickets` of an earlier connection. Other options are those of QuicConfiguration.
    The server's certificate is not verified: compare `certificate`.
    """

    def __init__(self, target, name="a.test", source=None, identity=None, ticket=None, window=1 << 20,
                 timeout=10.0, edit_parameters=None, deaf=False, **options):
        require()
        self.destination, self.timeout = address_of(target), timeout * SLOW
        self.tickets, self.events, self.pongs = [], collections.deque(), set()
        self.handshake = None  # aioquic's HandshakeCompleted
        self.closed = None  # a Closed
        self.deaf = deaf  # received datagrams are counted and dropped
        self.mute = False  # nothing is sent, not even acknowledgements
        self.bytes_sent = self.bytes_received = 0
        self.senders = set()  # the source addresses of received datagrams
        config = QuicConfiguration(**{"alpn_protocols": ["h3"], "idle_timeout": 600, "max_data": 16 << 20,
                                      "server_name": name, "session_ticket": ticket, "verify_mode": ssl.CERT_NONE,
                                      **options})
        if identity:
            config.certificate, *config.certificate_chain = tls.load_pem_x509_certificates(
                (identity.chain or identity.pem).encode())
            config.private_key = identity.key
        self.quic = _Quic(configuration=config, session_ticket_handler=self.tickets.append)
        self.quic._local_max_stream_data_bidi_local = window
        self.quic.edit_parameters = edit_parameters
        self.changed = threading.Condition()
        self.sock = udp_socket(source or ("::1" if ":" in self.destination[0] else "127.0.0.1"))
        self._socks = [self.sock]
        self._wake, self._woken = socket.socketpair()
        self._wake.setblocking(False)
        self._stopped = self._batching = False
        with self.acting() as quic:
            quic.connect("server", time.monotonic())
        threading.Thread(target=self._run, daemon=True).start()

    @contextlib.contextmanager
    def acting(self):
        """Yields aioquic's connection, and sends what the caller has queued."""
        with self.changed:
            yield self.quic
            if not self._stopped and not self._batching:
                self._transmit()
                with contextlib.suppress(BlockingIOError):
                    self._wake.send(b"x")

    @contextlib.contextmanager
    def batch(self):
        """Sends what the block queues at its end, in few packets."""
        with self.acting():
            self._batching = True
            try:
                yield
            finally:
                self._batching = False

    def _transmit(self):
        for datagram, _ in self.quic.datagrams_to_send(time.monotonic()):
            if not self.mute and self.closed is None:
                self.bytes_sent += self.sock.sendto(datagram, self.destination)

    def _receive(self, sock):
        for _ in range(32):
            try:
                datagram, sender = sock.recvfrom(65536, socket.MSG_DONTWAIT)
            except BlockingIOError:
                return
            if sock is not self.sock:
                continue
            self.bytes_received += len(datagram)
            self.senders.add(sender[:2])
            if self.deaf or self.quic._close_event:
                continue
            if len(datagram) >= 21 and datagram[-16:] == self.quic._peer_cid.stateless_reset_token:
                self.closed = self.closed or Closed(STATELESS_RESET)
            else:
                self.quic.receive_datagram(datagram, "server", time.monotonic())

    def _step(self, ready):
        for sock in ready:
            if sock is self._woken:
                sock.recv(4096)
            else:
                self._receive(sock)
        if (timer := self.quic.get_timer()) is not None and timer <= time.monotonic():
            self.quic.handle_timer(time.monotonic())
        self._transmit()
        while event := self.quic.next_event():
            if isinstance(event, events.HandshakeCompleted):
                self.handshake = event
            elif isinstance(event, events.PingAcknowledged):
                self.pongs.add(event.uid)
            elif hasattr(event, "stream_id"):
                self.events.append(event)
        if (end := self.quic._close_event) and self.closed is None:
            self.closed = Closed(IDLE if end.reason_phrase == "Idle timeout" else end.error_code, end.reason_phrase)

    def _run(self):
        ready = []
        try:
            while True:
                with self.changed:
                    if self._stopped:
                        return
                    self._step(ready)
                    if self.closed:
                        return
                    self.changed.notify_all()
                    pause = min(self.quic.get_timer() - time.monotonic(), 1)
                ready = _readable([*self._socks, self._woken], max(pause, 0.001))
        finally:
            with self.changed:
                self._stopped, self.closed = True, self.closed or Closed(None, "closed by the test")
                for sock in (*self._socks, self._wake, self._woken):
                    sock.close()
                self.changed.notify_all()

    def wait(self, check, timeout=None):
        """Returns the first true value of check(). Raises Closed or TimeoutError."""
        with self.changed:
            self.changed.wait_for(lambda: check() or self.closed, timeout or self.timeout)
            if value := check():
                return value
            raise Closed(self.closed.code, self.closed.args[1]) if self.closed else TimeoutError("no response")

    def established(self):
        """Waits for HANDSHAKE_DONE, which follows the check of the client's certificate."""
        self.wait(lambda: self.quic._handshake_confirmed)
        return self

    def end(self, timeout=None):
        """Waits for the end of the connection, and returns its code."""
        return self.wait(lambda: self.closed, timeout).code

    def ping(self):
        uid = object()
        with self.acting() as quic:
            quic.send_ping(uid)
        self.wait(lambda: uid in self.pongs)

    def ticket(self):
        return self.wait(lambda: self.tickets)[-1]

    @property
    def certificate(self):
        return self.quic.tls._peer_certificate

    @property
    def retries(self):
        return self.quic._retry_count

    def move(self, source="127.0.0.1", new_id=True):
        """Continues from a new socket. With new_id=False this looks like a NAT rebinding."""
        if new_id:
            self.wait(lambda: self.quic._peer_cid_available)
        with self.acting() as quic:
            self.sock = udp_socket(source)
            self._socks = [*self._socks, self.sock]
            if new_id:
                quic.change_connection_id()

    def send_frame(self, frame):
        """Sends the bytes of a QUIC frame in a 1-RTT packet, once."""
        with self.acting() as quic:
            quic.raw_frames += (frame,)

    def send_tls(self, message):
        with self.acting() as quic:
            quic._crypto_streams[tls.Epoch.ONE_RTT].sender.write(message)

    def close(self, code=0x100):
        """With code=None the client disappears silently."""
        with self.changed:
            if self._stopped:
                return
            self.mute |= code is None
            with self.acting() as quic:
                quic.close(code or 0)
            self._stopped = True


class Forwarder(contextlib.AbstractContextManager):
    """Forwards datagrams between clients of `port` and `target`, like a NAT.

    `target`, `loss` and `reorder` (probabilities in each direction) can be assigned at any time. `drop(datagram,
    to_server)` may reject more. `log` has (to_server, datagram) of everything that arrived, if it is a list.
    """

    def __init__(self, target, loss=0.0, reorder=0.0, source="127.0.0.1", drop=None, log=None):
        self.target, self.source = target, source
        self.loss, self.reorder, self.drop, self.log = loss, reorder, drop, log
        self.port = free_port()
        self.forwarded = self.dropped = 0
        self._front = udp_socket(port=self.port)
        self._random = random.Random(1)
        self._generation = 0
        self._clients = {}  # by outgoing socket: (client, generation)
        self._outgoing = {}
        self._delayed = []
        self._stopped = False
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def rebind(self, source=None):
        """Every client gets a new port. Datagrams to the old ports are lost."""
        self.source = source or self.source
        self._generation += 1

    def _route(self, sock, sender):
        if sock is not self._front:
            client, generation = self._clients[sock]
            return (self._front, client) if generation == self._generation else None
        key = (sender, self._generation)
        if key not in self._outgoing:
            self._outgoing[key] = udp_socket(self.source)
            self._clients[self._outgoing[key]] = key
        return self._outgoing[key], address_of(self.target)

    def _run(self):
        while not self._stopped:
            due, self._delayed = self._delayed, []
            for sock in _readable([self._front, *self._clients], 0.005 if due else 0.05):
                datagram, sender = sock.recvfrom(65536)
                route, to_server = self._route(sock, sender), sock is self._front
                if self.log is not None:
                    self.log.append((to_server, datagram))
                if not route or self._random.random() < self.loss or (self.drop and self.drop(datagram, to_server)):
                    self.dropped += 1
                elif self._random.random() < self.reorder:
                    self._delayed.append((datagram, *route))
                else:
                    due.insert(0, (datagram, *route))
            for datagram, sock, address in due:
                sock.sendto(datagram, address)
                self.forwarded += 1

    def __exit__(self, *_):
        self._stopped = True
        self._thread.join()
        for sock in (self._front, *self._clients):
            sock.close()


def gtlsclient_command(target, *urls, options=()):
    """Version 0.12 ignores --sni and sends the server name "localhost", and no version verifies certificates."""
    host, port = address_of(target)
    return ["gtlsclient", "--exit-on-all-streams-close", "--no-quic-dump", "--no-http-dump",
            f"--timeout={int(20 * SLOW)}s", f"--handshake-timeout={int(20 * SLOW)}s", *map(str, options),
            host, str(port), *urls]


def gtlsclient(target, *urls, options=(), timeout=60):
    """Runs ngtcp2's client. Returns (the statuses, its log). --download=DIR saves bodies, and -q empties both."""
    result = subprocess.run(gtlsclient_command(target, *urls, options=options), stdout=subprocess.PIPE,
                            stderr=subprocess.STDOUT, text=True, errors="replace", timeout=timeout * SLOW, check=False)
    assert result.returncode == 0, result.stdout[-3000:]
    return [int(status) for status in re.findall(r"\[:status: (\d+)\]", result.stdout)], result.stdout
