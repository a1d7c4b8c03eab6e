"""TypeScript clients that two generators make of /openapi.json compile and work against a node."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from support.cluster import TOP, Cluster
from support.wait import SLOW

MODULES = Path(TOP, "build/openapi-clients/node_modules")
SOURCES = Path(__file__).with_name("clients")
pytestmark = [pytest.mark.scale,
              pytest.mark.skipif(not MODULES.exists(), reason="tests/run.sh --ci installs the client generators")]

VALIDATE = """
const {createConfig, lintFromString} = require("@redocly/openapi-core");
const rules = ["struct", "no-unresolved-refs", "no-enum-type-mismatch", "no-identical-paths", "security-defined",
               "operation-operationId-unique", "operation-parameters-unique", "path-parameters-defined"];
createConfig({rules: Object.fromEntries(rules.map((rule) => [rule, "error"]))})
  .then((config) => lintFromString({source: require("fs").readFileSync(process.argv[1], "utf8"), config}))
  .then((problems) => problems.forEach((problem) => console.log(problem.message, problem.location[0].pointer)));
"""


def run(folder, *command):
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120 * SLOW)
    assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
    return result.stdout


@pytest.fixture(name="node", scope="module")
def fixture_node(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("node"), 1).start()
    yield cluster[0]
    cluster.stop()


@pytest.fixture(name="project", scope="module")
def fixture_project(node, tmp_path_factory):
    folder = tmp_path_factory.mktemp("clients")
    shutil.copytree(SOURCES, folder, dirs_exist_ok=True)
    (folder / "node_modules").symlink_to(MODULES)
    (folder / "openapi.json").write_text(node.api.call("GET", "/openapi.json", expect=200).text)
    run(folder, MODULES / ".bin/openapi-typescript", "openapi.json", "-o", "schema.ts")
    run(folder, MODULES / ".bin/swagger-typescript-api", "generate", "-p", "openapi.json", "-o", ".")
    client = folder / "Api.ts"
    client.write_text(client.read_text().replace("// @ts-nocheck", ""))
    run(folder, MODULES / ".bin/tsc", "--strict", "--target", "es2022", "--module", "node16", "--skipDefaultLibCheck",
        "fetch.ts", "swagger.ts")
    return folder


@pytest.mark.parametrize("client", ["fetch", "swagger"])
def test_a_generated_client_works(node, project, client):
    assert not re.search(r"\bas \w|\bany\b|@ts-ignore", (SOURCES / f"{client}.ts").read_text())
    token = node.api.call("POST", "/v1/tokens", {"metadata": {"name": f"{client}-admin"}, "spec": {"role": "Admin"}},
                          expect=201).json()["secret"]
    run(project, "node", "-e", f"require('./{client}.js').run('{node.url}', '{token}')")
    routes = node.api.call("GET", f"/v1/namespaces/{client}/routes").json()["items"]
    assert [route["metadata"]["name"] for route in routes] == ["b", "c"]


def test_an_outside_validator_accepts_the_document(project):
    (project / "wrong.json").write_text((project / "openapi.json").read_text().replace('"summary"', '"summery"', 1))
    assert run(project, "node", "-e", VALIDATE, "openapi.json") == ""
    assert "summery" in run(project, "node", "-e", VALIDATE, "wrong.json")
