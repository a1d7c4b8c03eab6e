"""The previous release serves more sites than it can create, and closes a route whose CRL it cannot take."""

import pytest

from support import releases
from support.api import backend, documents, policy, route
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
