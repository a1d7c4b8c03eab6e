"""A request body or a response that is not being read delays no other client of an HTTP/2 endpoint."""

import contextlib
import socket
import threading
from unittest import mock

import pytest

from support import h2
from support.h2_site import Endpoint, data, headers
from support.proxy_driver import dial
from support.wait import until

MIB = 1 << 20
PATIENT = {"timeouts": {"connect": "10m", "server": "10m", "client": "10m"}}
GRPC = "Content-Type: application/grpc\r\n"
CHUNKED = "Transfer-Encoding: chunked\r\n"


class GoEndpoint(Endpoint):
    """Like Go's net/http, it has windows of 1 MiB and reopens both only for what a handler has read.

    The handler of /stall reads nothing.
    """

    window = MIB

    def __init__(self):
        super().__init__(lambda request: None if self.stalls(request) else request.echo(), {h2.INITIAL_WINDOW: MIB})

    @staticmethod
    def stalls(request):
        return request.fields.get(":path") == "/stall"

    def on_frame(self, request, kind, payload):
        if kind == h2.DATA and payload and not self.stalls(request):
            request.wire.send(h2.window_update(0, len(payload)) + h2.window_update(request.stream, len(payload)))

    def wait_stalled(self, count, size):
        """Waits until `count` uploads have sent all of their `size` bytes, or all that the window allows."""

        def stalled():
            uploads = [request for request in self.requests if self.stalls(request)]
            return len(uploads) == count and all(
                len(one.body) == size
                or sum(len(other.body) for other in uploads if other.connection == one.connection) == MIB
                for one in uploads)

        until(stalled, "the uploads stall", 30)


@pytest.fixture
def own():
    """Closes its argument after the test."""
    with contextlib.ExitStack() as stack:
        yield lambda thing: stack.enter_context(contextlib.closing(thing))


class Client:
    """An HTTP/1.1 POST whose body is sent separately. A length of None makes it chunked."""

    def __init__(self, node, host, path, length, fields=""):
        self.wire, self.chunked, self.sender = dial(node.http_port), length is None, None
        framing = CHUNKED if self.chunked else f"Content-Length: {length}\r\n"
        self.wire.send(f"POST {path} HTTP/1.1\r\nHost: {host}\r\n{framing}{fields}\r\n")

    def send(self, body):
        self.wire.send(b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body) if self.chunked else body)

    def finish(self, body):
        self.send(body)
        return self.wire.response()[2]

    def flood(self, size):
        def run():
            with contextlib.suppress(OSError):
                self.send(bytes(size))

        self.sender = threading.Thread(target=run)
        self.sender.start()

    def close(self):
        with contextlib.suppress(OSError):
            self.wire.sock.shutdown(socket.SHUT_RDWR)
        if self.sender:
            self.sender.join()
        self.wire.reset()


@pytest.mark.parametrize("path", ["owner", "front"])
@pytest.mark.parametrize("count,size,announced,fields", [
    (1, 4 * MIB, True, ""), (1, 4 * MIB, False, ""), (1, 4 * MIB, False, GRPC), (5, 4 * MIB, False, ""),
    (20, 60000, True, ""), (4, 300000, False, GRPC),
], ids=["length", "chunked", "grpc", "several", "many-small", "several-grpc"])
def test_stalled_uploads_delay_neither_open_nor_new_requests(site, own, path, count, size, announced, fields):
    endpoint, node = own(GoEndpoint()), getattr(site, path)
    host = site.serve(endpoint.address, policy=PATIENT)
    shapes = [(6, ""), (None, ""), (None, GRPC)]
    opened = [own(Client(node, host, "/", *shape)) for shape in shapes]
    large = own(Client(node, host, "/", 2 * MIB))
    until(lambda: len(endpoint.requests) == 4, "the open requests arrive")
    for _ in range(count):
        own(Client(node, host, "/stall", size if announced else None, fields)).flood(size)
    endpoint.wait_stalled(count, size)
    for client in opened + [own(Client(node, host, "/", *shape)) for shape in shapes]:
        assert client.finish(b"little") == b"little"
    assert large.finish(bytes(2 * MIB)) == bytes(h2.FRAME_BYTES)


@pytest.mark.parametrize("path", ["owner", "front"])
@pytest.mark.parametrize("content_type", ["a/b", "application/grpc"])
def test_a_stalled_upload_delays_no_other_stream_of_its_client(site, own, path, content_type):
    endpoint = own(GoEndpoint())
    host = site.serve(endpoint.address, policy=PATIENT)
    peer = own(h2.dial(getattr(site, path).http_port))
    fields = [("content-type", content_type)]
    earlier = peer.open("/", "POST", host, end=False)
    peer.write(peer.open("/stall", "POST", host, fields, end=False), bytes(MIB + 20000), end=False)
    endpoint.wait_stalled(1, MIB)
    later = peer.open("/", "POST", host, fields, end=False)
    until(lambda: len(endpoint.requests) == 3, "the requests arrive")
    for stream in (earlier, later):
        peer.write(stream, b"little")
        assert peer.answer(stream)[2] == b"little"


def test_requests_that_wait_for_one_new_connection_are_separated(site, own):
    endpoint = own(GoEndpoint())
    host = site.serve(endpoint.address, policy=PATIENT)
    peer = own(h2.dial(site.owner.http_port))
    with mock.patch.object(peer, "send") as collect:
        upload = peer.open("/stall", "POST", host, end=False)
        others = [peer.open("/", "POST", host, fields, end=False) for fields in ([("content-length", "6")], [])]
    peer.send(b"".join(call.args[0] for call in collect.call_args_list))
    peer.write(upload, bytes(MIB + 20000), end=False)
    endpoint.wait_stalled(1, MIB)
    for stream in others:
        peer.write(stream, b"little")
        assert peer.answer(stream)[2] == b"little"


def test_an_upload_that_fills_the_socket_delays_no_other_request(site, own):
    deaf, release = threading.Event(), threading.Event()

    def stop_reading(request, *_):
        if request.fields.get(":path") == "/stall":
            deaf.set()
            release.wait()

    endpoint = own(Endpoint(settings={h2.INITIAL_WINDOW: 1 << 30}))
    endpoint.on_frame = stop_reading
    host = site.serve(endpoint.address, policy=PATIENT)
    try:
        earlier = own(Client(site.owner, host, "/", 6))
        until(lambda: endpoint.requests, "the request arrives")
        own(Client(site.owner, host, "/stall", 40 * MIB)).flood(40 * MIB)
        until(deaf.is_set, "the endpoint stops reading")
        assert earlier.finish(b"little") == b"little"
        assert own(Client(site.owner, host, "/", 6)).finish(b"little") == b"little"
    finally:
        release.set()


def test_unread_responses_delay_no_other_response(site, own):
    """99 streams of one connection use up their windows, and their client reads nothing."""

    def respond(request):
        if request.fields[":path"] != "/large":
            return request.echo()
        return headers(request.stream) + data(request.stream, bytes(h2.FRAME_BYTES), False) * 16

    endpoint = own(Endpoint(respond))
    host = site.serve(endpoint.address, policy=PATIENT)
    slow = own(h2.dial(site.owner.http_port, window=0))
    for _ in range(99):
        slow.open("/large", host=host)
    until(lambda: len(endpoint.requests) == 99, "the requests arrive", 30)
    assert own(Client(site.owner, host, "/", 6)).finish(b"little") == b"little"
    assert endpoint.accepted == 1


def test_stalled_streams_at_the_stream_limit_delay_no_other_request(site, own):
    endpoint = own(GoEndpoint())
    endpoint.settings[h2.STREAMS_MAX] = 2
    host = site.serve(endpoint.address, policy=PATIENT)
    for count in range(1, 6):
        own(Client(site.owner, host, "/stall", 1)).send(b"x")
        endpoint.wait_stalled(count, 1)
        assert own(Client(site.owner, host, "/", None)).finish(b"little") == b"little"


def test_cancelled_requests_do_not_use_up_the_handlers_of_a_connection(site, own):
    """Go runs at most 250 handlers per connection, including those whose streams were reset."""
    endpoint = own(GoEndpoint())
    host = site.serve(endpoint.address, policy=PATIENT)
    peer = own(h2.dial(site.owner.http_port))
    for count in range(50, 301, 50):
        streams = [peer.open("/stall", host=host) for _ in range(50)]
        until(lambda: len(endpoint.requests) == count, "the requests arrive")
        for stream in streams:
            peer.reset(stream)
    connections = [request.connection for request in endpoint.requests]
    assert max(map(connections.count, connections)) <= 200


def test_connections_are_still_shared_and_reused(site, own):
    endpoint = own(GoEndpoint())
    host = site.serve(endpoint.address, policy=PATIENT)
    for _ in range(3):
        assert own(Client(site.owner, host, "/", MIB)).finish(bytes(MIB))
    for _ in range(10):
        own(Client(site.owner, host, "/stall", 1000)).send(bytes(1000))
        own(dial(site.owner.http_port)).send(f"POST /stall HTTP/1.1\r\nHost: {host}\r\n{GRPC}{CHUNKED}\r\n"
                                             f"3e8\r\n{'x' * 1000}\r\n0\r\n\r\n")
    endpoint.wait_stalled(20, 1000)
    assert endpoint.accepted == 1
    channel = own(h2.dial(site.owner.http_port))
    for _ in range(30):
        channel.open("/", "POST", host, [("content-type", "application/grpc")], end=False)
    until(lambda: len(endpoint.requests) == 53, "the streaming calls arrive")
    assert endpoint.accepted == 2
