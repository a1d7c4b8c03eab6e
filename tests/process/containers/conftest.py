"""Machines with a scripted engine and an agent. Each test has a namespace and a token of its own."""

import contextlib
import itertools

import pytest

from support.docker_agent import Agent, Engine
from support.origin import Origin
from support.wait import until

_NUMBERS = itertools.count(1)


class Fleet:
    def __init__(self, nodes, folder, stack, grants=("127.0.0.0/8", "::1")):
        self.nodes, self.folder, self.stack = list(nodes), folder, stack
        self.node = self.nodes[0]
        self.namespace = f"team{next(_NUMBERS)}"
        self.host = f"{self.namespace}.test"
        made = self.node.ctl("token", "create", "--role", "editor", "-n", self.namespace, "--wait", self.namespace)
        assert made.returncode == 0, made.stderr
        self.token = made.stdout.strip()
        self.agents = []
        if grants:
            self.node.api.grant(self.namespace, *grants)

    def machine(self, *options, engine=None, address=("--machine-address", "127.0.0.1")):
        """Returns the engine, once its agent has listed it. Each agent begins with another node."""
        engine = engine or Engine()
        self.stack.callback(engine.close)
        number = len(self.agents)
        urls = [node.url for node in self.nodes[number:] + self.nodes[:number]]
        agent = Agent(f"unix://{engine.socket}", self.folder / f"agent{number}.log", "-n", self.namespace,
                      "--machine", f"m{number + 1}", "--entrypoint", "web=http", "--entrypoint", "websecure=https",
                      *address, *options, "--server", ",".join(urls), token=self.token)
        self.stack.callback(lambda: print(agent.log()))
        self.stack.callback(agent.stop)
        self.agents.append(agent)
        until(lambda: "connected to the engine" in agent.log() and "connected to Skein" in agent.log(), "it connects")
        return engine

    def origin(self, name, **options):
        origin = Origin(name, **options)
        self.stack.callback(origin.close)
        return origin

    def objects(self, kind):
        return {item["metadata"]["name"]: item for item in self.node.api.list(kind, f"?namespace={self.namespace}")}

    def delete_objects(self):
        for kind in ("routes", "tcproutes", "udproutes", "endpoints", "backends"):
            for name in self.objects(kind):
                self.node.api.delete(kind, name, self.namespace, expect=(200, 204, 404), ack="1")

    def await_status(self, status, path="/", host=None, **options):
        def check():
            answer = self.node.get(host or self.host, path, **options)
            assert answer.status == status, answer
            return answer
        return until(check, f"{path} gets {status}")


@pytest.fixture
def make_fleet(tmp_path, make_cluster):
    with contextlib.ExitStack() as stack:
        yield lambda nodes, **options: Fleet(nodes, tmp_path, stack, **options)


@pytest.fixture
def fleet(make_fleet, shared):
    """The objects go after the agents have stopped. Their problems would leave no room for later tests' notices."""
    made = make_fleet(shared)
    made.stack.callback(made.delete_objects)
    return made
