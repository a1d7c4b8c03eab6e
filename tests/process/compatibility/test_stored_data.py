"""A data folder, a backup and exports written by each release open whole and serve."""

import json
import shutil
import ssl
import subprocess

import pytest

from support import client
from support.auth import Server, bearer, login
from support.cluster import skeinctl
from support.ports import free_port
from support.stored_files import FIXTURES, unpack
from support.tenants import without_kept_trust
from support.wait import until

KINDS = {"0.1.0": 11, "0.2.0": 12, "0.3.0": 14, "0.4.0": 16, "0.5.0": 16, "0.6.0": 17}


@pytest.fixture(params=KINDS)
def old(request, tmp_path):
    """A folder with the files of one release, which is named after its version."""
    folder = shutil.copytree(FIXTURES / request.param, tmp_path / request.param)
    unpack(folder / "state.tar.xz", folder)
    return folder


def curl(*words):
    return subprocess.run(["curl", "-sk", "--noproxy", "*", "-m", "20", *words],
                          capture_output=True, text=True, check=False).stdout


def assert_objects(node, old, fields=(), without=()):
    def content(items):
        return [(item["kind"], item.get("spec"),
                 [item["metadata"].get(key) for key in ("namespace", "name", "labels", "annotations", *fields)])
                for item in items if item["kind"] not in without]

    expected = json.loads((old / "objects.json").read_text())["items"]
    kinds = dict.fromkeys(item["kind"] for item in expected)
    assert len(kinds) == KINDS[old.name]
    found = json.loads(node.ctl("get", ",".join(kinds), "-A", "-o", "json").stdout)["items"]
    assert content(map(without_kept_trust, found)) == content(expected)


def assert_serves(node, origin):
    node.api.put("endpoints", f"web/{origin.address}", {}, "shop")
    for host in ("plain.test", "a.wild.test", "hostless-shop.apps.test"):
        assert node.get(host).text == "web\n"
    assert node.get("deleted.test").status == 404
    assert node.api.get("routes", "late", "tenant")["status"]["claimedBy"] == "shop/plain"
    until(lambda: curl(f"http://{node.tcp_host}:19731/") == "web\n", "the TcpRoute is served")


def assert_protects(node, version, has_secrets):
    """An export has no secrets, so its protected routes stay closed."""
    if version == "0.1.0":
        return
    credentials = {"basic": login("ann", "pw"), "jwt": bearer("a secret that only this fixture has", "HS256")}
    assert [node.get(f"{name}.test").status for name in ("denied", "internal", "post")] == [403, 404, 404]
    until(lambda: client.request(19732, "GET", "/", headers={"Host": "internal.test"}, host=node.tcp_host).status
          == 200, "the Listener serves")
    if version != "0.2.0":
        credentials["key"] = {"X-API-Key": "a-key-that-only-this-fixture-has"}
        assert node.get("waf.test").status == 503 and node.get("sso.test").status in (401, 503)
        until(lambda: "hit" in curl("-i", "-HHost: alias.test", f"127.0.0.1:{node.http_port}"), "the alias is cached")
    if version >= "0.4.0":
        assert [node.get(f"{name}.test").status for name in ("listed", "staff", "no-get")] == [403, 403, 405]
    if version >= "0.5.0":
        assert [node.get("sealed.test").status, node.get("staff.test", "/webhook").status] == [403, 200]
    if version >= "0.6.0":
        assert node.get("socket.test").status == 502
        assert "www.edge.test" in [item["name"] for item in node.api.get("dnszones", "edge", None)["status"]["names"]]
    for name, headers in credentials.items():
        assert node.get(f"{name}.test").status == 401
        assert node.get(f"{name}.test", headers=headers).status == (200 if has_secrets else 401)


def assert_fifth_release(node, old):
    """The secret of a header edit and the root of the cluster's CA are in no export."""
    settings, = (item for item in json.loads((old / "objects.json").read_text())["items"] if item["kind"] == "Settings")
    until(lambda: node.api.get("settings", "default", None)["status"].get("clusterCaRoot")
          == settings["status"]["clusterCaRoot"], "the CA has the root that clients trust")
    assert node.get("[2001:db8::1]").text == "web\n"
    until(lambda: curl(f"http://{node.tcp_host}:19736/") == "web\n", "the last port of the range is served")
    with Server() as echo:
        node.api.put("endpoints", f"echo/{echo.address}", {}, "shop")
        seen = node.get("edited.test", headers={"X-Internal-User": "root"}).json()
    assert seen["x-key"] == "a value that only this fixture has" and "x-internal-user" not in seen


@pytest.mark.parametrize("source", ["folder", "backup"])
def test_database(make_cluster, make_origin, old, source):
    node = make_cluster(1)[0]
    shutil.copyfile(old / "cluster.key", node.key)
    if source == "folder":
        shutil.copytree(old / "data", node.data)
    else:
        restore = ("restore", str(old / "backup.db"), "--data-dir", node.data, "--key-file")
        assert "wrong cluster key" in skeinctl(*restore, "-", stdin=skeinctl("keygen").stdout).stderr
        skeinctl(*restore, node.key).check_returncode()
    port = free_port()
    node.start(extra=["--listen.https", f"127.0.0.1:{port}"]).wait_ready()
    assert_objects(node, old, fields=["created"])
    assert_serves(node, make_origin("web"))
    assert_protects(node, old.name, has_secrets=True)

    shown = curl("-w", "%{certs}", "--resolve", f"secure.test:{port}:127.0.0.1", f"https://secure.test:{port}/")
    chain = node.api.get("certificates", "secure", "shop")["spec"]["chain"]
    assert shown.startswith("web\n") and chain[chain.index(ssl.PEM_HEADER):].strip() in shown
    viewer = {"Authorization": "Bearer " + (old / "token").read_text().strip()}
    node.api.call("GET", "/v1/routes", headers=viewer, expect=200)
    node.api.call("DELETE", "/v1/namespaces/shop/routes/plain", headers=viewer, expect=403)
    assert node.ctl("diff", "-f", str(old / "export.yaml")).stdout.count(" configured") == 1, "the new endpoint"
    if old.name != "0.1.0":  # which had no history
        node.ctl("rollback", "route", "-n", "shop", "deleted").check_returncode()
        until(lambda: node.get("deleted.test").status == 200, "the history restores the deleted route")
    if old.name >= "0.5.0":
        assert_fifth_release(node, old)


@pytest.mark.parametrize("form, options", [("yaml", []), ("json", []), ("yaml", ["--in-parts"])])
def test_export(make_cluster, make_origin, old, form, options):
    node = make_cluster(1)[0].start(extra=["--listen.https", f"127.0.0.1:{free_port()}"]).wait_ready()
    command = ("apply", "-f", str(old / f"export.{form}"), *options)
    result = node.ctl(*command)
    if result.returncode != 0:
        assert "auth.jwt.audiences is missing" in result.stderr and "--accept ineffective" in result.stderr
        result = node.ctl(*command, "--accept", "ineffective")
    assert result.returncode == 0, result.stderr
    assert "Certificate shop/secure skipped" in result.stdout
    assert "warning: Certificate shop/secure: an export has no private keys" in result.stderr
    assert_objects(node, old, without=["Certificate", "Token"])
    assert_serves(node, make_origin("web"))
    assert_protects(node, old.name, has_secrets=False)
