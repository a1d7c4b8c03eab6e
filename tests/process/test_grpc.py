"""A real gRPC client and server on either side of Skein."""

import collections
import contextlib
import os
import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from grpc import StatusCode

from support import h2, h3
from support.h2_site import Endpoint, HttpSite, data, headers, reset
from support.ports import free_port
from support.wait import SLOW, until

TIMEOUT = 20 * SLOW
OPTIONS = [("grpc.max_metadata_size", 1 << 16), ("grpc.enable_retries", 0), ("grpc.enable_http_proxy", 0)]
GRPC_TYPE = ("content-type", "application/grpc")
HTTP_NAMES = tuple((name, "1") for name in (
    "x-request-id retry-after set-cookie authorization location cookie cookie date via origin forwarded expect "
    "x-forwarded-for proxy-authenticate strict-transport-security if-match max-forwards").split())


class Server:
    """Its messages are raw bytes, so it needs no generated code."""

    def __init__(self, identity=None):
        self.address = f"127.0.0.1:{free_port()}"
        self.deadlines, self.ended = queue.Queue(), queue.Queue()
        self.health = {}
        unary = grpc.unary_unary_rpc_method_handler
        methods = {
            "Echo": unary(self.echo),
            "Who": unary(lambda *_: self.address.encode()),
            "Fail": unary(lambda text, context: context.abort(StatusCode.NOT_FOUND, text.decode())),
            "Trail": unary(self.trail),
            "Hang": unary(self.hang),
            "Split": grpc.unary_stream_rpc_method_handler(lambda text, _: iter(text.split())),
            "Join": grpc.stream_unary_rpc_method_handler(lambda parts, _: b"".join(parts)),
            "Chat": grpc.stream_stream_rpc_method_handler(self.chat),
        }
        self.server = grpc.server(ThreadPoolExecutor(16), options=OPTIONS, handlers=[
            grpc.method_handlers_generic_handler("t", methods),
            grpc.method_handlers_generic_handler("grpc.health.v1.Health", {"Check": unary(self.check)})])
        if identity:
            pair = (identity.key_pem.encode(), identity.chain.encode())
            self.server.add_secure_port(self.address, grpc.ssl_server_credentials([pair]))
        else:
            self.server.add_insecure_port(self.address)
        self.server.start()

    def echo(self, message, context):
        metadata = [item for item in context.invocation_metadata() if item[0].startswith("m-")]
        context.send_initial_metadata(metadata)
        context.set_trailing_metadata(metadata)
        return message

    def trail(self, message, context):
        context.set_trailing_metadata(HTTP_NAMES)
        if not message:
            context.abort(StatusCode.UNAVAILABLE, "a trailers-only response")
        return message

    def hang(self, _, context):
        ended = threading.Event()
        if context.add_callback(ended.set):
            self.deadlines.put(context.time_remaining())
            ended.wait()
        self.ended.put("Hang")
        return b""

    def chat(self, messages, context):
        context.add_callback(lambda: self.ended.put("Chat"))
        yield from messages

    def check(self, request, context):
        if request not in self.health:
            context.abort(StatusCode.NOT_FOUND, "unknown service")
        return self.health[request]

    def close(self, grace=None):
        assert self.server.stop(grace).wait(TIMEOUT)


@pytest.fixture(scope="module")
def site(module_site):
    opened = module_site(HttpSite)
    h3.enable(opened.owner)
    yield opened
    assert opened.front.api.metric("skein_forward_on_demand_total") == 0


@pytest.fixture
def own():
    """Closes its argument after the test."""
    with contextlib.ExitStack() as stack:
        yield lambda thing: stack.enter_context(contextlib.closing(thing))


def open_channel(site, host, path="owner"):
    node = getattr(site, path.removesuffix("-tls"))
    options = [*OPTIONS, ("grpc.default_authority", host)]
    if not path.endswith("-tls"):
        return grpc.insecure_channel(f"127.0.0.1:{node.http_port}", options)
    return grpc.secure_channel(f"127.0.0.1:{node.https_port}", grpc.ssl_channel_credentials(site.ca.pem.encode()),
                               [*options, ("grpc.ssl_target_name_override", host)])


def outcome(channel, method, message=b"", timeout=TIMEOUT):
    call = channel.unary_unary(f"/t/{method}").future(message, timeout=timeout)
    return call.code(), call.details()


@contextlib.contextmanager
def chat(channel):
    """Yields a bidirectional call that has made several round trips, and its outgoing queue."""
    outgoing = queue.Queue()
    call = channel.stream_stream("/t/Chat")(iter(outgoing.get, None), timeout=2 * TIMEOUT)
    try:
        for message in (b"one", b"", os.urandom(300000), b"four"):
            outgoing.put(message)
            assert next(call) == message
        yield call, outgoing
    finally:
        outgoing.put(None)


@pytest.fixture(params=["owner", "owner-tls", "front", "front-tls"])
def link(request, site, own):
    """A channel and its server. With TLS, the endpoint uses TLS too."""
    tls = request.param.endswith("-tls")
    server = own(Server(site.leaf if tls else None))
    host = site.serve(server.address, policy={"timeouts": {"clientFin": "1h"}}, **({"tls": site.tls} if tls else {}))
    return own(open_channel(site, host, request.param)), server


def test_the_four_kinds_of_call(link):
    channel, _ = link
    metadata = (("m-bin", bytes(range(256)) * 40), ("m-text", "a"), ("m-text", "b"))
    for message in (b"", os.urandom(3 << 20)):
        response, call = channel.unary_unary("/t/Echo").with_call(message, metadata=metadata, timeout=TIMEOUT)
        assert response == message
        assert tuple(item for item in call.initial_metadata() if item[0].startswith("m-")) == metadata
        assert call.trailing_metadata() == metadata
    parts = [b"%d" % i * 500 for i in range(100)]
    assert list(channel.unary_stream("/t/Split")(b" ".join(parts), timeout=TIMEOUT)) == parts
    assert channel.stream_unary("/t/Join")(iter(parts), timeout=TIMEOUT) == b"".join(parts)
    assert channel.stream_unary("/t/Join")(iter([]), timeout=TIMEOUT) == b""
    with chat(channel) as (call, outgoing):
        outgoing.put(None)
        assert list(call) == [] and call.code() == StatusCode.OK


@pytest.mark.parametrize("message", [b"x", b""], ids=["trailers", "trailers-only"])
def test_trailing_metadata_may_have_the_names_of_http_headers(link, message):
    call = link[0].unary_unary("/t/Trail").future(message, timeout=TIMEOUT)
    assert call.code() == (StatusCode.OK if message else StatusCode.UNAVAILABLE)
    assert tuple(call.trailing_metadata()) == HTTP_NAMES


def test_errors_deadlines_and_cancellation(link):
    channel, server = link
    assert outcome(channel, "Fail", "100% \u00e9\nwrong: ".encode()) == (StatusCode.NOT_FOUND, "100% \u00e9\nwrong:")
    assert outcome(channel, "Missing")[0] == StatusCode.UNIMPLEMENTED
    call = channel.unary_unary("/t/Hang").future(b"", timeout=1000)
    assert 900 < server.deadlines.get(timeout=TIMEOUT) < 1100
    call.cancel()
    assert server.ended.get(timeout=TIMEOUT) == "Hang"
    with chat(channel) as (call, _):
        call.cancel()
        assert server.ended.get(timeout=TIMEOUT) == "Chat"
    assert outcome(channel, "Hang", timeout=0.1)[0] == StatusCode.DEADLINE_EXCEEDED
    with chat(channel) as (call, _):
        server.close()
        with pytest.raises(grpc.RpcError):
            next(call)
        assert call.code() == StatusCode.UNAVAILABLE


@pytest.mark.parametrize("path", ["owner", "front"])
def test_trailers_only_responses_stay_one_frame(site, proto, own, path):
    endpoint = own(Endpoint(lambda request: headers(request.stream, GRPC_TYPE, ("grpc-status", "5"), end=True)))
    for host, status in ((site.serve(endpoint.address), "5"), (site.serve(), "14")):
        peer = own(proto.connect(getattr(site, path), host))
        stream = peer.open("/t/Echo", "POST", host, [GRPC_TYPE])
        peer.until(lambda: stream.pairs)
        assert stream.ended and stream.status == 200 and stream.fields["grpc-status"] == status
        assert stream.fields["content-type"] == "application/grpc"


@pytest.mark.parametrize("path", ["owner", "front"])
def test_calls_of_a_frame_level_client(site, proto, own, path):
    """grpcio has no HTTP/3, so this test frames the messages itself."""
    server = own(Server())
    host = site.serve(server.address)
    peer, fields = own(proto.connect(getattr(site, path), host)), [GRPC_TYPE, ("te", "trailers")]
    stream, sent = peer.open("/t/Chat", "POST", host, fields, end=False), b""
    for text in (b"one", os.urandom(100_000), b""):
        message = len(text).to_bytes(5, "big") + text
        peer.write(stream, message, end=False)
        sent += message
        peer.until(lambda: stream.body == sent)
    peer.write(stream, b"")
    assert peer.answer(stream)[0] == 200 and dict(stream.trailers)["grpc-status"] == "0"
    assert peer.ask("/t/Fail", "POST", bytes(5), host=host, fields=fields)[1]["grpc-status"] == "5"
    assert server.ended.get(timeout=TIMEOUT) == "Chat"
    stream = peer.open("/t/Hang", "POST", host, fields, end=False)
    peer.write(stream, bytes(5))
    server.deadlines.get(timeout=TIMEOUT)
    peer.reset(stream)
    assert server.ended.get(timeout=TIMEOUT) == "Hang"


@pytest.mark.parametrize("method", ["GET", "HEAD"])
def test_only_a_post_gets_its_error_as_status_200(site, proto, own, method):
    """A cache or an authentication subrequest would take the 200 for a success."""
    for host, status in ((site.serve(policy={"denyFrom": ["127.0.0.0/8"]}), 403), (site.serve(), 503)):
        assert own(proto.connect(site.owner, host)).ask("/", method, host=host, fields=[GRPC_TYPE])[0] == status


@pytest.mark.parametrize("path", ["owner", "front"])
def test_local_errors_have_a_grpc_status(site, own, path):
    server = own(Server())
    calm = own(Endpoint(lambda request: reset(request.stream, h2.ENHANCE_YOUR_CALM)))
    stalled = own(Endpoint(lambda request: headers(request.stream, GRPC_TYPE) + data(request.stream, bytes(5), False)))
    short = {"timeouts": {"server": "100ms"}}
    for host, code, text in (
            ("unknown.test", "UNIMPLEMENTED", "route"),
            (site.serve(f"127.0.0.1:{free_port()}"), "UNAVAILABLE", "connection"),
            (site.serve(server.address, policy={"denyFrom": ["127.0.0.0/8"]}), "PERMISSION_DENIED", "address"),
            (site.serve(server.address, policy={"limits": {"bodyBytes": 1024}}), "RESOURCE_EXHAUSTED", "body"),
            (site.serve(server.address, policy=short), "DEADLINE_EXCEEDED", "endpoint"),
            (site.serve(stalled.address, policy=short), "DEADLINE_EXCEEDED", "endpoint"),
            (site.serve(calm.address), "RESOURCE_EXHAUSTED", "endpoint")):
        status, details = outcome(own(open_channel(site, host, path)), "Hang", bytes(2000))
        assert status.name == code and text in details


def test_the_status_is_logged_and_counted(site, own):
    server = own(Server())
    host = site.serve(server.address)
    channel = own(open_channel(site, host))
    before = site.owner.api.metric("skein_grpc_calls_total")
    outcome(channel, "Echo")
    outcome(channel, "Fail")
    call = channel.unary_unary("/t/Hang").future(b"")
    server.deadlines.get(timeout=TIMEOUT)
    call.cancel()
    server.ended.get(timeout=TIMEOUT)
    server.close()
    outcome(channel, "Echo")
    codes = ["OK", "NOT_FOUND", "CANCELLED", "UNAVAILABLE"]
    assert [record["grpcStatus"] for record in site.logged(host, 4)] == codes
    assert [site.metric("grpc_calls_total", host, f',code="{code}"') for code in codes] == [1] * 4
    assert site.owner.api.metric("skein_grpc_calls_total") == before + 4


@pytest.mark.parametrize("tls,service,message", [(False, "", b"\n\0"), (True, "s" * 200, b"\n\xc8\1" + b"s" * 200)],
                         ids=["server", "service-tls"])
def test_health_checks(site, own, tls, service, message):
    server = own(Server(site.leaf if tls else None))
    check = {"type": "Grpc", "interval": "100ms", "rise": 1, "fall": 1, **({"service": service} if service else {})}
    host = site.serve(server.address, healthCheck=check, **({"tls": site.tls} if tls else {}))
    site.wait_available(host, 0)
    for response, available in ((b"\x08\1", 1), (b"\x08\2", 0), (b"\x08\1\x10\7", 1), (b"", 0)):
        server.health[message] = response
        site.wait_available(host, available)
    until(lambda: all(f"status {name}" in site.owner.log() for name in ("NOT_FOUND", "NOT_SERVING")), "the causes")


@pytest.mark.parametrize("path", ["owner", "front"])
def test_scaling_from_four_to_two_to_four_fails_no_call(site, own, path):
    servers = [own(Server()) for _ in range(4)]
    host = site.serve(*(server.address for server in servers))
    channel = own(open_channel(site, host, path))
    served, stop = [], threading.Event()

    def load():
        while not stop.is_set():
            served.append(channel.unary_unary("/t/Who")(bytes(20000), timeout=TIMEOUT).decode())

    def scale_to(active):
        site.set_backend(host, *(server.address for server in active))
        served.clear()
        until(lambda: any(job.done() for job in jobs)
              or all(collections.Counter(served[:])[server.address] > 20 for server in active), "all serve", 30)

    with contextlib.ExitStack() as stack:
        chats = [stack.enter_context(chat(channel)) for _ in servers]
        pool = stack.enter_context(ThreadPoolExecutor(8))
        stack.callback(stop.set)
        jobs = [pool.submit(load) for _ in range(8)]
        scale_to(servers)
        scale_to(servers[:2])
        for call, outgoing in chats:
            outgoing.put(b"still open")
            outgoing.put(None)
            assert list(call) == [b"still open"]
        for server in servers[2:]:
            server.close(TIMEOUT)
        scale_to([*servers[:2], own(Server()), own(Server())])
    assert [job.exception() for job in jobs] == [None] * 8


def test_a_draining_node_serves_open_calls_and_then_stops_cleanly(make_site, own):
    site = make_site(HttpSite)
    with chat(own(open_channel(site, site.serve(own(Server()).address)))) as opened:
        call, outgoing = opened
        site.owner.terminate()
        until(lambda: not site.owner.api.is_ready(), "the node drains")
        outgoing.put(b"late")
        assert next(call) == b"late"
        site.owner.cut_short()
        site.owner.check_end()
        assert call.code() == StatusCode.UNAVAILABLE
