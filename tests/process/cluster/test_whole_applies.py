"""On every node, an apply takes effect whole or not at all, and after everything that its writer had seen."""

import pytest

from support import gossip_filter
from support.api import backend, documents, route
from support.guarded import filler, never_open, open_route, protected_route
from support.netns import private_network
from support.size import sized
from support.wait import until

PAUSE = sized(0.005, 0)


@pytest.fixture(name="network")
def _network():
    with private_network():
        yield


@pytest.fixture(name="nodes")
def _nodes(network, make_cluster, make_origin):
    cluster = gossip_filter.start_all(make_cluster(sized(3, 8), workers=1))
    cluster[0].api.apply(documents(backend("web", make_origin("web").address)))
    yield cluster
    gossip_filter.drop()


def wait_served(nodes, host):
    until(lambda: all(node.get(host).status == 200 and node.get(host, "/admin").status == 403 for node in nodes),
          f"the nodes serve {host}", 40)


def test_no_node_serves_a_part_of_an_apply_or_a_later_apply_first(nodes):
    for turn, writer in enumerate(nodes.nodes[:sized(2, 4)]):
        whole, ordered, wild = (f"{name}{turn}" for name in ("whole", "ordered", "wild"))
        targets = [(f"{whole}.test", "/admin"), (f"{ordered}.test", "/admin"), (f"admin.{wild}.test", "/")]
        with never_open(nodes, lambda: targets, PAUSE):
            writer.api.apply(documents(open_route(whole, f"{whole}.test"), *filler(whole, sized(100, 300)),
                                       protected_route(whole, f"{whole}.test")), ack=None)
            wait_served(nodes, f"{whole}.test")

            writer.api.apply(documents(protected_route(ordered, f"{ordered}.test", large=turn % 2 == 0)), ack=None)
            writer.api.apply(documents(open_route(ordered, f"{ordered}.test")), ack=None)
            wait_served(nodes, f"{ordered}.test")

            # Both orders, because the data plane must not depend on which host it compiles first.
            first, last = (f"a{wild}", f"z{wild}")[::1 if turn % 2 else -1]
            both = [open_route(first, f"*.{wild}.test"), *filler(wild, sized(300, 600)),
                    protected_route(last, f"admin.{wild}.test", "/")]
            writer.api.apply(documents(*both[::1 if turn % 2 else -1]), ack=None)
            until(lambda: all(node.get(f"www.{wild}.test").status == 200 for node in nodes), "the wildcard serves")


def test_new_endpoints_are_not_reached_through_the_previous_rules(nodes, make_origin):
    secret = make_origin("secret")
    nodes[0].api.apply(documents(backend("app", "127.0.0.1:9"), route("app", "app.test", "app")))
    with never_open(nodes, lambda: [("app.test", "/")], PAUSE):
        nodes[0].api.apply(documents(backend("app", secret.address), *filler("app", sized(400, 1000)),
                                     route("app", "app.test", "app", allowFrom=["10.0.0.0/8"])), ack=None)
        until(lambda: all(node.get("app.test").status == 403 for node in nodes), "the route is protected", 40)


def test_a_write_that_compiles_in_slices_is_served_when_it_is_acknowledged(make_cluster, make_origin):
    pair = make_cluster(2, workers=1).start()
    routes = [route(f"r{i}", f"h{i}.test", "web", aliases=[f"a{j}.h{i}.test" for j in range(30)]) for i in range(200)]
    pair[0].api.apply(documents(backend("web", make_origin("web").address), *routes))
    for ack, denied, status in (("all", "test", 404), ("1", "example", 200)):
        pair[0].api.put("settings", "default", {"admission": {"deniedDomains": [denied]}}, ack=ack)
        node = pair[1 if ack == "all" else 0]
        assert [node.get(host).status for host in ("h0.test", "h199.test")] == [status] * 2


def test_a_writer_that_dies_during_the_transfer_leaves_nothing_behind(nodes):
    writer, *peers = nodes
    before = [peer.api.metric("skein_gossip_rows_received_total") for peer in peers]
    gossip_filter.drop(f"tcp sport {writer.gossip_port} ct reply bytes > 150000",
                       *gossip_filter.rules(nodes, writer, "tcp", "out"))
    with never_open(peers, lambda: [("shop.test", "/admin")], pause=sized(0.02, 0.005)):
        writer.api.apply(documents(open_route("a", "shop.test"), *filler("m", 2500), protected_route("z", "shop.test")),
                         ack=None)
        until(lambda: any(peer.api.metric("skein_gossip_rows_received_total") > count + 200
                          for peer, count in zip(peers, before)), "the transfer has begun", 20)
        writer.kill()
        until(lambda: all(member["state"] == "dead" for peer in peers for member in peer.api.cluster()["members"]
                          if member["name"] == writer.name), "the writer is dead", 30)
        peers[0].kill()
        gossip_filter.start_marked(peers[0], nodes.others(peers[0])).wait_ready()
        peers[1].api.apply(documents(route("later", "later.test", "web")))
        for peer in peers:
            assert [item["metadata"]["name"] for item in peer.api.list("routes")] == ["later"]

        gossip_filter.drop()  # only now, because the kernel would still send what the dead writer had queued
        gossip_filter.start_marked(writer, nodes.others(writer)).wait_ready()
        wait_served(nodes, "shop.test")


def test_a_node_without_tcp_holds_back_all_that_follows_a_write_it_lacks(nodes):
    first, second, *_, filtered = nodes
    gossip_filter.drop(*gossip_filter.rules(nodes, filtered, "tcp"))
    with never_open(nodes, lambda: [("same.test", "/admin"), ("other.test", "/admin")], pause=sized(0.02, 0.005)):
        first.api.apply(documents(*(protected_route(name, f"{name}.test", large=True) for name in ("same", "other"))),
                        ack=None)
        first.api.apply(documents(open_route("same", "same.test")), ack=None)
        wait_served([second], "same.test")
        second.api.apply(documents(open_route("other", "other.test")), ack=None)
        wait_served(nodes.nodes[:-1], "other.test")
        until(lambda: filtered.api.metric("skein_gossip_rumours_received_total") >= 2
              and filtered.api.metric("skein_gossip_syncs_cut_total") >= 1, "it has tried to fetch the write", 30)
        assert [filtered.get(host).status for host in ("same.test", "other.test")] == [404, 404]
        gossip_filter.drop()
        wait_served(nodes, "same.test")
        wait_served(nodes, "other.test")
