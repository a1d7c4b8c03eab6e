"""A real gRPC server and client."""

import contextlib
import os
import queue
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
from grpc import StatusCode

from support.ports import free_port
from support.wait import SLOW

TIMEOUT = 20 * SLOW
OPTIONS = [("grpc.max_metadata_size", 1 << 16), ("grpc.enable_retries", 0), ("grpc.enable_http_proxy", 0)]
HTTP_NAMES = tuple((name, "1") for name in (
    "x-request-id retry-after set-cookie authorization location cookie cookie date via origin forwarded expect "
    "x-forwarded-for proxy-authenticate strict-transport-security if-match max-forwards").split())


class Server:
    """Its messages are raw bytes, so it needs no generated code."""

    def __init__(self, identity=None, address=None):
        self.address = address or f"127.0.0.1:{free_port()}"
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


def open_channel(site, host, path="owner"):
    node = getattr(site, path.removesuffix("-tls"))
    options = [*OPTIONS, ("grpc.default_authority", host)]
    if not path.endswith("-tls"):
        return grpc.insecure_channel(f"127.0.0.1:{node.http_port}", options)
    return grpc.secure_channel(f"127.0.0.1:{node.https_port}", grpc.ssl_channel_credentials(site.ca.pem.encode()),
                               [*options, ("grpc.ssl_target_name_override", host)])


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


def check_all_kinds_of_call(link):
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
