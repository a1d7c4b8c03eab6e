"""References to secrets and files, placeholders, the diff of a viewer, and anchors."""

import http.server
import json
import secrets
import threading
from pathlib import Path

import pytest

from support.api import apply, backend, documents, route
from support.cluster import Cluster, skeinctl
from support.pki import Pki
from support.stored_files import FIXTURES, unpack

KEY = secrets.token_hex()
EXAMPLE = "replace-this-by-at-least-32-random-bytes"


@pytest.fixture(name="node", scope="module")
def fixture_node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("secrets"), 1, workers=1).start()
    yield cluster[0]
    cluster.stop()


def site(name, auth=None, **spec):
    return route(name, name, respond={"body": "in"}, auth=auth, **spec)


def thing(kind, name, **spec):
    return {"kind": kind, "metadata": {"name": name}, "spec": spec}


def api_key(key):
    return {"apiKey": {"keys": [{"name": "a", "key": key}]}}


def oidc(secret):
    return {"oidc": {"issuer": "https://127.0.0.1:1", "clientId": "a", "clientSecret": secret, "emailDomains": ["*"]}}


def token(node, name, *options):
    return {"SKEIN_TOKEN": node.ctl("token", "create", name, *options).stdout.strip()}


def status(node, host, key):
    return node.get(host, headers={"X-API-Key": key}).status


# ---- references ----

def test_the_fields_that_take_references():
    found = {f"{name}.{field}" for name, message in json.loads(skeinctl("schema").stdout)["definitions"].items()
             for field, schema in message.get("properties", {}).items()
             if "fromEnv" in {**schema.get("items", {}), **schema}.get("properties", {})}
    assert found == set("""
        Acme.ca AcmeEab.hmacKey AcmeRfc2136.secret AcmeWebhook.authorization AcmeWebhook.ca AddressListSpec.networks
        ApiKey.key ApiKey.sha256 BackendTls.ca BasicAuth.users CertificatePair.chain CertificatePair.key
        CertificateSpec.chain CertificateSpec.key ClientAuth.ca ClientAuth.crl JwtAuth.publicKeys JwtAuth.secret
        JwtIssuer.publicKeys OidcAuth.ca OidcAuth.clientSecret RouteTls.destinationCa Tracing.ca Tracing.headers
        HeaderAction.secretValue HeaderAction.value AcmeFallback.ca AcmeIssuer.ca ClusterCa.intermediates
        AlertWebhook.url AlertWebhook.authorization AlertWebhook.ca AlertHeartbeat.url AlertHeartbeat.ca AdminIssuer.ca
        """.split())


def test_values_come_from_variables_and_files_beside_the_manifest(node, tmp_path):
    leaf = Pki(tmp_path).leaf("a.test")
    (tmp_path / "key").write_bytes(b"\xef\xbb\xbf" + KEY.encode() + b"\r\n")
    (tmp_path / "both.pem").write_text(Path(leaf.key).read_text() + Path(leaf.cert).read_text(), newline="\r\n")
    (tmp_path / "a.yaml").write_text(documents(
        site("file", api_key({"fromFile": "key"})), site("env", api_key({"fromEnv": "A"})),
        thing("Certificate", "both", chain={"fromFile": "both.pem"}),
        thing("Certificate", "pair", chain={"fromFile": leaf.cert}, key={"fromFile": leaf.key})))
    for command, code in (("validate", 0), ("diff", 1), ("apply", 0), ("diff", 0)):
        result = node.ctl(command, "-f", tmp_path / "a.yaml", env={"A": KEY})
        assert result.returncode == code, result.stderr
        assert f"read the file {tmp_path}/key" in result.stderr and "read the environment variable A" in result.stderr
        assert KEY not in result.stdout + result.stderr and "PRIVATE" not in result.stdout
    assert status(node, "file", KEY) == status(node, "env", KEY) == 200
    patch = json.dumps({"spec": {"auth": api_key({"fromEnv": "B"})}})
    assert node.ctl("patch", "route", "env", "-p", patch, "--wait", env={"B": KEY[::-1]}).returncode == 0
    assert (status(node, "env", KEY), status(node, "env", KEY[::-1])) == (401, 200)
    editor = {"SKEIN_EDITOR": "sed -i 's/- name: a/- {name: a, key: {fromEnv: B}}/'", "B": KEY}
    assert node.ctl("edit", "route", "env", "--wait", env=editor).returncode == 0
    assert status(node, "env", KEY) == 200
    assert node.ctl("delete", "-f", tmp_path / "a.yaml").returncode == 0, "a deletion needs no secret"


@pytest.mark.parametrize("reference, message", [
    ({"fromEnv": "UNSET"}, "is not set"), ({"fromEnv": "BLANK"}, "is empty"), ({"fromFile": "none"}, "cannot be read"),
    ({"fromFile": "."}, "cannot be read"), ({"fromFile": "large"}, "larger than 1 MiB"),
    ({"fromFile": "binary"}, "not UTF-8"), ({"fromFile": "wide"}, "UTF-16"), ({"fromEnv": "a b"}, "expected either"),
    ({"fromEnv": "A", "fromFile": "b"}, "expected either")])
def test_an_unusable_source_applies_nothing(node, tmp_path, reference, message):
    for name, data in {"large": b"a" * (1 << 20) + b"a", "binary": b"abc\xff", "wide": KEY.encode("utf-16")}.items():
        (tmp_path / name).write_bytes(data)
    (tmp_path / "a.yaml").write_text(documents(site("first"), site("bad", {"jwt": {"secret": reference}})))
    for command in ("apply", "validate"):
        result = node.ctl(command, "-f", tmp_path / "a.yaml", env={"BLANK": " \n"})
        assert result.returncode == 1 and "a.yaml:3: spec.auth.jwt.secret: " in result.stderr, result.stderr
        assert message in result.stderr
    node.api.call("GET", node.api.path("routes", "first"), expect=404)


def test_a_manifest_cannot_print_what_it_names(node, tmp_path):
    leaf = Pki(tmp_path).leaf("a.test")
    other = f"-----BEGIN OTHER-----\n{KEY}\n-----END OTHER-----\n"
    mixed = f"{KEY}\n{other}{Path(leaf.cert).read_text()}{Path(leaf.key).read_text()}"
    reference = {"fromEnv": "A"}
    for text, document, message in (
            (KEY, backend("b", tls={"ca": reference}), "has no certificate"),
            (other, thing("Certificate", "c", chain=reference), "has no certificate"),
            (mixed, backend("b", tls={"ca": reference, "serverName": "a.test"}), "BEGIN CERTIFICATE"),
            (KEY, thing("AddressList", "l", networks=reference), "line 1 is not one address"),
            (KEY, site("a", {"basic": {"users": reference}}), "line 1"),
            (KEY, site("a", path=reference), "cannot have fromEnv")):
        result = node.ctl("diff", "-f", "-", stdin=json.dumps(document), env={"A": text})
        output = result.stdout + result.stderr
        assert message in output and KEY[:16] not in output and "private key" not in output.lower(), output


def test_a_block_list_is_sent_as_networks(tmp_path):
    networks = [f"10.{i >> 16}.{i >> 8 & 255}.{i & 255}" for i in range(200000)]
    (tmp_path / "drop.txt").write_text("; A list\n" + "".join(f"{text} ; SBL\n" for text in networks), newline="\r\n")
    (tmp_path / "a.yaml").write_text(json.dumps(thing("AddressList", "drop", networks={"fromFile": "drop.txt"})))
    bodies = []

    class Recorder(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            bodies.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.wfile.write(b'HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n{"items": []}')

    with http.server.HTTPServer(("127.0.0.1", 0), Recorder) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        result = skeinctl("apply", "-f", tmp_path / "a.yaml", server=f"http://127.0.0.1:{server.server_port}")
    assert result.returncode == 0, result.stderr
    assert bodies == [[thing("AddressList", "drop", networks=networks)]]


def test_a_node_resolves_nothing(node):
    response = apply(node, site("api", {"jwt": {"secret": {"fromEnv": "PATH"}}}), expect=422)
    assert "only skeinctl resolves" in response.text


# ---- placeholders ----

def test_new_placeholders_are_refused(node):
    texts = ["${PASSWORD}", "a-${NAME:-x}", "$PASSWORD", "$db_password", "$(cat a)", "%NAME%", "{{ .Values.a }}",
             "${{ secrets.A }}", "op://a/b/c", "vault:a#b", "ENC[AES256_GCM,data:a]", "changeme", "Change-Me",
             "<secret>", "from-the-provider"]
    bad = [site("p", auth) for text in texts for auth in (oidc(text), {"basic": {"users": f"a:{{PLAIN}}{text}\n"}})]
    bad += [site("p", {"jwt": {"secret": EXAMPLE}}), site("p", api_key("replace-this-with-a-random-key")),
            site("p", api_key("op://a-long-name/of-an/item")),
            thing("Settings", "default", tracing={"url": "http://127.0.0.1:1", "headers": "a=b,c=Bearer%20TOKEN"})]
    for document in bad:
        assert "looks like a placeholder" in apply(node, document, expect=422).text, document
    assert "looks like a placeholder" in skeinctl("validate", "-f", "-", stdin=json.dumps(bad[0])).stderr
    real = ["$uperSecret1", "pa$$word", "a${b", "<a>b", "100%", "secret", "vaulted", "x9${k}Lq2!", "exchange-me"]
    users = "# old:{PLAIN}changeme\n" + "".join(f"u{i}:{{PLAIN}}{text}\n" for i, text in enumerate(real))
    apply(node, site("real", {"basic": {"users": users}}))
    assert "warnings" not in node.api.get("routes", "real")["status"]


def test_a_stored_placeholder_serves_and_is_reported(make_cluster):
    """The archive has the key and the data folder of a stopped node of 0.3, which accepted the routes in `stored`."""
    node = make_cluster(1, workers=1)[0]
    unpack(FIXTURES / "placeholders.tar.xz", Path(node.folder).parent)
    key = "replace-this-with-a-random-key"
    users = "ann:{PLAIN}${PASSWORD}\n"
    stored = [site("jwt", {"jwt": {"secret": EXAMPLE}}), site("key", api_key(key)),
              site("basic", {"basic": {"users": users}})]
    node.start().wait_ready()
    assert status(node, "key", key) == 200
    assert len(node.api.list("routes", "?troubled=true")) == 3
    for item in apply(node, *stored).json()["items"]:
        assert item["action"] == "unchanged" and "looks like a placeholder" in item["warnings"][0]
    node.api.apply(node.ctl("export").stdout)
    assert node.ctl("patch", "route", "jwt", "-p", "spec: {path: /a}").returncode == 0
    apply(node, site("basic", {"basic": {"users": f"bob:{{PLAIN}}{KEY}\n{users}"}}))
    apply(node, site("basic", {"basic": {"users": users + "eve:{PLAIN}changeme\n"}}), expect=422)
    assert "warnings" not in apply(node, site("key", api_key(KEY))).json()["items"][0]
    assert node.ctl("rollback", "route", "key", "--wait").returncode == 0
    assert status(node, "key", key) == 200


# ---- diff ----

def with_secret(text):
    settings = thing("Settings", "default", tracing={"url": "http://127.0.0.1:1", "headers": f"a={text}"})
    return [site("d1", {"jwt": {"secret": text, "audiences": ["a"]}}), site("d2", api_key(text)),
            site("d3", oidc(text)), site("d4", {"basic": {"users": f"a:{{PLAIN}}{text}"}}), settings]


def test_the_diff_of_a_viewer_is_the_same_for_a_right_and_a_wrong_secret(node):
    viewer, editor = token(node, "v", "--role", "viewer"), token(node, "e", "--role", "editor")
    apply(node, *with_secret(KEY))
    before = node.ctl("export").stdout

    def diff(objects, env):
        result = node.ctl("diff", "-f", "-", stdin=documents(*objects), env=env)
        return result.returncode, result.stdout, result.stderr

    def moved(text):
        """Other routes take some of the requests, so the impact check compares their authentication."""
        return [{**item, "metadata": {"name": f"new{i}"}, "spec": {**item["spec"], "path": "/a"}}
                for i, item in enumerate(with_secret(text)[:4])]

    assert diff(with_secret(KEY[::-1]), viewer)[:2] == (0, "")
    assert diff(moved(KEY), viewer)[0] == 1
    for objects in (with_secret, moved):
        assert diff(objects(KEY), viewer) == diff(objects(KEY[::-1]), viewer)
    assert [diff(with_secret(text)[:4], editor)[0] for text in (KEY, KEY[::-1])] == [0, 1]
    assert node.ctl("apply", "--dry-run", "-f", "-", stdin=json.dumps(site("a")), env=viewer).returncode == 1
    assert node.ctl("export").stdout == before


def test_a_namespace_viewer_needs_no_secrets(node, tmp_path):
    viewer = token(node, "n", "--role", "viewer", "-n", "default")
    unset = {"fromEnv": "UNSET"}
    objects = [site("n1", {"jwt": {"secret": unset, "audiences": ["a"]}}), site("n2", {"basic": {"users": unset}}),
               site("n3", api_key(unset)),
               thing("Certificate", "n", chain={"fromFile": Pki(tmp_path).leaf("n.test").cert}, key=unset)]
    result = node.ctl("diff", "--strict", "-f", "-", stdin=documents(*objects), env=viewer)
    assert result.returncode == 1 and result.stdout.count(" created\n") == 4, result.stderr
    assert "401" not in result.stderr and "apply needs the key" in result.stderr
    assert skeinctl("validate", "--without-secrets", "-f", "-", stdin=documents(*objects)).returncode == 0
    for foreign in (site("a", namespace="other"), thing("Settings", "default")):
        result = node.ctl("diff", "-f", "-", stdin=json.dumps(foreign), env=viewer)
        assert result.returncode == 2 and "restricted to namespace default" in result.stderr


# ---- anchors ----

ANCHORS = """\
kind: Namespace
metadata: &name {name: anchors}
---
kind: Route
metadata: *name
spec: &spec {host: anchors, respond: {body: shared}}
---
kind: Route
metadata: {name: merged}
spec:
  <<: *spec
  host: merged
"""


def test_anchors_work_in_the_api_and_in_skeinctl(node):
    node.api.apply(ANCHORS)
    assert node.get("merged").text == "shared"
    assert node.ctl("diff", "-n", "default", "-f", "-", stdin=ANCHORS).returncode == 0
    broken = ANCHORS + "  path: relative\n"
    assert "-:13: " in node.ctl("apply", "-f", "-", stdin=broken).stderr
    assert node.api.apply(broken, expect=422).json()["errors"][0]["line"] == 13


@pytest.mark.parametrize("text", [
    "a0: &a0 x\n" + "".join(f"a{i + 1}: &a{i + 1} [{f'*a{i}, ' * 9}]\n" for i in range(9)),
    "a0: &a0 {a: b}\n" + "".join(f"a{i + 1}: &a{i + 1} {{<<: *a{i}, k{i}: *a{i}}}\n" for i in range(25)),
    "a0: &a0 x\n" + "".join(f"a{i + 1}: &a{i + 1} [*a{i}]\n" for i in range(40)),
    f"a: &a {'x' * 200000}\nb: [{'*a, ' * 50}]"], ids=["values", "merges", "depth", "bytes"])
def test_the_expansion_of_aliases_is_limited(node, text):
    assert "expand beyond" in node.api.apply(text, expect=400).text
    assert "expand beyond" in skeinctl("validate", "-f", "-", stdin=text).stderr
