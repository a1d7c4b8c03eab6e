"""The global settings in the ConfigMap of ingress-nginx."""

import pytest

from support.auth import Server, send
from support.import_kube import config, ingress, pods, run, specs


def test_global_access_rules_apply_unless_an_ingress_overrides_them(make_cluster):
    node = make_cluster(1).start()[0]
    local = {"allowlist-source-range": "127.0.0.0/8"}
    with Server() as web:
        web.responses["/global"] = (401, [], "")
        bare = ingress("bare", "bare")
        del bare["metadata"]["annotations"]
        node.api.apply(run([
            bare, ingress("local", "local", annotations={**local, "enable-global-auth": "true"}),
            ingress("exempt", "exempt", annotations={**local, "enable-global-auth": "false"}),
            ingress("own", "own", annotations={**local, "auth-url": f"http://{web.address}/own"}),
            ingress("admin", "exempt", "/admin"), *pods("a", web.server_port),
            config({"whitelist-source-range": "192.0.2.0/24", "global-auth-url": f"http://{web.address}/global"},
                   name="any-name")]).stdout)
        assert [send(node, host).status for host in ("bare", "local", "exempt", "own")] == [403, 401, 200, 200]
        assert [send(node, "exempt", path=path).status for path in ("/a%2Fb", "//admin")] == [200, 403]


def test_other_settings_are_inherited_or_reported():
    result = run([config({"block-cidrs": "192.0.2.1", "proxy-body-size": "2k", "keep-alive": "75", "http-snippet": ""}),
                  config({"plugins": "x", "proxy-body-size": "1"}, name="application"),
                  ingress("app", "app.test", annotations={"denylist-source-range": "192.0.2.2"})])
    [spec] = specs(result, "Route")
    assert spec["denyFrom"] == ["192.0.2.1", "192.0.2.2"] and int(spec["limits"]["bodyBytes"]) == 2048
    assert "keep-alive is ignored" in result.stderr and "application" not in result.stderr


@pytest.mark.parametrize("data, message", [
    ({"server-snippet": "deny all;"}, "server-snippet"), ({"block-user-agents": "~("}, "block-user-agents"),
    ({"global-auth-url": "http://a.test/$uri"}, "auth-url"), ({"enable-modsecurity": "true"}, "modsecurity"),
    ({"global-auth-url": "http://a.test", "global-auth-snippet": "x"}, "auth-snippet"),
    ({"whitelist-source-range": "office"}, "office"), ({"whitelist-source-range": ["192.0.2.1"]}, "whitelist"),
    ({"block-cidrs": "192.0.2.2"}, "two values")])
def test_a_lost_global_rule_denies_requests(data, message):
    result = run([ingress("app", "app.test"), config({"block-cidrs": "192.0.2.1"}, "other"), config(data)], code=1)
    assert any(message in line for line in result.stderr.splitlines() if "error:" in line)
    assert [spec["respond"]["status"] for spec in specs(result, "Route")] == [403]


@pytest.mark.parametrize("switch, expected", [("true", None), ("false", False)])
def test_the_opentelemetry_switches_are_accepted(switch, expected):
    annotations = {"enable-opentelemetry": switch, "opentelemetry-trust-incoming-span": "false"}
    result = run([config({"enable-opentelemetry": "true", "otlp-collector-host": "collector.test"}),
                  ingress("app", "app.test", annotations=annotations)])
    [spec] = specs(result, "Route")
    assert spec["to"] and spec.get("tracing") is expected
    assert ("Settings.tracing" in result.stderr) == (switch == "true")
