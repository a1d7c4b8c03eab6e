"""What a rule of an HTTPRoute can ask for: CORS, filters of one backendRef, retries and session persistence."""

import socket
import threading
from types import SimpleNamespace

import pytest

from gateways import open_site, ref, rule
from objects import service
from support.wait import SLOW, until


@pytest.fixture(name="site", scope="module")
def fixture_site(kube, pods, tmp_path_factory):
    for site in open_site(kube, pods, tmp_path_factory.mktemp("tier"), "rules"):
        site.gateway()
        yield site
        site.clear()


def serve(site, name, *rules):
    """Creates a route for the host `name`, and waits until it is served."""
    route = site.route(*rules, rule("p2", "/ready"), name=name, hosts=[name])
    site.expect({f"{name}/ready": "p2"})
    return route


def cors(**fields):
    return [{"type": "CORS", "cors": fields}]


def modifier(direction, name, value):
    return {"type": f"{direction.title()}HeaderModifier",
            f"{direction}HeaderModifier": {"set": [{"name": name, "value": value}]}}


def test_cors(site):
    def preflight(path, origin):
        headers = site.get(f"cors{path}", "OPTIONS", Origin=origin, **{
            "Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "x-a"}).headers
        return {name.removeprefix("Access-Control-"): text for name, text in headers.items()
                if name.startswith("Access-Control-")}

    serve(site, "cors",
          rule("p0", "/listed", filters=cors(
              allowOrigins=["https://*.a.test", "https://b.test:443", "http://*:81"], allowMethods=["PUT"],
              allowHeaders=["X-B"], exposeHeaders=["X-C"], maxAge=1728000)),
          rule("p0", "/all", filters=cors(allowOrigins=["*"], allowMethods=["*"], allowHeaders=["*"],
                                          exposeHeaders=["*"], allowCredentials=True)))
    for origin in ("https://x.y.a.test", "https://b.test", "http://c.d.test:81"):
        assert preflight("/listed", origin) == {"Allow-Origin": origin, "Allow-Methods": "PUT", "Allow-Headers": "X-B",
                                                "Expose-Headers": "X-C", "Max-Age": "1728000"}
    assert preflight("/listed", "https://a.test") == preflight("/listed", "http://c.d.test") == {}
    assert preflight("/all", "https://c.test") == {"Allow-Origin": "https://c.test", "Allow-Methods": "PUT",
                                                   "Allow-Headers": "x-a", "Allow-Credentials": "true", "Max-Age": "5"}
    assert "X-Pod" in site.get("cors/all", Origin="https://c.test").headers["Access-Control-Expose-Headers"]


def test_filters_of_one_backend(site):
    rewrite = {"type": "URLRewrite", "urlRewrite": {
        "hostname": "one.test", "path": {"type": "ReplacePrefixMatch", "replacePrefixMatch": "/v1"}}}
    shared = cors(allowOrigins=["*"])
    route = serve(site, "split",
                  rule([ref("p0", filters=[modifier("request", "A", "0"), modifier("response", "B", "0"), *shared]),
                        ref("p0", filters=shared), ref("p1", filters=[*shared, rewrite])],
                       "/api", filters=[modifier("request", "A", "rule")]),
                  rule([ref("p0", filters=shared), ref("p1")], "/denied"))

    seen = set()

    def has_seen_all():
        answer = site.get("split/api/x", Origin="https://a.test")
        got = answer.json()
        seen.add((got["pod"], got["headers"]["host"], got["path"], got["headers"]["a"], answer.headers["B"],
                  answer.headers["Access-Control-Allow-Origin"]))
        return len(seen) >= 3

    until(has_seen_all, "each backendRef has had a request", 30)
    assert seen == {("p0", "split", "/api/x", "0", "0", "*"), ("p0", "split", "/api/x", "rule", None, "*"),
                    ("p1", "one.test", "/v1/x", "rule", None, "*")}
    site.wait(route, PartiallyInvalid="True UnsupportedValue")
    assert site.reaches("split/denied") == 500


def test_retry_with_one_endpoint(site):
    def outcome(path, *script, method="GET"):
        """Each step of the script is a status, "close" or "hang". Returns the client's status."""
        def play():
            for step in script:
                connections.append(server.accept()[0])
                connections[-1].recv(4096)
                if step == "close":
                    connections[-1].close()
                elif step != "hang":
                    connections[-1].sendall(b"HTTP/1.1 %d X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n" % step)

        connections = []
        thread = threading.Thread(target=play)
        thread.start()
        status = site.get(f"retry{path}", method).status
        thread.join()
        for connection in connections:
            connection.close()
        assert len(connections) == len(script)
        return status

    with socket.create_server(("10.244.202.1", 0)) as server:
        server.settimeout(30 * SLOW)
        site.apply(*service(site.ns, "flaky", SimpleNamespace(ip="10.244.202.1", port=server.getsockname()[1])))
        serve(site, "retry", rule("flaky", "/codes", retry={"codes": [500, 503], "attempts": 3}),
              rule("flaky", "/slow", retry={"backoff": "0s"}, timeouts={"backendRequest": f"{int(400 * SLOW)}ms"}))
        until(lambda: any("10.244.202.1" in str(item) for item in site.tier[0].api.list("endpoints")),
              "the node has the endpoint", 30)
        assert outcome("/codes", 500, "close", 503, 200) == 200
        assert outcome("/codes", 500, 500, 500, 503) == 503
        assert outcome("/codes", 502) == 502
        assert outcome("/codes", 500, method="POST") == 500
        assert outcome("/slow", "hang", 200) == 200


@pytest.mark.parametrize("header, permanent, path", [
    ({"header": {"name": "X-Session"}}, {"cookie": {"name": "cart", "lifetimeType": "Permanent", "path": "/p"}}, "/p"),
    ({"sessionName": "X-Session"}, {"sessionName": "cart", "cookieConfig": {"lifetimeType": "Permanent"}}, "/"),
], ids=["1.7", "1.6"])
def test_session_persistence(site, header, permanent, path):
    both = [ref("p0"), ref("p1")]
    plain = {"cookie": {}} if "cookie" in permanent else {}
    route = serve(site, "session", rule(both, "/a", "/b", sessionPersistence=plain),
                  rule(both, "/header", sessionPersistence={"type": "Header", **header}),
                  rule(both, "/permanent", sessionPersistence={"absoluteTimeout": "1h", **permanent}))
    first = until(lambda: (answer := site.get("session/a")).status == 200 and answer, "the pods are known").headers
    assert "Max-Age" not in first["Set-Cookie"]
    cookie = first["Set-Cookie"].split(";")[0]
    assert {site.reaches("session/b", Cookie=cookie) for _ in range(20)} == {first["X-Pod"]}
    first = site.get("session/header").headers
    assert {site.reaches("session/header", **{"X-Session": first["X-Session"]}) for _ in range(20)} == {first["X-Pod"]}
    cookie = site.get("session/permanent").headers["Set-Cookie"]
    assert cookie.startswith("cart=") and {"Max-Age=3600", f"Path={path}"} <= set(cookie.split("; "))
    site.delete(route)
    site.expect({"session/ready": 404})
