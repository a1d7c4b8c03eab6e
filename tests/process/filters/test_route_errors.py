"""A route's fallback Backend and intercepted errors, on an owner and a non-owner, over HTTP/1.1 and HTTP/2."""


import pytest

from support import h2_site
from support.api import backend, documents, route
from support.failing_endpoints import every_way, refusing, response, results
from support.proxy_driver import dial
from support.wait import until

from support.failing_endpoints import fixture_name, fixture_serve  # noqa: F401

PROBE = {"type": "Http", "path": "/health", "interval": "100ms", "timeout": "30s", "rise": 1, "fall": 1}


def explain(node, host):
    return node.api.call("POST", "/v1/explain", {"url": f"http://{host}/"}, expect=200).json()


def with_fallback(name, spare, **spec):
    return backend(f"{name}-spare", spare), route(name, name, name, fallback={"backend": f"{name}-spare"}, **spec)


@pytest.mark.parametrize("cause", ["missing", "empty", "refusing", "down", "weight 0", "bad TLS"])
def test_the_fallback_serves_while_the_target_cannot(site, name, serve, cause):
    main, spare = serve(answer=response(200, "main")), serve(answer=response(200, "spare"))
    sick = serve(answer=response(500, "sick"))
    broken = {"empty": backend(name), "refusing": backend(name, refusing(), refusing()),
              "down": backend(name, sick.address, healthCheck=PROBE), "weight 0": backend(name, main.address),
              "bad TLS": backend(name, serve(lambda wire, _: wire.send("no TLS here")).address, tls=site.tls)}
    to = [{"backend": name, "weight": 0 if cause == "weight 0" else 1}]
    site.apply(*with_fallback(name, spare.address, to=to), *([broken[cause]] if cause in broken else []))
    if cause == "down":
        site.wait_available(name, 0)
    before = site.owner.api.metric("skein_fallback_requests_total")
    assert results(site, name) == {(200, b"spare")}
    assert site.owner.api.metric("skein_fallback_requests_total") == before + 4
    assert {record["backend"] for record in site.logged(name, 4)} == {f"default/{name}-spare"}
    predicted = cause not in ("refusing", "bad TLS")  # only a connection shows these two
    for node in (site.owner, site.front):
        until(lambda node=node: ("falls back" in explain(node, name)["result"]) == predicted, "explain is right")
        explained = explain(node, name)
        assert [(entry["backend"], entry["ready"]) for entry in explained["backends"] if entry.get("fallback")] == \
            [(f"default/{name}-spare", 1)]
        assert "panicPercent" not in str(explained["steps"])
    site.apply(backend(name, main.address), *with_fallback(name, spare.address))
    assert results(site, name) == {(200, b"main")}


@pytest.mark.parametrize("main_protocol", ["Http1", "Http2"])
def test_the_fallback_gets_the_whole_request_with_its_own_edits(site, name, serve, main_protocol):
    spare, mirror = serve(), serve()
    edits = [{"name": "X-To", "value": "%{backend}"}, {"action": "Add", "name": "X-Once", "value": "1"}]
    site.apply(backend(name, refusing(), protocol=main_protocol), backend(f"{name}-mirror", mirror.address),
               *with_fallback(name, spare.address, headers={"request": edits}, rewrite={"replacePrefix": "/in"},
                              mirrors=[{"backend": f"{name}-mirror"}], sticky={}))
    body = bytes(range(256)) * 1000
    for status, fields, _ in every_way(site, name, "/x?q=1", "POST", body):
        assert status == 200 and "set-cookie" not in fields
    assert [(line, fields["x-to"], fields["x-once"], got) for line, fields, got in spare.requests] == \
        4 * [("POST /in/x?q=1 HTTP/1.1", f"{name}-spare", "1", body)]
    until(lambda: len(mirror.requests) >= 4, "the mirror has its copies")
    assert len(mirror.requests) == 4


def test_the_fallback_has_its_own_protocol_and_tls(site, name, serve):
    spare = serve(kind=h2_site.Endpoint)
    tls = {"termination": "Reencrypt", "insecure": "Allow", "certificate": "web"}
    site.apply(backend(name, refusing()), backend(f"{name}-spare", spare.address, protocol="Http2"),
               route(name, name, name, tls=tls, fallback={"backend": f"{name}-spare"}))
    assert results(site, name, method="POST", body=b"echo") == {(200, b"echo")}


def test_a_request_that_an_endpoint_received_does_not_fall_back(site, name, serve):
    spare = serve()
    for main, status in ((serve(lambda wire, _: wire.head()), 502), (serve(answer=response(503, "")), 503)):
        site.apply(backend(name, main.address), *with_fallback(name, spare.address))
        assert {got for got, _ in results(site, name, method="POST", body=b"pay")} == {status}
    assert spare.accepted == 0


def test_a_failing_fallback_is_tried_once(site, name):
    site.apply(backend(name, refusing()), *with_fallback(name, refusing(), errorPages=[{"status": 502, "body": "x"}]))
    before = site.owner.api.metric("skein_fallback_requests_total")
    assert results(site, name) == {(502, b"x")}
    assert site.owner.api.metric("skein_fallback_requests_total") == before + 4


def test_authentication_guards_the_fallback(site, name, serve):
    spare = serve(answer=response(200, "spare"))
    service = serve(answer=response(200, "", "X-User: ann"))
    auth = {"forward": {"backend": f"{name}-auth", "responseHeaders": ["X-User"]}}
    site.apply(backend(name, refusing()), backend(f"{name}-auth", service.address),
               *with_fallback(name, spare.address, auth=auth))
    assert results(site, name, method="POST", body=b"a", fields={"X-User": "root"}) == {(200, b"spare")}
    assert {fields["x-user"] for _, fields, _ in spare.requests} == {"ann"} and len(service.requests) == 4
    service.answer = response(401, "no")
    assert results(site, name) == {(401, b"no")} and len(spare.requests) == 4


def test_a_fallback_of_another_namespace_needs_a_grant(site, name, serve):
    spare = serve(answer=response(200, "spare"))
    site.apply(route(name, name, name, fallback={"namespace": "other", "backend": name}))
    for allowed, status in (([], 503), (["default"], 200), ([], 503)):
        site.apply(backend(name, spare.address, namespace="other", allowNamespaces=allowed))
        assert {got for got, _ in results(site, name)} == {status}
        assert (f"other/{name}" in site.owner.api.get("routes", name)["status"]["missingBackends"]) == (status == 503)


def test_only_losing_target_and_fallback_is_an_outage(site, name, serve):
    site.apply(backend(name, serve().address), *with_fallback(name, serve().address))
    spare = f"{name}-spare"
    for emptied, warns in (([spare], False), ([name], False), ([name, spare], True)):
        result = site.owner.api.apply(documents(*map(backend, emptied)), "?dryRun=true")
        assert ("no usable endpoint" in result.text) == warns


def test_listed_errors_are_replaced(site, name, serve):
    kept = ["WWW-Authenticate: Basic", "Retry-After: 7", "Set-Cookie: a=", "Access-Control-Allow-Origin: *"]
    dropped = ["Content-Encoding: gzip", "Content-Type: text/x-trace", "ETag: 1", "X-Debug: secret"]
    origin = serve(answer=lambda line: response(line.split()[1][1:], "trace" * 40000, *kept, *dropped))
    site.apply(backend(name, origin.address),
               route(name, name, name, interceptErrors=[401, 500, 503],
                     headers={"response": [{"name": "X-Frame-Options", "value": "DENY"}]},
                     errorPages=[{"status": 500, "contentType": "text/plain", "body": "sorry"},
                                 {"status": 404, "body": "not listed"}]))
    for wanted in (401, 500, 503):
        for status, fields, body in every_way(site, name, f"/{wanted}"):
            assert status == wanted and b"trace" not in body and (body == b"sorry") == (wanted == 500)
            assert all(fields[line.split(": ")[0].lower()] == line.split(": ")[1] for line in kept)
            assert not {"content-encoding", "etag", "x-debug"} & set(fields) and "trace" not in fields["content-type"]
            assert fields["x-frame-options"] == "DENY"
    assert results(site, name, path="/404") == {(404, b"trace" * 40000)}
    assert {(record["status"], record.get("reason")) for record in site.logged(name, 16)} == \
        {(401, "intercepted"), (500, "intercepted"), (503, "intercepted"), (404, None)}
    assert any("401, 500, 503" in step for step in explain(site.front, name)["steps"])
    wire = dial(site.owner.http_port)
    for method in ("HEAD", "GET", "GET"):  # the client's connection stays usable
        wire.send(f"{method} /500 HTTP/1.1\r\nHost: {name}\r\n\r\n")
        assert wire.response(method)[2] == (b"" if method == "HEAD" else b"sorry")
    wire.close()


def test_retries_come_before_the_error_page(site, name, serve):
    good, bad = serve(answer=response(200, "good")), serve(answer=response(503, "bad"))
    site.apply(backend(name, good.address, bad.address, balance="RoundRobin"),
               route(name, name, name, interceptErrors=[503], retries={"on": ["Status"], "statuses": [503]}))
    assert results(site, name) == {(200, b"good")} and bad.requests


@pytest.mark.parametrize("spec, field", [
    ({"fallback": {}}, "spec.fallback.backend"),
    ({"fallback": {"backend": "b"}}, "spec.fallback.backend"),
    ({"fallback": {"backend": "c"}, "to": [], "respond": {}}, "spec.fallback"),
    ({"fallback": {"backend": "c"}, "tls": {"termination": "Passthrough"}}, "spec.fallback"),
    ({"interceptErrors": [302]}, "spec.interceptErrors[0]"),
    ({"interceptErrors": list(range(400, 465))}, "spec.interceptErrors"),
    ({"interceptErrors": [500], "tls": {"termination": "Passthrough"}}, "spec.interceptErrors"),
])
def test_invalid_fields_are_named(site, spec, field):
    refusal = site.owner.api.apply(documents(route("bad", "bad.test", "b", **spec)), expect=422)
    assert [error["path"].split()[-1] for error in refusal.json()["errors"]] == [field]
