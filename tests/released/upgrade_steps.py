"""A pytest plugin that takes two steps of docs/changelog.md for the release's tests.

It confirms a refused write, and grants a tenant the loopback address. The tests replace objects freely and have all
their endpoints there, so hundreds of them would otherwise end at their first write.
"""

import json
import os
import re

from support import client, cluster

REFUSAL = "effects that it does not spell out"
NEEDS_GRANT = re.compile(r"loopback.*skeinctl grant (\S+) ")
LOOPBACK = ["127.0.0.0/8", "::1"]
send, run = client.request, cluster.skeinctl


def grant(port, namespace):
    stored = send(port, "GET", f"/v1/namespaces/{namespace}")
    document = stored.json() if stored.status == 200 else {"kind": "Namespace", "metadata": {"name": namespace}}
    document.setdefault("spec", {})["grants"] = LOOPBACK
    send(port, "POST", "/v1/apply?accept=all", json.dumps(document).encode(), {"Content-Type": "application/json"})


def request(port, method, path, *more, **options):
    response = send(port, method, path, *more, **options)
    if response.status == 403 and (needed := NEEDS_GRANT.search(response.text)):
        grant(port, needed[1])
        response = send(port, method, path, *more, **options)
    if response.status == 409 and REFUSAL in response.text:
        return send(port, method, f"{path}{'&' if '?' in path else '?'}accept=all", *more, **options)
    return response


def skeinctl(*arguments, env=None, **options):
    result = run(*arguments, env=env, **options)
    server = options.get("server")
    port = re.search(r"http://127\.0\.0\.1:(\d+)", str((arguments, env, getattr(server, "url", server))))
    if result.returncode != 0 and port and (needed := NEEDS_GRANT.search(result.stderr)):
        grant(int(port[1]), needed[1])
        result = run(*arguments, env=env, **options)
    if port and "containers/" in os.environ.get("PYTEST_CURRENT_TEST", "") and "editor" in arguments:
        for flag in {"-n", "--namespace"} & set(arguments):  # the token of an agent, whose writes do not pass here
            grant(int(port[1]), arguments[arguments.index(flag) + 1])
    if result.returncode != 0 and REFUSAL in result.stderr:
        return run(*arguments, env={**(env or {}), "SKEIN_YES": "1"}, **options)
    return result


client.request, cluster.skeinctl = request, skeinctl
