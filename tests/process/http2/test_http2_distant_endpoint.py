"""The window of a response from a distant HTTP/2 endpoint grows, and counts until the client has the bytes."""

import pytest

from support import h2
from support.api import backend, route
from support.h2_site import Endpoint, data, headers
from support.link import slow_link
from support.proxy_driver import Script, quiet_for
from support.site import Site
from support.wait import until

INITIAL, GROWN = 256 << 10, 700_000


class FarEndpoint(Endpoint):
    """Responds with a head, and leaves the body to the test."""

    def __init__(self, host):
        self.respond, self.settings, self.prefixes = lambda request: headers(request.stream), {}, []
        self.sent = 0
        Script.__init__(self, host=host)

    def credit(self):
        return INITIAL + self.requests[0].credit - self.sent

    def send(self, size, more=b""):
        request = self.requests[0]
        self.sent += size
        request.wire.send(b"".join(data(request.stream, bytes(min(size - at, h2.FRAME_BYTES)), end=False)
                                   for at in range(0, size, h2.FRAME_BYTES)) + more)


class FarSite(Site):
    def __init__(self, folder):
        super().__init__(folder, size=1, access_log=True)
        self.link = self.enter_context(slow_link(round_trip_ms=400))


@pytest.mark.parametrize("ending", ["resumes", "resets"])
def test_a_grown_window_waits_for_a_paused_client(make_site, ending):
    site = make_site(FarSite)
    with site.link.far():
        endpoint = site.closing(FarEndpoint(site.link.FAR))
    site.apply(backend("far", endpoint.address, protocol="Http2"), route("far", "a.test", "far"))
    peer = site.closing(h2.connect(site.owner))
    stream = peer.open()
    peer.until(lambda: stream.pairs)
    while endpoint.credit() < GROWN:
        assert endpoint.sent < 20 << 20, "the window does not grow"
        endpoint.send(endpoint.credit())
        peer.until(lambda: len(stream.body) == endpoint.sent)
        until(lambda: endpoint.credit() >= INITIAL // 2, "the window reopens")
        quiet_for(0.2)

    stream.held = True
    endpoint.send(GROWN, headers(endpoint.requests[0].stream, ("x-sum", "1"), status=None, end=True))
    endpoint.requests[0].wire.sock.shutdown(1)
    until(lambda: endpoint.open == 0, "the node has read everything, and closed")
    quiet_for(0.3)
    assert site.access_log.read_text() == "", "the exchange keeps the charge"
    if ending == "resumes":
        peer.allow(stream, GROWN)
        assert len(peer.answer(stream)[2]) == endpoint.sent and stream.trailers == [("x-sum", "1")]
    else:
        peer.reset(stream)
    until(site.access_log.read_text, "the exchange has ended")
