"""The command of the chart's Job creates the Secrets that are missing, and never replaces a cluster key."""

import base64
import json
import pathlib

import pytest

import lab

NAMES = {"key", "admin-server", "admin-client"}


@pytest.fixture(name="create")
def fixture_create(kube, ns):
    def create(user=None):
        path = pathlib.Path(kube.kubeconfig(user))
        config = json.loads(path.read_text())
        config["contexts"][0]["context"]["namespace"] = ns
        path.write_text(json.dumps(config))
        return lab.run_controller("--kubeconfig", path, "--create-key-secret=key", "--create-admin-secrets=admin")

    return create


def secrets(kube, ns):
    return {item["metadata"]["name"]: {key: base64.b64decode(value) for key, value in item["data"].items()}
            for item in kube.list("Secret", ns)}


def assert_complete(found):
    assert set(found) == NAMES and found["key"]["cluster.key"]
    server, client = found["admin-server"], found["admin-client"]
    assert server["ca.crt"] == client["tls.crt"] != server["tls.crt"] == client["ca.crt"]


def test_a_second_run_changes_nothing(kube, ns, create):
    assert create().returncode == 0
    before = secrets(kube, ns)
    assert_complete(before)
    assert create().returncode == 0 and secrets(kube, ns) == before


@pytest.mark.parametrize("lost", ["admin-server", "admin-client"])
def test_a_lost_certificate_renews_the_pair_but_not_the_key(kube, ns, create, lost):
    assert create().returncode == 0
    before = secrets(kube, ns)
    kube.delete("Secret", lost, ns)
    assert create().returncode == 0
    after = secrets(kube, ns)
    assert_complete(after)
    assert [name for name in NAMES if after[name] == before[name]] == ["key"]


def test_a_refusal_names_the_secret(kube, ns, create):
    kube.apply({"kind": "ServiceAccount", "metadata": {"name": "powerless", "namespace": ns}})
    result = create({"token": kube.token("powerless", ns)})
    assert result.returncode != 0 and "Secret key: " in result.stderr and "forbidden" in result.stderr
    assert not secrets(kube, ns)
