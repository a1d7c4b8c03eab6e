"""The dashboard's New button, and the help for the field at the editor's cursor."""

import json
import os
from pathlib import Path
from typing import Any

import pytest

from process.admin.dashboard import (confirm, fixture_cluster, fixture_page, loaded, sign_in, texts,  # noqa: F401
                                     wait_closed)
from support.api import address_list, apply

pytestmark = [pytest.mark.scale, pytest.mark.timing, pytest.mark.xdist_group("dashboard_new")]

RULES = (Path(__file__).parents[2] / "support/layout.js").read_text()


def choose(page: Any, kind: str) -> None:
    page.on("#editor-kind", f"e.value = '{kind}', e.dispatchEvent(new Event('change'))")


def test_every_kind_has_a_valid_example(cluster: Any, page: Any) -> None:
    page.open(cluster[0].url)
    page.click("#new-open")
    kinds = [kind["kind"] for kind in cluster[0].api.call("GET", "/v1").json()["kinds"]]
    assert sorted(texts(page, "#editor-kind option")) == sorted(kinds)
    for kind in kinds:
        choose(page, kind)
        page.wait_text("#editor-help", f"Fields of {kind}")
        assert sorted(texts(page, "#editor-help dt")) == ["kind", "metadata", "spec"]
        page.click("#editor-review")
        page.wait_text("#editor-result", f"{kind} ", "will be created")


def test_new_creates_an_object_and_replaces_none(cluster: Any, page: Any) -> None:
    page.open(f"{cluster[0].url}/#kind=addresslists&namespace=shop")
    page.click("#new-open")
    page.click("#editor-review")
    page.wait_text("#editor-result", "AddressList shop/example will be created")
    apply(cluster, address_list("example", "192.0.2.1", namespace="shop"))
    page.click("#editor-apply")
    page.wait_text("#editor-result", "exists already")
    page.click("#editor-review")
    page.wait_text("#editor-result", "exists already")
    assert cluster[0].api.get("addresslists", "example", "shop")["spec"]["networks"] == ["192.0.2.1"]

    page.type("#editor-text", page.on("#editor-text", "e.value").replace("example", "office"))
    choose(page, "Route")
    page.click("#ask-no")
    page.click("#editor-review")
    confirm(page)
    page.wait_text("#object", "AddressList shop/office")


def test_new_leads_to_the_existing_settings(cluster: Any, page: Any) -> None:
    apply(cluster, {"kind": "Settings", "metadata": {"name": "default"}, "spec": {"timeouts": {"queue": "7s"}}})
    page.open(cluster[0].url)
    page.click("#new-open")
    choose(page, "Settings")
    page.click("#editor-review")
    assert "another name" not in page.wait_text("#editor-result", "has its Settings already")
    page.click("#edit-settings")
    page.wait_text("#editor-result", "Secrets are not shown")
    page.type("#editor-text", page.on("#editor-text", "e.value").replace("7s", "8s"))
    page.click("#editor-review")
    confirm(page)
    assert cluster[0].api.call("GET", "/v1/settings/default").json()["spec"]["timeouts"] == {"queue": "8s"}
    cluster[0].api.call("DELETE", "/v1/settings/default")


def test_the_secret_of_a_token_is_shown_once(cluster: Any, page: Any) -> None:
    sign_in(cluster, page, cluster.secure.token("root", "admin"))
    page.click("#new-open")
    choose(page, "Token")
    page.click("#editor-review")
    page.click("#editor-apply")
    secret = page.wait_text("#token-secret", "skein_")
    assert cluster.secure.call("GET", "/v1", secret).json()["user"]["role"] == "viewer"
    page.click("#editor-close")
    wait_closed(page, "editor")
    assert secret not in page.run("document.documentElement.outerHTML")
    page.click("#new-open")
    choose(page, "Token")
    page.click("#editor-review")
    page.wait_text("#editor-result", "already exists")


@pytest.mark.parametrize("options, count", [([], 12), (["-n", "team"], 9)], ids=["editor", "namespace"])
def test_only_writable_kinds_are_offered(cluster: Any, page: Any, options: list[str], count: int) -> None:
    sign_in(cluster, page, cluster.secure.token(f"editor{count}", "editor", *options))
    page.click("#new-open")
    kinds = texts(page, "#editor-kind option")
    assert len(kinds) == count
    for kind in kinds:
        choose(page, kind)
        page.click("#editor-review")
        page.wait_text("#editor-result", f"{kind} ", "will be created")


@pytest.mark.parametrize("width, height", [(390, 844), (1200, 746)])
def test_the_help_follows_the_cursor(cluster: Any, page: Any, width: int, height: int) -> None:
    page.open(cluster[0].url, viewport=(width, height))
    page.click("#new-open")
    choose(page, "Backend")
    page.on("#editor-text", "e.focus(), e.setSelectionRange(e.value.length, e.value.length)")
    page.call("Input.insertText", text="    interval: ")
    page.wait_text("#editor-help", "Backend.spec.healthCheck.interval", "Default: 5s", "Range: 100ms to 1d", "rise")
    if "SKEIN_SCREENSHOTS" in os.environ:
        page.screenshot(Path(os.environ["SKEIN_SCREENSHOTS"], f"new-{width}.png"))
    assert page.run(RULES) == []
    page.call("Input.insertText", text="1s\n  constructor: ")
    page.wait_text("#editor-help", "no field constructor", "Fields of spec")
    page.type("#editor-text", "kind: toString")
    page.wait_text("#editor-help", "Name a kind")
    page.click("#editor-close")
    page.click("#ask-yes")


def test_the_field_at_the_cursor(cluster: Any, page: Any) -> None:
    page.open(cluster[0].url)
    loaded(page)
    for text, expected in (
            ("^kind: A", "A kind"), ("kind: A\nspec:\n  ho^st: a", "A spec host"),
            ("kind: A\nspec:\n  a: 1\n  ^", "A spec"),
            ("kind: A\nspec:\n  to:\n  - backend: a\n    weight: ^", "A spec to weight"),
            ("kind: A\nspec:\n  to:\n    - backend: a\n  ^tls: {}", "A spec tls"),
            ("kind: A\nspec: {to: [{backend: 'a]', weight^: 1}]}", "A spec to weight"),
            ("kind: A\nspec: {tls: {a: b}, ^}", "A spec"), ("kind: A\nspec:\n# a: {\n  path: /[a\n  b: ^", "A spec b"),
            ("kind: A\nspec:\n  body: |\n    {a: ^\n", "A spec body"),
            ("kind: A\nx: 1\n---\nspec:^\nkind: B", "B spec"),
            ('{\n  "kind": "A",\n  "spec": {\n    "host":"a^"\n  }\n}', "A spec host")):
        found = page.run(f"import('./web/field_path.js').then(m => m.fieldAt({json.dumps(text.replace('^', ''))}, "
                         f"{text.index('^')}))")
        assert " ".join([found["kind"], *found["path"]]) == expected, text
