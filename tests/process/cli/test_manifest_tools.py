"""Manifest errors, `skeinctl validate` and `skeinctl schema`."""

import json
import re
from pathlib import Path

import jsonschema
import pytest
import yaml

from support.cluster import TOP, skeinctl
from support.pki import Pki

BAD = """\
kind: Backend
metadata: {name: tools}
---
# A comment.
kind: Route
metadata:
  name: tools
  labels:
    example.com/team: []
spec:
  host: tools.test
  timeout:
    server: 1s
  to:
    - backend: a

    - backend: b
      weight: 10%
    - weight: 1
"""
ERRORS = {
    'metadata.labels["example.com/team"]': (9, "expected a string, not a list"),
    "spec.timeout": (12, "is not known; did you mean timeouts?"),
    "spec.to[1].weight": (18, '"10%" is not a whole number; the range is 0 to 256'),
    "spec.to[2].backend": (19, "is missing"),
}


def validate(text):
    return skeinctl("validate", "-f", "-", stdin=text)


@pytest.fixture(scope="module")
def schema():
    document = json.loads(skeinctl("schema").stdout)
    jsonschema.Draft7Validator.check_schema(document)
    return document


def test_errors_have_the_line_of_their_field(make_cluster, tmp_path):
    node = make_cluster(1, workers=1).start()[0]
    errors = node.api.apply(BAD, expect=422).json()["errors"]
    assert {error["path"].split(": ")[1]: error["line"] for error in errors} == {
        path: line for path, (line, _) in ERRORS.items()}

    (tmp_path / "m").mkdir()
    file = tmp_path / "m/a.yaml"
    file.write_text(BAD)
    for command, target in ("apply", file), ("apply", file.parent), ("validate", file.parent):
        result = node.ctl(command, "-f", str(target))
        assert (result.returncode, result.stdout) == (1, "")
        for path, (line, message) in ERRORS.items():
            error = re.escape(f"Route default/tools: {path}: {message}")
            assert re.search(rf"a\.yaml:{line}: .*{error}", result.stderr)

    documents = list(yaml.safe_load_all(BAD))
    documents[0]["metadata"]["annotations"] = {"a": '\U0001F600 "]}\\'}
    for value in documents, {"items": [None, *documents]}, documents[1]:
        text = json.dumps(value, indent="\t")
        line = text[:text.index('"10%"')].count("\n") + 1
        errors = node.api.apply(text, expect=422).json()["errors"]
        assert [error["line"] for error in errors if error["path"].endswith("to[1].weight")] == [line]
        assert f"-:{line}: Route default/tools: spec.to[1].weight" in validate(text).stderr
    put = node.api.call("PUT", "/v1/namespaces/default/routes/tools", text, expect=422)
    assert line in [error["line"] for error in put.json()["errors"]]

    late = "kind: Certificate\nmetadata: {name: tools}\n\nspec:\n  chain: |\n    " + Path(
        Pki(tmp_path).leaf("a.test").cert).read_text().replace("\n", "\n    ")
    assert [error["line"] for error in node.api.apply(late, expect=422).json()["errors"]] == [4]


def test_errors_suggest_what_was_meant():
    cases = {
        "spec: {path_type: Exact}": "did you mean pathType?",
        "spec: {Host: a.test}": "did you mean host?",
        "spec: {hostname: a.test}": "did you mean host?",
        "spec: {pathType: exakt}": "did you mean Exact?",
        "spec: {backend: web}": "did you mean to[].backend",
        "spec: {termination: Edge}": "did you mean tls.termination?",
        "spec: {tls: {host: a.test}}": "host belongs one level up",
        "spec: {labels: {}}": "did you mean metadata.labels?",
        "host: a.test": "did you mean spec.host?",
        "spec: {zebra: 1}": '"skeinctl schema Route" lists the fields',
    }
    output = validate("".join(f"---\nkind: Route\nmetadata: {{name: a}}\n{case}\n" for case in cases)).stderr
    for i, hint in enumerate(cases.values()):
        assert re.search(rf"^-:{4 * i + 4}: .*{re.escape(hint)}", output, re.M), (hint, output)
    output = validate("kind: Backends\n---\nKind: Route\n").stderr
    assert "did you mean Backend?" in output and "did you mean kind?" in output


def test_validate_reports_everything_without_a_node(tmp_path):
    pki = Pki(tmp_path)
    folder = tmp_path / "manifests"
    (folder / "sub").mkdir(parents=True)
    (folder / "a.yaml").write_text("kind: Backend\nmetadata: {name: web}\n")
    (folder / "sub/b.yaml").write_text("kind: Route\n\tspec: {}\n")
    (folder / "sub/c.yml").write_text("\nkind: Backend\nmetadata: {name: web, namespace: default}\n")
    spec = {"chain": Path(pki.leaf("a.test").cert).read_text(), "key": Path(pki.leaf("b.test").key).read_text()}
    certificate = {"kind": "Certificate", "metadata": {"name": "a"}, "spec": spec}
    (folder / "sub/d.json").write_text(json.dumps(certificate, indent=1))

    result = skeinctl("validate", "-f", str(folder))
    assert (result.returncode, result.stdout) == (0, "1 object is valid\n") and "not checked offline" in result.stderr
    result = skeinctl("validate", "-R", "-f", str(folder))
    assert result.returncode == 1 and result.stderr.endswith("3 errors\n")
    assert "b.yaml:2:" in result.stderr and "d.json:8: Certificate default/a: spec.key" in result.stderr
    assert f"c.yml:2: Backend default/web: is defined twice, first at {folder}/a.yaml:1" in result.stderr
    assert skeinctl("validate", "-f", str(folder / "absent.yaml")).returncode == 2

    del spec["key"]
    result = validate(json.dumps(certificate))
    assert result.returncode == 0 and "leave out a secret" in result.stderr
    assert validate("---\nkind: Backend\nmetadata: {name: A}\n" * 150).stderr.count("metadata.name") == 150


class Yaml12(yaml.SafeLoader):
    """Keeps the key `on` and times as text, as editors do."""

    yaml_implicit_resolvers = {
        first: [(tag, pattern) for tag, pattern in resolvers if not tag.endswith("timestamp")]
        for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items() if first not in tuple("oOyY")}


def examples():
    """The complete objects in the manual and in deploy/examples."""
    texts = [file.read_text() for file in Path(TOP, "deploy/examples").rglob("*.yaml")]
    for page in Path(TOP, "docs").rglob("*.md"):
        texts += re.findall(r"^```yaml\n(.*?)^```", page.read_text(), re.S | re.M)
    for text in texts:
        if re.search(r"^kind: ", text, re.M) and "apiVersion" not in text:
            yield from (document for document in yaml.load_all(text, Yaml12) if document and "metadata" in document)


def test_the_schema_accepts_the_examples(schema):
    documents = list(examples())
    assert len(documents) > 30
    validator = jsonschema.Draft7Validator(schema)
    for document in documents:
        validator.validate(document)


def test_the_schema_agrees_with_the_node(schema, monkeypatch):
    monkeypatch.setenv("SECRET", "0123456789abcdef" * 2)

    def route(spec, **fields):
        return {"kind": "Route", "metadata": {"name": "a"},
                "spec": {"host": "a.test", "to": [{"backend": "b"}], **spec}, **fields}

    good = [route({"pathType": "string-prefix", "accessLog": "yes", "priority": "7", "cors": None}),
            route({"limits": {"bodyBytes": "1.5 GiB"}, "timeouts": {"server": "1 min 30s"}}, kind="route"),
            route({}, metadata={"name": "a", "labels": {"version": 2}}, status={"admitted": True}),
            {"kind": "Endpoint", "spec": {"backend": "b", "address": "10.0.0.1:80"}},
            route({"priority": 1000000, "interceptErrors": [400] * 63 + [599]}),
            route({"auth": {"forward": {"backend": "b", "responseHeaders": ["Set-Cookie"] * 33}}}),
            {"kind": "Settings", "metadata": {"name": "default"},
             "spec": {"tracing": {"url": "http://a.test", "percent": 0.1}}},
            [route({})], {"kind": "List", "items": [route({})]}]
    good += [route({"auth": {"jwt": {"secret": {"fromEnv": "SECRET"}, "audiences": ["a"]}}})]
    bad = [route({"host": {"fromEnv": "SECRET"}}), route({"auth": {"jwt": {"secret": {"fromEnv": "A", "x": 1}}}}),
           route({"timeout": {}}), route({"pathType": "Prefx"}), route({"timeouts": {"server": 30}}),
           route({"timeouts": {"server": "30"}}), route({"to": [{"backend": "b", "weight": "10%"}]}),
           route({"to": {"backend": "b"}}), route({"accessLog": "maybe"}), route({"host": 5}), route({"priority": -1}),
           route({"limits": {"bodyBytes": "10M"}}), route({}, kind="Rout"), route({}, metadata={}),
           route({"priority": 1000001}), route({"interceptErrors": [399]}), route({"interceptErrors": [400] * 65}),
           route({}, apiVersion="v1"), {"metadata": {"name": "a"}}, [route({"x": 1})], {"items": [route({"x": 1})]}]
    validator = jsonschema.Draft7Validator(schema)
    for document in good + bad:
        verdicts = validator.is_valid(document), validate(json.dumps(document)).returncode == 0
        assert verdicts == (document in good,) * 2, document
