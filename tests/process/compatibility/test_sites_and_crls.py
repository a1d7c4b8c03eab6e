"""The previous release serves more sites than it can create, and closes a route whose CRL it cannot take."""

import pytest

from support import releases
from support.api import backend, documents, policy, route
from support.pooled import FAILURES, HttpClient
from support.ports import free_port
from support.site import Site
from support.wait import until
from support.x509 import crl, issue

pytestmark = pytest.mark.old_release
OFFICE = {"allowFrom": ["192.0.2.0/24"]}


def sites(*numbers):
    return documents(*(item for i in numbers for item in (policy(f"s{i}", OFFICE, hosts=[f"s{i}.test"]),
                                                          route(f"s{i}", f"s{i}.test", "web"))))


def test_an_older_member_that_joins_later_grants_no_more_access(make_cluster, make_origin):
    new, old = make_cluster(2, workers=1)
    new.start().wait_ready()
    root = issue("root")

    def revoking(name):
        auth = {"policy": "Optional", "ca": root.pem, "crl": crl(root, *[root] * 2000)}
        return documents(route(name, f"{name}.test", "web", namespace="default",
                               tls={"termination": "Edge", "insecure": "Allow", "clientAuth": auth}))

    new.api.apply(documents(backend("web", make_origin("web").address), route("open", "open.test", "web")))
    new.api.apply(sites(*range(300)))
    new.api.apply(revoking("mtls"))
    assert new.get("mtls.test").status != 503
    old.program = releases.skeind_of(releases.FIFTH)
    old.start([new.gossip_address]).wait_ready()
    until(lambda: old.get("open.test").status == 200, "the older node serves")
    assert {old.get(f"s{i}.test").status for i in range(300)} == {403}
    assert old.get("mtls.test").status == 503
    until(lambda: "require Skein 0.6.0" in new.api.apply(sites(300), "?dryRun", expect=None).text, "the refusal")
    assert "more than 65536 bytes" in new.api.apply(revoking("other"), expect=422).text
    new.api.apply(documents(policy("s1", {"forwarded": "Trusted"}, hosts=["s1.test"])))
    assert old.get("s1.test").status == 200


def test_an_older_member_admits_no_client_whose_list_it_cannot_fetch(make_site):
    site = make_site(Site, size=2, start=False)
    new, old = site.nodes
    site.start_owner()
    root = issue("root")
    ann = issue("ann", root)
    auth = {"policy": "Required", "ca": root.pem, "crl": crl(root)}

    def fixed(name, host, path="/", **tls):
        return {"kind": "Route", "metadata": {"name": name},
                "spec": {"host": host, "path": path, "respond": {"body": "ok"}, "tls": {"termination": "Edge", **tls}}}

    def admits(node, host, path="/"):
        try:
            client = HttpClient(("127.0.0.1", node.https_port), "h1", host, identity=ann, path=path)
            return site.closing(client).ask() == 200
        except FAILURES:
            return False

    fetching = {**auth, "crlUrls": [f"http://127.0.0.1:{free_port()}/list"]}
    new.api.apply(documents(fixed("fetched", "fetched.test", clientAuth=fetching), fixed("other", "fetched.test", "/a"),
                            fixed("stored", "stored.test", clientAuth=auth)))
    assert admits(new, "fetched.test") and admits(new, "fetched.test", "/a")
    old.program = releases.skeind_of(releases.FIFTH)
    old.start([new.gossip_address], ("--listen.https", f"127.0.0.1:{old.https_port}")).wait_ready()
    until(lambda: admits(old, "stored.test"), "the older node serves")
    assert not admits(old, "fetched.test") and not admits(old, "fetched.test", "/a")
