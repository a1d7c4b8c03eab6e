"""skeinctl edit, patch, endpoint and context, and the KIND/NAME form."""

import json
import socket
import subprocess
import threading
from pathlib import Path

import pytest

from support.api import apply, backend, route
from support.cluster import SKEINCTL, Cluster, skeinctl
from support.origin import Origin
from support.ports import free_port
from support.wait import SLOW, until


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("changes"), 1).start()
    yield cluster[0]
    cluster.stop()


def ok(result):
    assert result.returncode == 0, result.stderr
    return result.stdout


@pytest.fixture
def edit(node, tmp_path):
    """edit(words, commands...): each shell command is one session of the editor, on the file $f."""
    folder = tmp_path / "temporary files"
    folder.mkdir()

    def run(words, *sessions):
        for old in tmp_path.glob("seen*"):
            old.unlink()
        cases = "".join(f"{i}) {command};;\n" for i, command in enumerate(sessions))
        (tmp_path / "editor").write_text(
            f'f=$2; cd {tmp_path}; n=$(ls | grep -c ^seen); cp -p "$f" seen$n\ncase $n in\n{cases}*) exit 9;;\nesac\n')
        return node.ctl("edit", *words.split(), env={
            "SKEIN_EDITOR": "", "VISUAL": f"sh {tmp_path}/editor --wait", "EDITOR": "false", "TMPDIR": str(folder)})

    return run


def kept_text(result):
    assert result.returncode == 1, result.stderr
    return Path(result.stderr.split("your text is saved in ")[1].strip()).read_text()


def test_edit_reopens_with_errors_and_keeps_secrets(node, edit, tmp_path):
    origin = Origin("app")
    auth = {"apiKey": {"keys": [{"name": "ci", "key": "k" * 32}]}}
    body = route("e1", "e1.test", ("e1", 7), auth=auth)
    body["metadata"]["annotations"] = {"note": "two\nlines"}
    apply(node, backend("e1", origin.address), body)
    result = edit("route/e1", r'''sed -i 's/weight: 7/weight: 7%/; 1i # mine' "$f"''',
                  r'''sed -i 's/7%/[/' "$f"''', r'''sed -i 's/weight: \[/weight: 9/; s/$/\r/' "$f"''')
    assert ok(result) == "Route default/e1 configured\n"
    assert (tmp_path / "seen0").stat().st_mode & 0o777 == 0o600 and "k" * 32 not in (tmp_path / "seen0").read_text()
    lines = (tmp_path / "seen1").read_text().splitlines()
    number = next(i for i, line in enumerate(lines, 1) if "weight: 7%" in line)
    assert lines[2].startswith(f"# ERROR in line {number}: spec.to[0].weight: ")
    third = (tmp_path / "seen2").read_text()
    assert third.count("# ERROR") == 1 and "7%" not in third and "# mine" in third
    stored = node.api.get("routes", "e1")
    assert stored["spec"]["to"][0]["weight"] == 9 and stored["metadata"]["annotations"] == {"note": "two\nlines"}
    assert node.get("e1.test").status == 401
    assert node.get("e1.test", headers={"X-API-Key": "k" * 32}).status == 200
    origin.close()

    for session in "true", ': > "$f"', 'echo "# only a comment" >> "$f"':
        result = edit("rt e1", session)
        assert result.returncode == 0 and "cancelled" in result.stderr
    assert not list((tmp_path / "temporary files").iterdir())
    assert "name: other" in kept_text(edit("route e1", '''sed -i 's/^  name: e1/  name: other/' "$f"''', "true"))
    assert "weight: 8" in kept_text(edit("route e1", '''sed -i 's/weight: 9/weight: 8/' "$f"; exit 1'''))
    assert "endpoints" not in kept_text(edit("backend e1 --strict", '''sed -i '/endpoints:/,$d' "$f"'''))
    assert node.api.get("routes", "e1")["metadata"] == stored["metadata"]
    assert node.api.get("backends", "e1")["spec"]["endpoints"]


def test_edit_never_overwrites_a_concurrent_change(node, edit):
    apply(node, route("e2", "e2.test", "e2", priority=1))
    other = f"{SKEINCTL} patch route e2 -p"
    ok(edit("route e2", f'''{other} 'spec: {{path: /a}}'; sed -i 's/priority: 1/priority: 2/' "$f"'''))
    spec = node.api.get("routes", "e2")["spec"]
    assert (spec["path"], spec["priority"]) == ("/a", 2)
    result = edit("route e2", f'''{other} 'spec: {{priority: 3}}'; sed -i 's/priority: 2/priority: 4/' "$f"''')
    assert "priority: 4" in kept_text(result) and "both changed spec.priority" in result.stderr
    assert node.api.get("routes", "e2")["spec"]["priority"] == 3
    result = edit("route e2", f'''{SKEINCTL} delete route/e2; sed -i 's/priority: 3/priority: 5/' "$f"''')
    assert "priority: 5" in kept_text(result)
    node.api.call("GET", node.api.path("routes", "e2"), expect=404)


def test_patch(node, tmp_path):
    apply(node, backend("p", "10.0.0.1:80"), route("p", "p.test", "p", priority=5))
    stale = node.api.get("routes", "p")["metadata"]["resourceVersion"]
    change = '{"spec": {"priority": null, "timeouts": {"server": "3s"}}}'
    assert "- spec.priority: 5" in ok(node.ctl("patch", "route", "p", "-p", change, "--dry-run"))
    assert ok(node.ctl("patch", "route/default/p", "-p", change)) == "Route default/p configured\n"
    assert ok(node.ctl("patch", "route/p", "--patch-file", "-", stdin=change)) == "Route default/p unchanged\n"
    spec = node.api.get("routes", "p")["spec"]
    assert "priority" not in spec and spec["timeouts"] == {"server": "3s"}

    (tmp_path / "patch.yaml").write_text("spec:\n  path: /a\n  timeout: 1s\n")
    for words, error in [
        (["route/p", "--patch-file", str(tmp_path / "patch.yaml")], "patch.yaml:3: spec.timeout"),
        (["route/p", "-p", '[{"op": "remove", "path": "/spec"}]'], "JSON Patch"),
        (["route/p", "-p", f"{{metadata: {{resourceVersion: '{stale}'}}, spec: {{path: /b}}}}"], "412"),
        (["backend/p", "-p", "spec: {endpoints: []}", "--strict"], "409"),
        (["route/absent", "-p", "{}"], "404"),
    ]:
        result = node.ctl("patch", *words)
        assert result.returncode == 1 and error in result.stderr, result.stderr
    assert node.api.get("routes", "p")["spec"] == spec

    ok(node.ctl("patch", "settings", "-p", "spec: {balance: LeastConn}"))
    ok(node.ctl("patch", "settings/default", "-p", "spec: {timeouts: {server: 40s}}"))
    assert node.api.get("settings", "default")["spec"] == {"balance": "LeastConn", "timeouts": {"server": "40s"}}
    ok(node.ctl("patch", f"node/{node.name}", "-p", "spec: {labels: {zone: a}}"))
    assert node.api.get("nodes", node.name)["spec"] == {"labels": {"zone": "a"}}
    apply(node, backend("p", namespace="implicit"))
    assert ok(node.ctl("patch", "ns/implicit", "-p", "spec: {description: a}")) == "Namespace implicit created\n"
    assert [node.ctl("patch", word, "-p", "{}").returncode for word in ("node/absent", "ns/absent")] == [1, 1]


def test_endpoint_commands(node):
    def endpoints():
        return {item["spec"]["address"]: (item["spec"].get("weight"), item["status"].get("drained", False))
                for item in node.api.list("endpoints", "?namespace=ends")}

    def run(*words):
        return node.ctl("endpoint", *words, "-n", "ends")

    apply(node, backend("web", namespace="ends"), route("web", "ends.test", "web", namespace="ends"))
    ok(run("add", "web", "10.0.0.1:80", "[2001:DB8:0::1]:80", "--weight", "5"))
    ok(node.ctl("endpoint", "add", "ends/web", "10.0.0.1:80", "LocalHost:81"))
    before = {"10.0.0.1:80": (5, False), "[2001:db8::1]:80": (5, False), "localhost:81": (None, False)}
    assert endpoints() == before
    for words in (["add", "absent", "10.0.0.1:80"], ["add", "web", "10.0.0.2:80", "10.0.0.3"],
                  ["add", "web", "10.0.0.2:80", "--weight", "10%"], ["remove", "web", "10.0.0.1:80", "10.0.0.9:80"],
                  ["remove", "web", *before, "--strict"], ["drain", "web", *before]):
        assert run(*words).returncode in (1, 2), words
    assert endpoints() == before
    ok(run("drain", "web", "10.0.0.1:80", "[2001:db8:0::1]:80", "--reason", "reboot"))
    assert node.api.get("endpointdrains", "web/10.0.0.1:80", "ends")["spec"] == {"reason": "reboot"}
    ok(run("undrain", "web/10.0.0.1:80"))
    ok(run("remove", "web", "localhost:81"))
    assert endpoints() == {"10.0.0.1:80": (5, False), "[2001:db8::1]:80": (5, True)}


def test_kind_and_name_in_one_word(node):
    apply(node, backend("k", "10.0.0.1:80", namespace="kn"), route("k", "kn.test", "k", namespace="kn"))
    assert json.loads(ok(node.ctl("get", "rt/kn/k", "-o", "json")))["spec"]["host"] == "kn.test"
    items = json.loads(ok(node.ctl("get", "route/k", "be/k", "ep/k/10.0.0.1:80", "-n", "kn", "-o", "json")))["items"]
    assert [item["kind"] for item in items] == ["Route", "Backend", "Endpoint"]
    assert "kn.test" in ok(node.ctl("describe", "route/kn/k"))
    ok(node.ctl("patch", "route/kn/k", "-p", "spec: {path: /a}"))
    assert "spec.path" in ok(node.ctl("history", "route/kn/k"))
    assert "configured" in ok(node.ctl("rollback", "route/k", "-n", "kn"))
    assert ok(node.ctl("__complete", "--", "edit", "-n", "kn", "route/")) == "route/k\n"
    assert ok(node.ctl("__complete", "--", "get", "rt")) == "rt\n"
    for words in ["route/kn/k", "k"], ["route/kn/k", "rout/k"], ["route/"]:
        assert node.ctl("delete", *words).returncode == 2
    names = ok(node.ctl("get", "rt,be", "-n", "kn", "-o", "name")).split()
    assert ok(node.ctl("delete", *names, "-n", "kn")).count("deleted") == 2


def test_namespace_option_with_manifests(node):
    bare = "{kind: Backend, metadata: {name: web, labels: {app: n}}}"
    foreign = "{kind: Backend, metadata: {name: web, namespace: elsewhere}}"
    file = ["-f", "-", "-n", "given"]
    assert "given/web created" in ok(node.ctl("apply", *file, stdin=bare))
    assert ok(node.ctl("diff", *file, stdin=bare)) == ""
    for command in ("apply", "diff", "delete"):
        result = node.ctl(command, *file, stdin=f"{bare}\n---\n{foreign}")
        assert result.returncode == 2 and 'is "elsewhere", but -n says "given"' in result.stderr
    assert node.ctl("apply", "-f", "-", "-n", "", stdin=bare).returncode == 2
    pruned = node.ctl("apply", *file, "--prune", "-l", "app=n", stdin=bare)
    assert "goes to the namespace default" in pruned.stderr and "no object of the manifest" in pruned.stderr
    assert "given/web deleted" in ok(node.ctl("delete", *file, stdin=bare))


def test_kubectl_habits(node):
    ok(node.ctl("expose", "habit.test", "127.0.0.1:9", "--name", "habit", "-n", "habits"))
    for words, code, text in [
        ("get all -n habits -o=name", 0, "backend/habit"),
        ("get --troubled -n habits", 0, "no troubled backends"),
        ("get", 2, "usage"),
        ("delete route habit -n habits --dry-run=server", 0, "(dry run)"),
        ("delete route habit -n habits --dry-run=none", 2, "takes no value"),
        ("endpoint undrain habit 127.0.0.1:9 -n habits", 0, "undrained"),
        ("endpoint drain habit 127.0.0.1:9 -n habits --force --wait --timeout 0", 0, "drained"),
        ("undrain node/r1", 0, "r1 is returning"),
        ("drain node r1", 1, "r1 is the last node"),
        ("get ep habit -n habits", 1, "BACKEND/ADDRESS"),
        ("get route habit.test -n habits", 1, "skeinctl explain URL"),
        ("explain route.spec", 0, "skeinctl schema"),
        ("status", 2, "skeinctl problems"),
        ("rollout undo", 2, "skeinctl rollback"),
        ("get routes -w", 2, "skeinctl watch"),
        ("delete routes --all", 2, "name the objects"),
        ("apply -f x --detach", 2, "--detach needs --guard"),
        ("create -f x", 2, "apply -f"),
        ('patch route habit -n habits -p {"spec":{"auht":null}}', 0, "spec.auht is not set"),
        ("patch route habit -n habits -p {spec:{timeouts:{server:5s}}}", 1, "a space after each colon"),
    ]:
        result = node.ctl(*words.split())
        assert result.returncode == code and text in result.stdout + result.stderr, (words, result)


def test_contexts(node, tmp_path):
    file = tmp_path / ".config/skein/contexts.yaml"

    def run(*words, stdin=None, **env):
        env.update(HOME=str(tmp_path), XDG_CONFIG_HOME="", SKEIN_CONTEXT_FILE="")
        return skeinctl(*words, stdin=stdin, env=env)

    created = ok(node.ctl("token", "create", "team", "--role", "editor", "-n", "team", "-o", "json"))
    token = json.loads(created)["secret"]
    ok(run("context", "set", "team", "--server", node.url, "--token-file", "-", "-n", "team", stdin=token + "\n"))
    assert file.stat().st_mode & 0o777 == 0o600 and run("context", "current").returncode == 1
    ok(run("context", "use", "team"))
    assert token not in ok(run("context", "list")) + ok(run("context", "list", "-o", "yaml"))
    assert ok(run("__complete", "--", "context", "use", "")) == "team\n"

    assert "team/web created" in ok(run("apply", "-f", "-", stdin="kind: Backend\nmetadata: {name: web}\n"))
    ok(run("endpoint", "add", "web", "10.0.0.1:80"))
    assert "web" in ok(run("get", "backends")) and "revision 1" in ok(run("history", "backend/web"))
    assert "403" in run("get", "backends", "-n", "default").stderr
    assert "401" in run("get", "backends", SKEIN_TOKEN="wrong").stderr
    assert "did you mean team?" in run("get", "backends", "--context", "teem").stderr

    other = Origin("other")
    url = f"http://{other.address}"
    run("get", "backends", "--server", url)
    run("get", "backends", SKEIN_SERVER=url)
    run("get", "backends", "--context", "team", "--server", url)
    assert [("Authorization" in headers, "/team/" in path) for _, path, headers, _ in other.requests] == [
        (False, False), (False, False), (False, True)]
    assert "web" in ok(run("get", "backends", "--context", "team", SKEIN_SERVER=url, SKEIN_TOKEN="wrong"))
    other.close()

    saved = file.read_text()
    assert run("context", "set", "team", "--server", "nonsense").returncode == 2 and file.read_text() == saved
    threads = [threading.Thread(target=run, args=("context", "set", f"c{i}", "-n", "a")) for i in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    ok(run("context", "delete", "team"))
    assert token not in file.read_text() and len(json.loads(ok(run("context", "-o", "json")))["items"]) == 4

    for damaged in saved.replace("token:", "tokn:"), saved + "\t[":
        file.write_text(damaged)
        for words in ["get", "backends"], ["context", "set", "new", "-n", "a"]:
            result = run(*words)
            assert result.returncode == 2 and f"{file}: line " in result.stderr and token not in result.stderr
        assert file.read_text() == damaged
    ok(run("schema"))
    ok(run("get", "backends", "--context", "", "--server", node.url))


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_drain_waits_for_connections_on_other_nodes(shared, host):
    name = "wait-" + host.replace(".", "-")
    with socket.create_server(("127.0.0.1", free_port())) as server:
        server.settimeout(10 * SLOW)
        address = f"{host}:{server.getsockname()[1]}"
        apply(shared, backend(name, address), route(name, f"{name}.test", name))
        until(lambda: host != "localhost" or all(
            member.api.get("endpoints", f"{name}/{address}")["status"].get("addresses") for member in shared),
            "the name is resolved")
        with socket.create_connection(("127.0.0.1", shared[1].http_port)) as client:
            client.sendall(f"GET / HTTP/1.1\r\nHost: {name}.test\r\n\r\n".encode())
            upstream, _ = server.accept()
            words = ["endpoint", "drain", name, address, "--force", "--wait"]
            result = shared[0].ctl(*words, "--timeout", "0s")
            assert result.returncode == 1 and "in progress: 1" in result.stderr, result.stderr
            with upstream, subprocess.Popen([SKEINCTL, "-s", shared[0].url, *words, "--timeout", f"{int(20 * SLOW)}s"],
                                            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as command:
                assert any(line.startswith("waiting") for line in command.stderr)
                upstream.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")
                assert "no requests or connections" in command.communicate()[0] and command.returncode == 0
    shared[0].api.delete("routes", name)
    shared[0].api.delete("backends", name)
