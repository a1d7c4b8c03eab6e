"""The ModSecurity switches of ingress-nginx, in the controller."""

import contextlib
import types

import pytest

from gateways import open_site
from objects import make, nginx, service
from support.proxy_driver import Script

SPACE = "modsecurity"
DENY = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n\x08\x02\x10\x96\x03"  # with status 406


@pytest.fixture(scope="module")
def site(kube, pods, tmp_path_factory):
    for opened in open_site(kube, pods, tmp_path_factory.mktemp("tier"), SPACE, "--configmap",
                            f"{SPACE}-other/settings", "--waf-service", f"{SPACE}-other/waf:80"):
        kube.apply(make("ConfigMap", f"{SPACE}-other", "settings", data={
            "enable-modsecurity": "true", "modsecurity-snippet": "SecRuleEngine On"}))
        yield opened
        opened.clear()


def test_ingresses_are_checked_by_the_service_of_another_namespace(site, pods):
    with contextlib.closing(Script(answer=DENY, host=pods[0].ip)) as waf:
        site.apply(*service(site.other, "waf", types.SimpleNamespace(ip=pods[0].ip, port=waf.port)),
                   nginx(site, "global", {}), nginx(site, "off", {"enable-modsecurity": "false"}),
                   nginx(site, "detect", {"modsecurity-snippet": "SecRuleEngine DetectionOnly"}),
                   nginx(site, "custom", {"modsecurity-snippet": 'SecRule ARGS x "id:1,deny"'}))
        site.expect({"global/": 406, "off/": "p0", "detect/": "p0", "custom/": 403})
