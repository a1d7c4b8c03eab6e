"""No public field stores, replicates or shows a private key."""

import base64
import pathlib
import subprocess

import pytest

from support import stored_rows
from support.api import backend, documents, route
from support.size import sized
from support.wait import until
from support.x509 import TlsSite, edge, issue


@pytest.fixture(name="site")
def fixture_site(make_site):
    return make_site(TlsSite)


def leaks(node, key):
    """Returns the API responses and files that contain the key."""
    paths = ["/v1/export", "/v1/certificates", "/v1/routes", "/v1/audit"]
    places = {path: node.api.call("GET", path, expect=200).body for path in paths}
    for item in node.api.list("conflicts"):
        places["conflict"] = node.api.call("POST", f"/v1/conflicts/{item['id']}/restore?dryRun=true", expect=200).body
    places["backup"] = node.api.call("POST", "/v1/backup", expect=200).body
    places["log"] = node.log().encode()
    places.update({path.name: path.read_bytes() for path in pathlib.Path(node.data).glob("skein.db*")})
    forms = (key.splitlines()[1].encode(), base64.b64encode(key.encode()))
    return [name for name, content in places.items() if any(form in content for form in forms)]


def test_a_combined_file_is_split(site):
    for also_as_key in (True, False):
        leaf = issue("a.example.test", site.intermediate)
        combined = leaf.chain + leaf.key_pem
        document = leaf.document(chain=combined, key=combined if also_as_key else None)
        assert "PRIVATE" not in site.node.api.apply(documents(document), "?dryRun=true").text
        assert site.apply(document) == ""
        assert site.node.api.get("certificates", "web")["spec"] == {"chain": leaf.chain}
        assert leaf.pem in site.s_client()
        assert leaks(site.node, leaf.key_pem) == []
        assert site.node.api.apply(documents(document)).json()["items"][0]["action"] == "unchanged"


def test_keys_in_other_fields_are_removed(site):
    key = site.root.key_pem
    annotations = {"pem": key, "encoded": base64.b64encode(key.encode()).decode()}
    for path, document in {
        "spec.tls.clientAuth.ca": edge(clientAuth={"policy": "Required", "ca": site.root.pem + key}),
        "spec.tls.ca": backend("tls", tls={"ca": key + site.root.pem, "serverName": "b.test"}),
        "metadata.annotations": {"kind": "Namespace", "metadata": {"name": "shop", "annotations": annotations}},
    }.items():
        assert f"{path} contained a private key" in site.apply(document)
    assert leaks(site.node, key) == []
    assert site.curl(client=issue("ann", site.root)) == 200


@pytest.mark.parametrize("algorithm", [sized("RSA -pkeyopt bits:1024", "RSA"), "EC -pkeyopt group:P-256"])
def test_other_forms_of_a_key_are_removed(site, algorithm):
    dump = subprocess.check_output(["openssl", "genpkey", "-text", "-algorithm", *algorithm.split()], text=True)
    key = dump[:dump.index("Private-Key:")]
    for form in (dump, key.partition("\n")[2], base64.encodebytes(key.encode()).decode()):
        site.apply(site.leaf.document(chain=site.leaf.pem + form + site.intermediate.pem),
                   {"kind": "Namespace", "metadata": {"name": "shop"}, "spec": {"description": form}})
        shown = site.node.api.call("GET", "/v1/export", expect=200).text
        assert [line for line in form.split() if len(line) > 20 and line in shown] == []
        assert site.curl() == 200


def test_stored_keys_are_purged_from_objects_and_conflicts(make_cluster):
    root = issue("root")
    placeholder = "#" * len(root.key_pem)
    tls = {"termination": "Reencrypt", "destinationCa": root.pem + placeholder}
    one, two = cluster = make_cluster(2).start()
    one.api.apply(route("first", "first.test", "b"))  # an empty node does not serve alone
    two.kill()
    one.api.apply(documents(route("r", "lost.test", "b", tls=tls)), ack=None)
    one.kill()
    two.start(join=[one.gossip_address], extra=["--node.joinWait", "200ms"]).wait_ready()
    two.api.apply(documents(route("r", "won.test", "b", tls=tls)), ack=None)
    cluster.restart(one)
    cluster.wait_ready()
    until(lambda: all(node.api.list("conflicts") for node in cluster), "the conflict is recorded", 30)
    cluster.wait_in_step()
    for node in cluster:
        node.end()
        assert stored_rows.replace(node.data, placeholder, root.key_pem) == 4  # with two history records
    cluster.start()
    until(lambda: not any(leaks(node, root.key_pem) for node in cluster), "the key is gone", timeout=30)
    for node in cluster:
        shown = node.api.get("routes", "r")
        assert shown["spec"]["host"] == "won.test" and root.pem in shown["spec"]["tls"]["destinationCa"]
        assert "rotate that key" in "".join(shown["status"]["warnings"])
        assert len(node.api.list("conflicts")) == 1
