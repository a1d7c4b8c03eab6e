"""Header edits with `when`, on an owner and a non-owner, over HTTP/1 and HTTP/2."""

import pytest

from support.api import apply, backend, route
from support.ports import free_port
from support.reflection import explain, reflecting, refusal, responses, sending, value

ASKED = {"headers": [{"name": "X-Ask", "value": "1"}]}
ASK = {"X-Ask": "1"}


def edit(name, when, text="yes", **fields):
    return {"name": name, "value": text, "when": when, **fields}


@pytest.fixture(name="nodes", scope="module")
def fixture_nodes(module_site):
    cluster = module_site()
    with reflecting() as cluster.web:
        apply(cluster, backend("web", cluster.web.address), backend("dead", f"127.0.0.1:{free_port()}"))
        cluster[0].api.put("settings", "default", {"headers": {
            "request": [edit("X-Settings", ASKED), edit("X-Office", {"clients": ["192.0.2.0/24"]})],
            "response": [edit("X-Settings", {"paths": [{"match": "/a"}]}, always=True)]}})
        yield cluster


CONDITIONS = {
    "header": (ASKED, {"headers": ASK}),
    "method": ({"methods": ["DELETE"]}, {"method": "DELETE"}),
    "query": ({"query": [{"name": "q", "value": "a b"}]}, {"path": "/?q=a%20b"}),
    "cookie": ({"cookies": [{"name": "c", "type": "Regex", "value": "[0-9]+"}]}, {"headers": {"Cookie": "a=b; c=12"}}),
    "path": ({"paths": [{"match": "/old/.*"}], "clients": ["127.0.0.0/8"]}, {"path": "/%6Fld/x"}),
    "value": ({"values": [{"name": "%{request.target}", "type": "Suffix", "value": "?x"}]}, {"path": "/?x"}),
}


@pytest.mark.parametrize("name", CONDITIONS)
def test_a_condition_reads_the_request_before_edits_and_rewrites(nodes, name):
    when, request = CONDITIONS[name]
    target = {"backend": "web", "headers": {"request": [edit("X-To", when)], "response": [edit("X-To", when)]}}
    removals = [{"name": header, "action": "Delete"} for header in ("X-Ask", "Cookie")]
    apply(nodes, route(name, name, to=[target], rewrite={"replacePrefix": "/new/"}, headers={
        "request": [*removals, edit("X-Route", when), edit("X-Never", {"clients": ["192.0.2.0/24"]})],
        "response": [edit("X-Route", when), edit("X-Never", when, statuses=["500"])]}))
    edited = {"got-x-route", "got-x-to", "x-route", "x-to"}
    for fields in responses(nodes, name, **request):
        assert edited <= fields.keys() and not {"x-never", "got-x-never"} & fields.keys()
    for fields in responses(nodes, name):
        assert fields[":status"] == "200" and not edited & fields.keys()


def test_local_responses(nodes):
    headers = {"response": [edit("X-Route", ASKED, always=True)]}
    apply(nodes, route("denied", "denied", "web", headers=headers, denyFrom=["127.0.0.0/8"]),
          route("https", "https", "web", headers=headers, tls={"termination": "Edge", "insecure": "Redirect"}))
    for host in ("denied", "https"):
        assert value(nodes, "x-route", host, headers=ASK) == "yes"
        assert value(nodes, "x-route", host) is None
    for host in ("denied", "unknown"):
        assert value(nodes, "x-settings", host, "/a") == "yes"
        assert value(nodes, "x-settings", host, "/b") is None


def test_a_route_cannot_choose_the_client_for_settings(nodes):
    apply(nodes, route("own", "own", "web", clientAddress={"trustedProxies": ["127.0.0.0/8"], "header": "X-Client"},
                       headers={"request": [edit("X-Route", {"clients": ["192.0.2.0/24"]})]}))
    for fields in responses(nodes, "own", headers={"X-Client": "192.0.2.1", **ASK}):
        assert fields["got-x-route"] == fields["got-x-settings"] == "yes" and "got-x-office" not in fields


def test_requests_to_services(nodes):
    edits = [edit("X-Service", ASKED)]
    apply(nodes, route("fallback", "fallback", "dead", fallback={"backend": "web", "requestHeaders": edits}),
          route("auth", "auth", "web", auth={"forward": {
              "backend": "web", "requestHeaders": edits, "responseHeaders": ["Got-X-Service"]}}))
    for host, name in (("fallback", "got-x-service"), ("auth", "got-got-x-service")):
        assert value(nodes, name, host, headers=ASK) == "yes"
        assert value(nodes, name, host) is None
    assert value(nodes, "got-x-settings", "fallback", headers=ASK) == "yes"


def test_the_cache_keeps_clients_apart(nodes):
    def when(name):
        return {"headers": [{"name": name, "type": "Present"}]}

    apply(nodes, route("cache", "cache", "web", cache={}, headers={
        "request": [edit("X-Set", when("A")), {"name": "X-Gone", "action": "Delete", "when": when("B")},
                    edit("X-Id", when("C"), "%{request.id}")],
        "response": [edit("X-Private", when("D"))]}))

    def get(path, name, **headers):
        headers = {key.replace("_", "-"): text for key, text in headers.items()}
        return value(nodes, name, "cache", path, {**headers, **sending("Cache-Control", "max-age=600")})

    assert (get("/1", "got-x-set", A="1"), get("/1", "got-x-set")) == ("yes", None)
    assert (get("/2", "got-x-set", X_Set="forged"), get("/2", "got-x-set")) == ("forged", None)
    assert (get("/3", "got-x-gone", X_Gone="1"), get("/3", "got-x-gone", X_Gone="1", B="1")) == ("1", None)
    assert "got-x-id" in next(responses(nodes, "cache", "/4", {"C": "1", **sending("Cache-Control", "max-age=600")}))
    assert get("/4", "got-x-id") is None
    assert (get("/5", "x-private", D="1"), get("/5", "x-private")) == ("yes", None)
    assert get("/5", "got-d") == "1", "both clients got the same stored response"


def test_an_undecided_condition_refuses_the_request(nodes):
    slow = {"headers": [{"name": "X-In", "type": "Regex", "value": "(a|aa)+(?:b|c)(?<=x.)"}]}
    apply(nodes, route("slow", "slow", "web", headers={"request": [{"name": "X-A", "action": "Delete", "when": slow}]}),
          route("same", "same", "web", match=slow))
    headers = {"X-In": "a" * 200 + "b"}
    assert value(nodes, ":status", "slow", headers=headers) == value(nodes, ":status", "same", headers=headers) != "200"
    assert value(nodes, ":status", "slow") == "200"


def test_validation_and_explain(nodes):
    assert "headers.request[0].when.clients[0]" in refusal(
        nodes, "web", headers={"request": [edit("A", {"clients": ["x"]})]})
    many = [edit("A", ASKED)] * 64
    assert "at most 128" in refusal(nodes, headers={"request": many, "response": many},
                                    to=[{"backend": "web", "headers": {"request": many[:1]}}])
    apply(nodes, route("shown", "shown", "web", headers={"request": [edit("X-A", {"methods": ["PUT"]})]}))
    steps = str(explain(nodes, "http://shown/"))
    assert "an edit of X-A does not match" in steps and "does not match the method" not in steps
