"""%{match.I.N} and %{request.query.NAME:nginx}, through the owner of a host and through another node."""

from support.api import apply, route
from support.reflection import refusal, value

from support.reflection import fixture_nodes, fixture_site  # noqa: F401

GROUPS = {"name": "%{query}", "type": "Regex", "value": r"(\w+)=(\w*).*"}
MATCH = {"headers": [{"name": "Host", "type": "Present"}], "values": [{"name": "%{method}", "value": "GET"}, GROUPS]}


def edit(text):
    return {"request": [{"name": "X-Value", "value": text}]}


def test_groups_of_a_condition_beside_those_of_the_path(nodes):
    both = {"request": [{"name": "X-Value", "value": "%{match.1.2}"}],
            "response": [{"name": "X-Kept", "value": "%{match.1.1}"}]}
    key = {"apiKey": {"query": "key", "keys": [{"name": "a", "key": "k" * 32}]}}
    apply(nodes, route("edits", "edits", "web", match=MATCH, headers=both),
          route("url", "url", path="/(a)(b)", pathType="Regex", match=MATCH, redirect={"url": "/$1/%{match.1.2}/$2"}),
          route("argument", "argument", "web", headers=edit("%{request.query.v:nginx}|%{request.query.KEY:nginx}")),
          route("locked", "argument", "web", path="/locked", auth=key))
    assert value(nodes, "got-x-value", "edits", "/?left=right") == "right"
    assert value(nodes, "x-kept", "edits", "/?left=right") == "left"
    assert value(nodes, "location", "url", "/ab?left=right") == "/a/right/b"
    assert value(nodes, "got-x-value", "argument", "/?v&V=a%20b&key=secret") == "a%20b|"


def test_a_reference_must_name_a_group(nodes):
    for text, condition, error in (
            ("%{match.1.1}", GROUPS, "no such condition"), ("%{match.0.3}", GROUPS, "no such group"),
            ("%{match.0.1}", {**GROUPS, "invert": True}, "without invert"),
            ("%{match.0.1}", {**GROUPS, "name": "%{path}"}, "use match.paths"),
            ("%{match.first}", GROUPS, "such as %{match.0.1}")):
        response = refusal(nodes, "web", match={"values": [condition]}, headers=edit(text))
        assert error in response and "headers.request[0].value" in response
    settings = {"kind": "Settings", "spec": {"headers": edit("%{match.0.1}")}}
    assert "no such condition" in apply(nodes, settings, expect=422).text
