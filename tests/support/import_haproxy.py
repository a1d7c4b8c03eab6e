"""Parts of haproxy.cfg files, and their comparison with real HAProxy."""


HEAD = "defaults\n mode http\n timeout connect 20s\n timeout client 1m\n timeout server 1m\n"
BACKENDS = "".join(f"backend {name}\n server s @{name}\n" for name in "abc")


def request(text):
    """Reads "[METHOD ]TARGET|Name: value|...". A part without a colon is the client's address."""
    first, *parts = text.split("|")
    method, _, path = first.rpartition(" ")
    headers = [tuple(part.split(": ", 1)) for part in parts if ": " in part]
    return {"method": method or "GET", "path": path,
            "headers": headers if "Host" in dict(headers) else [("Host", "a.test"), *headers],
            "source": next((part for part in parts if ": " not in part), "127.0.0.1")}


def frontends(cases, tail=BACKENDS):
    return HEAD + "".join(f"frontend f{index}\n bind @{index}\n default_backend a\n {rules}\n"
                          for index, (rules, _) in enumerate(cases)) + tail


def check(site, cases, tail=BACKENDS):
    """Each case has a frontend's rules, and maps an outcome to its requests. Both routers must agree in every part."""
    with site.both(frontends(cases, tail), len(cases)) as outcome:
        for index, (rules, expected) in enumerate(cases):
            for result, texts in expected.items():
                assert [outcome(index, **request(text)) for text in texts] == [result] * len(texts), rules
