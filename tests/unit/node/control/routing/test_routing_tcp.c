/*
 * TcpRoutes and UdpRoutes: who has a port, what the data plane is told, and what the status says.
 */
#include "tests/support/unit.h"

#include "tests/unit/node/control/routing/fake_proxy.h"

#include "node/base/mem.h"
#include "node/control/cluster/objects.h"
#include "node/control/cluster/owner_view.h"
#include "node/control/routing/routing.h"
#include "node/control/status/status.h"
#include "tests/unit/proto/objects.h"

#include <stdio.h>

/* ---- a node without its network ---- */

static struct objects *objects;
static struct routing *routing;
static uint64_t hlc;
static Skein__TcpRouteStatus *status; /* of the last look; owned by the object */

static int begin(void **state)
{
    (void)state;
    hlc = 1000;
    objects = objects_new();
    routing = routing_new();
    routing_attach(routing, fake_proxy());
    return 0;
}

static int finish(void **state)
{
    (void)state;
    routing_free(routing);
    objects_free(objects);
    fake_proxy_finish();
    return 0;
}

static void put(const char *kind_name, const char *id, ProtobufCMessage *message)
{
    const struct kind *kind = kind_by_name(kind_name);
    uint8_t *bytes = NULL;
    size_t len = 0;
    if (message != NULL) {
        assert_int_equal(object_pack(kind, message, &bytes, &len, NULL), RC_OK);
    }
    hlc += 1 << 16;
    struct row row = {.kind = kind->number,
                      .id = id,
                      .id_len = (uint16_t)strlen(id),
                      .hlc = hlc,
                      .created_hlc = hlc,
                      .flags = message == NULL ? ROW_TOMBSTONE : 0,
                      .value = bytes,
                      .value_len = (uint32_t)len};
    struct objects_change change;
    objects_apply(objects, &row, &change);
    routing_change(routing, change.now, change.before);
    objects_change_done(&change);
    mem_free(bytes);
}

/* change: what the test wants otherwise; NULL: nothing. */
static void put_tcp(const char *name, uint32_t port, void (*change)(Skein__TcpRouteSpec *spec))
{
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    metadata.namespace_ = unconst("shop");
    metadata.name = unconst(name);
    Skein__Target first = SKEIN__TARGET__INIT;
    first.backend = unconst("db");
    Skein__Target second = SKEIN__TARGET__INIT;
    second.backend = unconst("spare");
    second.has_weight = true;
    second.weight = 7;
    Skein__Target *targets[] = {&first, &second};
    Skein__TcpRouteSpec spec = SKEIN__TCP_ROUTE_SPEC__INIT;
    spec.has_port = true;
    spec.port = port;
    spec.to = targets;
    spec.n_to = 2;
    if (change != NULL) {
        change(&spec);
    }
    Skein__TcpRoute route = SKEIN__TCP_ROUTE__INIT;
    route.metadata = &metadata;
    route.spec = &spec;
    char id[64];
    (void)snprintf(id, sizeof(id), "shop/%s", name);
    put("TcpRoute", id, &route.base);
}

static void apply(const char *kind, const char *name, const char *spec)
{
    bool has_namespace = kind_by_name(kind)->namespaced;
    char *text = mem_printf("kind: %s\nmetadata: {name: %s%s}\nspec: {%s}", kind, name,
                            has_namespace ? ", namespace: shop" : "", spec);
    char *id = mem_printf("%s%s", has_namespace ? "shop/" : "", name);
    struct object_message *message = object_of(text, NULL);
    put(kind, id, &message->base);
    message_free(&message->base);
    mem_free(id);
    mem_free(text);
    routing_flush(routing);
}

static void look_at(const char *kind, const char *id)
{
    const struct object *object = objects_find(objects, kind_by_name(kind), id);
    assert_non_null(object);
    status_fill(routing, NULL, object);
    status = (Skein__TcpRouteStatus *)object->message->status;
    assert_non_null(status);
}

static void look(const char *id)
{
    look_at("TcpRoute", id);
}

/* ---- tests ---- */

static void a_port_opens_changes_and_closes(void **state)
{
    (void)state;
    put_tcp("db", 5432, NULL);
    routing_flush(routing);
    assert_true(fake_port(5432)->open);
    assert_string_equal(fake_port(5432)->route, "shop/db");
    assert_int_equal(fake_port(5432)->targets, 2);
    assert_int_equal(fake_port(5432)->weight, 7);
    assert_int_equal(fake_port(5432)->attempts, 99);
    look("shop/db");
    assert_true(status->admitted);
    assert_int_equal(status->reason, SKEIN__TCP_ROUTE_STATUS__REASON__Admitted);
    assert_int_equal(status->n_missing_backends, 2);
    assert_string_equal(status->missing_backends[1], "spare");

    put_tcp("db", 5433, NULL);
    routing_flush(routing);
    assert_false(fake_port(5432)->open);
    assert_true(fake_port(5433)->open);

    put("TcpRoute", "shop/db", NULL);
    routing_flush(routing);
    assert_false(fake_port(5433)->open);
    assert_int_equal(fake.tcp_removals, 2);
}

static void ask_for_much(Skein__TcpRouteSpec *spec)
{
    static Skein__Duration hour = SKEIN__DURATION__INIT;
    hour.has_ms = true;
    hour.ms = 3600000;
    static Skein__Timeouts timeouts = SKEIN__TIMEOUTS__INIT;
    timeouts.tunnel = timeouts.client_fin = &hour;
    static Skein__TcpRouteLimits limits = SKEIN__TCP_ROUTE_LIMITS__INIT;
    limits.has_connections = true;
    limits.connections = 5;
    static Skein__Retries retries = SKEIN__RETRIES__INIT;
    retries.has_attempts = true;
    retries.attempts = 0;
    static char *allowed[] = {(char *)(uintptr_t) "10.0.0.0/8"};
    spec->timeouts = &timeouts;
    spec->limits = &limits;
    spec->retries = &retries;
    spec->allow_from = allowed;
    spec->n_allow_from = 1;
    spec->has_access_log = true;
    spec->access_log = false;
}

static void policies_are_handed_over(void **state)
{
    (void)state;
    put_tcp("db", 5432, ask_for_much);
    routing_flush(routing);
    assert_int_equal(fake_port(5432)->timeouts.tunnel_ms, 3600000);
    assert_int_equal(fake_port(5432)->timeouts.client_fin_ms, 3600000);
    assert_int_equal(fake_port(5432)->timeouts.connect_ms, 0);
    assert_int_equal(fake_port(5432)->connections_max, 5);
    assert_int_equal(fake_port(5432)->attempts, 0);
    assert_int_equal(fake_port(5432)->allowed, 1);
    assert_true(fake_port(5432)->log_off);
}

static void the_oldest_has_the_port(void **state)
{
    (void)state;
    put_tcp("old", 7000, NULL);
    put_tcp("new", 7000, NULL);
    routing_flush(routing);
    assert_string_equal(fake_port(7000)->route, "shop/old");
    look("shop/new");
    assert_false(status->admitted);
    assert_int_equal(status->reason, SKEIN__TCP_ROUTE_STATUS__REASON__PortAlreadyClaimed);
    assert_string_equal(status->claimed_by, "shop/old");

    put("TcpRoute", "shop/old", NULL);
    routing_flush(routing);
    assert_string_equal(fake_port(7000)->route, "shop/new");
    assert_int_equal(fake.tcp_removals, 0); /* it stayed open */
    look("shop/new");
    assert_true(status->admitted);
    assert_null(status->claimed_by);
}

static void a_port_that_is_taken_is_tried_again(void **state)
{
    (void)state;
    fake.tcp_result = RC_BUSY;
    routing_tcp_own_port(routing, 7946, "cluster.bind");
    put_tcp("db", 7946, NULL);
    put_tcp("other", 7001, NULL);
    routing_flush(routing);
    look("shop/db");
    assert_false(status->admitted);
    assert_int_equal(status->reason, SKEIN__TCP_ROUTE_STATUS__REASON__PortNotAvailable);
    assert_string_equal(status->message,
                        "port 7946 is taken (a port of this node itself: cluster.bind)");
    look("shop/other");
    assert_string_equal(status->message, "port 7001 is taken");
    size_t before = fake.tcp_calls;
    fake.tcp_result = RC_OK;
    for (int i = 0; i < 10 && !fake_port(7001)->open; i++) {
        routing_tcp_tick(routing);
        routing_flush(routing);
    }
    assert_int_equal(fake.tcp_calls, before + 2);
    look("shop/db");
    assert_true(status->admitted);
    for (int i = 0; i < 10; i++) {
        routing_tcp_tick(routing);
        routing_flush(routing);
    }
    assert_int_equal(fake.tcp_calls, before + 2); /* an open port is left alone */
}

static void without_addresses_it_is_not_tried_again(void **state)
{
    (void)state;
    fake.tcp_result = RC_UNSUPPORTED;
    put_tcp("db", 5432, NULL);
    routing_flush(routing);
    for (int i = 0; i < 10; i++) {
        routing_tcp_tick(routing);
        routing_flush(routing);
    }
    assert_int_equal(fake.tcp_calls, 1);
    look("shop/db");
    assert_int_equal(status->reason, SKEIN__TCP_ROUTE_STATUS__REASON__PortNotAvailable);
}

/* As nodes with other rules may write them. */
static void drop_port(Skein__TcpRouteSpec *spec)
{
    spec->port = 70000;
}

static void rate_by_header(Skein__TcpRouteSpec *spec)
{
    static Skein__RateLimit limit = SKEIN__RATE_LIMIT__INIT;
    limit.has_requests = limit.has_key = true;
    limit.requests = 1;
    limit.key = SKEIN__RATE_LIMIT__KEY__Header;
    limit.header = unconst("x-a");
    spec->rate_limit = &limit;
}

static void what_is_not_understood_is_not_served(void **state)
{
    (void)state;
    put_tcp("bad", 1, drop_port);
    routing_flush(routing);
    look("shop/bad");
    assert_int_equal(status->reason, SKEIN__TCP_ROUTE_STATUS__REASON__Invalid);
    assert_int_equal(fake.tcp_calls, 0);

    put_tcp("limited", 6000, NULL);
    routing_flush(routing);
    assert_true(fake_port(6000)->open);
    put_tcp("limited", 6000, rate_by_header);
    routing_flush(routing);
    assert_false(fake_port(6000)->open);
    look("shop/limited");
    assert_false(status->admitted);
    assert_int_equal(status->reason, SKEIN__TCP_ROUTE_STATUS__REASON__Invalid);
    assert_non_null(strstr(status->message, "rateLimit.key"));
}

static void tcp_and_udp_share_a_name_and_a_number(void **state)
{
    (void)state;
    put_tcp("dns", 53, NULL);
    apply("UdpRoute", "dns",
          "port: 53, to: [{backend: b}], idleTimeout: 5s, responses: 0, allowFrom: [10.0.0.0/8], "
          "limits: {flows: 9, flowsPerClient: 2}, accessLog: false");
    const struct fake_port *udp = fake_port(FAKE_UDP + 53);
    assert_true(fake_port(53)->open && udp->open && udp->log_off && udp->udp.has_responses);
    assert_int_equal(udp->allowed, 1);
    assert_int_equal(udp->udp.idle_ms, 5000);
    assert_int_equal(udp->udp.flows, 9);
    assert_int_equal(udp->udp.flows_per_client, 2);

    apply("UdpRoute", "younger", "port: 53, to: [{backend: b}]");
    look_at("UdpRoute", "shop/younger");
    assert_int_equal(status->reason, SKEIN__TCP_ROUTE_STATUS__REASON__PortAlreadyClaimed);
    put("UdpRoute", "shop/dns", NULL);
    routing_flush(routing);
    assert_string_equal(udp->route, "shop/younger");
    assert_false(udp->udp.has_responses);
    assert_string_equal(fake_port(53)->route, "shop/dns");
    put("TcpRoute", "shop/dns", NULL);
    routing_flush(routing);
    assert_true(!fake_port(53)->open && udp->open);
}

static void a_backend_serves_only_its_protocol(void **state)
{
    (void)state;
    apply("TcpRoute", "r", "port: 53, to: [{backend: b}]");
    apply("UdpRoute", "r", "port: 53, to: [{backend: b}]");
    for (int round = 0; round < 4; round++) {
        bool is_udp = round % 2 == 1;
        apply("Backend", "b", is_udp ? "protocol: Udp" : "protocol: Tcp");
        assert_int_equal(strcmp(fake_port(FAKE_UDP + 53)->target->name, "shop/b") == 0, is_udp);
        assert_int_equal(strcmp(fake_port(53)->target->name, "shop/b") == 0, !is_udp);
        look_at(is_udp ? "TcpRoute" : "UdpRoute", "shop/r");
        assert_int_equal(status->n_missing_backends, 0);
        assert_int_equal(status->n_warnings, 1);
        assert_non_null(strstr(status->warnings[0], "protocol Udp"));
    }
}

static void udp_routes_stay_off_the_ports_of_the_node(void **state)
{
    (void)state;
    routing_udp_own_port(routing, 7946, "cluster.bind");
    routing_tcp_own_port(routing, 443, "listen.https");
    apply("UdpRoute", "gossip", "port: 7946, to: [{backend: b}]");
    assert_int_equal(fake.tcp_calls, 0);
    look_at("UdpRoute", "shop/gossip");
    assert_int_equal(status->reason, SKEIN__TCP_ROUTE_STATUS__REASON__PortNotAvailable);
    assert_non_null(strstr(status->message, "cluster.bind"));

    apply("UdpRoute", "quic", "port: 443, to: [{backend: b}]");
    assert_true(fake_port(FAKE_UDP + 443)->open);
    apply("Settings", "default", "tls: {http3: true}");
    assert_false(fake_port(FAKE_UDP + 443)->open);
    put("Settings", "default", NULL);
    routing_flush(routing);
    assert_true(fake_port(FAKE_UDP + 443)->open);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_port_opens_changes_and_closes, begin, finish),
        cmocka_unit_test_setup_teardown(policies_are_handed_over, begin, finish),
        cmocka_unit_test_setup_teardown(the_oldest_has_the_port, begin, finish),
        cmocka_unit_test_setup_teardown(a_port_that_is_taken_is_tried_again, begin, finish),
        cmocka_unit_test_setup_teardown(without_addresses_it_is_not_tried_again, begin, finish),
        cmocka_unit_test_setup_teardown(what_is_not_understood_is_not_served, begin, finish),
        cmocka_unit_test_setup_teardown(tcp_and_udp_share_a_name_and_a_number, begin, finish),
        cmocka_unit_test_setup_teardown(a_backend_serves_only_its_protocol, begin, finish),
        cmocka_unit_test_setup_teardown(udp_routes_stay_off_the_ports_of_the_node, begin, finish),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
