"""Tracing from end to end, on a machine without the OTLP schema that the other tracing tests need."""

from support.echo import Echo
from support.h2_site import HttpSite
from support.wait import until

TRACE, PARENT = "0123456789abcdef" * 2, "fedcba9876543210"


def test_the_endpoint_and_the_collector_get_the_same_span(make_site):
    site = make_site(HttpSite, size=1)
    web, collector = site.closing(Echo()), site.closing(Echo())
    site.api.put("settings", "default", {"tracing": {"url": f"http://{collector.address}"}})
    host = site.serve(web.address, protocol="Http1")
    assert site.owner.get(host, headers={"traceparent": f"00-{TRACE}-{PARENT}-01"}).status == 200
    _, trace, span, _ = web.last().field("traceparent").split("-")
    assert trace == TRACE and span != PARENT
    until(lambda: all(any(bytes.fromhex(value) in export.body for export in collector.requests)
                      for value in (TRACE, PARENT, span)), "the node exports the spans")
