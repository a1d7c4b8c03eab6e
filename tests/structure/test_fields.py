"""The outputs of proto/generate.py are current, and the generator refuses an incomplete declaration."""

import json
import runpy
from pathlib import Path

import pytest
import yaml

TOP = Path(__file__).resolve().parents[2]
GENERATOR = runpy.run_path(str(TOP / "proto/generate.py"))
SOURCES = {name: (TOP / name).read_text() for name in GENERATOR["SOURCES"]}
GOOD = "since=0.4 impact=harmless"


def with_field(annotation, description="A sample.", kind="uint32", message="RouteSpec"):
    start = f"message {message} {{\n"
    field = f"// {description}\n// @ {annotation}\noptional {kind} sample = 999;\n"
    return GENERATOR["outputs"]({name: text.replace(start, start + field) for name, text in SOURCES.items()})


def test_the_outputs_are_current():
    stale = [name for name, text in GENERATOR["outputs"](SOURCES).items() if (TOP / name).read_text() != text]
    assert not stale, "run proto/generate.py"


def test_a_field_of_a_shared_message_is_gated_on_every_path():
    files = with_field("since=0.4 ignorable except=UdpRoute.* range=1..2KiB impact=protection:limit(5)",
                       message="Target")
    assert [row.strip() for row in files["proto/fields.inc"].splitlines() if 'sample"' in row or "(sample" in row] == [
        'FIELD(sample, ADVANCED, "0.4", "A sample. Range: 1 to 2 KiB.", .range_max = 2048, .range_min = 1, '
        '.rules = "reference/upstream.md#selecting-an-endpoint")',
        'FEATURE("0.4.0", "Route", "to.sample", NULL, "*")',
        'FEATURE("0.4.0", "TcpRoute", "to.sample", NULL, "*")',
        'FEATURE("0.4.0", "UdpRoute", "to.sample", NULL, NULL)',
        'IMPACT(target, "sample", LOSS_PROTECTION, rule_limit, .number = 5)']
    assert ("| [`sample`](upstream.md#selecting-an-endpoint) | integer | A sample. Range: 1 to 2 KiB. |\n"
            in files["docs/reference/objects.md"])


def test_the_reference_marks_the_fields_of_this_release():
    version = ".".join(map(str, GENERATOR["Schema"](SOURCES).version))
    assert "| A sample. *New.* |" in with_field(f"since={version} impact=harmless")["docs/reference/objects.md"]


@pytest.mark.parametrize("arguments, error", [
    ([GOOD, ""], "the description is missing"),
    (["impact=harmless"], "since= is missing"),
    (["since=0.4"], "impact= is missing"),
    (["since=99.0 impact=harmless"], "does not exist"),
    (["since=0.4 impact=access"], "impact=access is malformed"),
    (["since=0.4 impact=protection:kept"], "needs warning="),
    (["since=0.4 impact=access:kept"], "needs recheck="),
    (["since=0.4 impact=access:kept recheck=rules"], "needs restricts="),
    (["since=0.4 topic=access impact=protection:kept"], "needs restricts="),
    (["since=0.4 impact=elsewhere restricts=deny"], "needs recheck=rules"),
    (["since=0.4 impact=protection:kept recheck=rules restricts=methods"], "needs impact=access"),
    (['since=0.4 impact=protection:ranked("Refuse Keep")', "A.", "DotSegments"], "every enum value"),
    ([f"{GOOD} since=0.1"], "appears twice"),
    ([f"{GOOD} rnage=1..2"], "unknown key rnage"),
    ([f"{GOOD} range=2..1"], "must start below"),
    ([f"{GOOD} range=1s..2s"], "needs the type Duration"),
    ([f"{GOOD} count=3"], "needs a repeated field"),
    ([f"{GOOD} merge=append"], "only a list of strings or messages"),
    ([f"{GOOD} recheck=match merge=whole"], "implies merge=refused"),
    ([f"{GOOD} keeps_cache", "A.", "uint32", "Timeouts"], "has an effect only in"),
    ([f"{GOOD} ignorable=false"], "names no enum value"),
    ([GOOD, "@ range=1..2"], "must be the last comment line"),
    ([GOOD, "A.", "map<string, string>"], "only a message, a field"),
])
def test_a_malformed_declaration_is_refused(arguments, error):
    with pytest.raises(GENERATOR["SchemaError"], match=rf"^proto/objects.proto:\d+: .*sample.*{error}"):
        with_field(*arguments)


def test_a_new_field_reaches_the_definitions_of_kubernetes():
    files = with_field(GOOD, "A sample as PEM.", "string")
    policy = yaml.load(files["deploy/helm/skein/crds/policies.yaml"], yaml.CSafeLoader)
    route = policy["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["route"]
    assert "secretKeyRef" in route["properties"]["sample"]["properties"]
    assert not {"host", "path", "to"} & set(route["properties"])
    # kubectl copies an object into an annotation, which can have 256 KiB. Helm compresses its release to under 1 MiB.
    assert len(json.dumps(policy)) < 200_000
