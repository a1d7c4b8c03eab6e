"""A group or variable in a redirect cannot send the client to a host that the route does not name."""

import pytest

from support.api import backend, route
from support.echo import Echo, ok

CASES = [
    ("/$1", "/old/(.*)", "/old//elsewhere.example/", "/elsewhere.example/"),
    ("/$1", "/old/(.*)", "/old/a//b", "/a//b"),
    ("/$1/$2", "/old/(a*)-(.*)", "/old/-elsewhere.example", "/elsewhere.example"),
    ("$1", "/old(.*)", "/old//elsewhere.example", "/elsewhere.example"),
    ("https://example.com$1", "/old(.*)", "/old/a@b", "https://example.com/a@b"),
    ("https://example.com$1", "/old(.*)", "/old@elsewhere.example", "https://example.com/@elsewhere.example"),
    ("https://example.com$1", "/old(.*)", "/old.elsewhere.example", "https://example.com/.elsewhere.example"),
    ("//example.com$1.html", "/old(.*)", "/old.elsewhere.example/", "//example.com/.elsewhere.example/.html"),
    ("https://%{host}$1", "/old(.*)", "/old.elsewhere.example", "https://a.test/.elsewhere.example"),
    ("https://example.com:$1", "/old/(.*)", "/old/8443/a", "https://example.com:8443/a"),
    ("https://example.com:$1", "/old/(.*)", "/old/1@elsewhere.example", "https://example.com:/1@elsewhere.example"),
    ("https://$1.example.com/", "/old/(.*)", "/old/shop", "https://shop.example.com/"),
    ("https://app$1.example.com/", "/old/(.*)", "/old/7", "https://app7.example.com/"),
    ("https://$1.example.com/", "/old/(.*)", "/old/elsewhere.example/", "https://elsewhere.example%2F.example.com/"),
    ("https://$1/%20", "/old/(.*)", "/old/mirror.example/a", "https://mirror.example/a/%20"),
]


@pytest.fixture(name="app", scope="module")
def fixture_app(site):
    app = site.closing(Echo())
    site.apply(backend("app", app.address))
    return app


def location(site, target):
    return site.front.get("a.test", target).headers["Location"]


@pytest.mark.parametrize("url, pattern, target, expected", [
    *CASES, ("$1", "/old/(.*)", "/old/https://elsewhere.example/", "/https://elsewhere.example/"),
    ("$1$2", "/old/(.*)-(.*)", "/old/http-:elsewhere.example", "/http:elsewhere.example"),
    ("$1", "/old/(.*)", "/old/a/b:c", "a/b:c"), ("$1://example.com/", "/(https?)", "/http", "http://example.com/")])
def test_the_url_of_a_redirect(site, url, pattern, target, expected):
    url = url.replace("%20", "%%20")
    site.apply(route("a", "a.test", path=pattern, pathType="Regex", redirect={"url": url}))
    assert location(site, target) == expected


@pytest.mark.parametrize("url, pattern, sent, expected", [
    *CASES, ("/$1", "/old/(.*)", "/old/\\elsewhere.example", "/elsewhere.example"),
    ("$1/$$%%", "(.*)", "//cdn.example", "//cdn.example/$%%")])
def test_a_rewritten_location(site, app, url, pattern, sent, expected):
    app.answers["/"] = ok(b"", f"Location: {sent}", status="302 Found")
    site.apply(route("a", "a.test", "app", rewrite={"location": [{"match": pattern, "replace": url}]}))
    assert location(site, "/") == expected


@pytest.mark.parametrize("spec, expected", [
    ({"redirect": {"url": "%{path}/"}}, "/elsewhere.example/"),
    ({"redirect": {"url": "/%{request.query.to}"}}, "/elsewhere.example"),
    ({"redirect": {"replacePrefix": "/"}}, "http://a.test/"),
    ({"redirect": {"replacePath": "/$1"}, "path": "/(.*)", "pathType": "Regex"}, "http://a.test/"),
    ({"to": [{"backend": "app"}],
      "auth": {"forward": {"backend": "app", "path": "/auth", "signIn": "%{auth.header.x-a}", "signInParameter": ""}}},
     "//login.example/"),
    ({"to": [{"backend": "app"}],
      "auth": {"forward": {"backend": "app", "path": "/auth", "signIn": "/%{request.target}", "signInParameter": ""}}},
     "/elsewhere.example"),
])
def test_variables_fields_and_sign_in_pages(site, app, spec, expected):
    app.answers["/auth"] = ok(b"", "X-A: //login.example/", status="401 Unauthorized")
    site.apply(route("a", "a.test", **spec))
    assert location(site, "//elsewhere.example?to=/elsewhere.example").startswith(expected)
