/*
 * routing: what the data plane is told, against a fake of node/proxy/api/proxy.h that keeps the
 * last word.
 */
#include "tests/support/loop_wait.h"
#include "tests/support/unit.h"

#include "tests/unit/node/control/routing/fake_proxy.h"

#include "node/base/mem.h"
#include "node/control/cluster/objects.h"
#include "node/control/routing/routing.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"
#include "node/net/loop.h"

#include <pthread.h>

static bool gap; /* a rule was told with a target that has no endpoints */
static bool watch_gap;

static void look_for_gap(void)
{
    for (size_t i = 0; watch_gap && i < ARRAY_LEN(fake.hosts); i++) {
        for (size_t j = 0; j < fake.hosts[i].count; j++) {
            gap |= fake.hosts[i].rules[j].target->endpoints == 0;
        }
    }
}

static void on_backend(const struct backend *backend UNUSED)
{
    look_for_gap();
}

static void on_host(const struct fake_host *host UNUSED)
{
    look_for_gap();
}

static void on_defaults(const struct proxy_defaults *defaults)
{
    assert_int_equal(defaults->timeouts.connect_ms, 5000);
}

/* ---- a node without its network ---- */

struct world {
    struct objects *objects;
    struct routing *routing;
    uint64_t hlc;
};

static void put(struct world *world, const char *kind_name, const char *id,
                ProtobufCMessage *message)
{
    const struct kind *kind = kind_by_name(kind_name);
    uint8_t *bytes = NULL;
    size_t len = 0;
    if (message != NULL) {
        assert_int_equal(object_pack(kind, message, &bytes, &len, NULL), RC_OK);
    }
    world->hlc += 1 << 16;
    struct row row = {.kind = kind->number,
                      .id = id,
                      .id_len = (uint16_t)strlen(id),
                      .hlc = world->hlc,
                      .created_hlc = world->hlc,
                      .flags = message == NULL ? ROW_TOMBSTONE : 0,
                      .value = bytes,
                      .value_len = (uint32_t)len};
    struct objects_change change;
    objects_apply(world->objects, &row, &change);
    routing_change(world->routing, change.now, change.before);
    objects_change_done(&change);
    mem_free(bytes);
}

static void put_route_in(struct world *world, const char *namespace_, const char *name,
                         const char *host, const char *path, const char *backend)
{
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    metadata.namespace_ = unconst(namespace_);
    metadata.name = unconst(name);
    Skein__Target target = SKEIN__TARGET__INIT;
    target.backend = unconst(backend);
    Skein__Target *targets[] = {&target};
    Skein__RouteSpec spec = SKEIN__ROUTE_SPEC__INIT;
    spec.host = unconst(host);
    spec.path = unconst(path);
    spec.to = targets;
    spec.n_to = 1;
    Skein__Route route = SKEIN__ROUTE__INIT;
    route.metadata = &metadata;
    route.spec = &spec;
    char id[64];
    (void)snprintf(id, sizeof(id), "%s/%s", namespace_, name);
    put(world, "Route", id, &route.base);
}

static void put_route(struct world *world, const char *name, const char *host, const char *path,
                      const char *backend)
{
    put_route_in(world, "shop", name, host, path, backend);
}

/* As a newer node may write it: with a policy that this version does not enforce. */
static void put_guarded_route(struct world *world, const char *name, const char *host,
                              const char *path)
{
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    metadata.namespace_ = unconst("shop");
    metadata.name = unconst(name);
    Skein__Target target = SKEIN__TARGET__INIT;
    target.backend = unconst("b1");
    Skein__Target *targets[] = {&target};
    Skein__RouteSpec spec = SKEIN__ROUTE_SPEC__INIT;
    spec.host = unconst(host);
    spec.path = unconst(path);
    spec.to = targets;
    spec.n_to = 1;
    char *network = unconst("a-later-syntax");
    spec.allow_from = &network;
    spec.n_allow_from = 1;
    Skein__Route route = SKEIN__ROUTE__INIT;
    route.metadata = &metadata;
    route.spec = &spec;
    char id[64];
    (void)snprintf(id, sizeof(id), "shop/%s", name);
    put(world, "Route", id, &route.base);
}

static void put_backend(struct world *world, const char *name)
{
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    metadata.namespace_ = unconst("shop");
    metadata.name = unconst(name);
    Skein__BackendSpec spec = SKEIN__BACKEND_SPEC__INIT;
    Skein__Backend backend = SKEIN__BACKEND__INIT;
    backend.metadata = &metadata;
    backend.spec = &spec;
    char id[64];
    (void)snprintf(id, sizeof(id), "shop/%s", name);
    put(world, "Backend", id, &backend.base);
}

static void put_checked_backend(struct world *world, const char *name)
{
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    metadata.namespace_ = unconst("shop");
    metadata.name = unconst(name);
    Skein__HealthCheck check = SKEIN__HEALTH_CHECK__INIT;
    check.has_type = true;
    check.type = SKEIN__HEALTH_CHECK__TYPE__Tcp;
    Skein__BackendSpec spec = SKEIN__BACKEND_SPEC__INIT;
    spec.health_check = &check;
    Skein__Backend backend = SKEIN__BACKEND__INIT;
    backend.metadata = &metadata;
    backend.spec = &spec;
    char id[64];
    (void)snprintf(id, sizeof(id), "shop/%s", name);
    put(world, "Backend", id, &backend.base);
}

static void put_endpoint(struct world *world, const char *backend, const char *address)
{
    char name[64];
    char id[80];
    (void)snprintf(name, sizeof(name), "%s/%s", backend, address);
    (void)snprintf(id, sizeof(id), "shop/%s", name);
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    metadata.namespace_ = unconst("shop");
    metadata.name = name;
    Skein__EndpointSpec spec = SKEIN__ENDPOINT_SPEC__INIT;
    spec.backend = unconst(backend);
    spec.address = unconst(address);
    Skein__Endpoint endpoint = SKEIN__ENDPOINT__INIT;
    endpoint.metadata = &metadata;
    endpoint.spec = &spec;
    put(world, "Endpoint", id, &endpoint.base);
}

static int set_up(void **state)
{
    fake.on_backend = on_backend;
    fake.on_host = on_host;
    fake.on_defaults = on_defaults;
    gap = watch_gap = false;
    struct world *world = mem_new(sizeof(*world));
    world->objects = objects_new();
    world->routing = routing_new();
    *state = world;
    return 0;
}

static int tear_down(void **state)
{
    struct world *world = *state;
    routing_free(world->routing);
    objects_free(world->objects);
    mem_free(world);
    fake_proxy_finish();
    return 0;
}

static const Skein__RouteStatus *status_of(struct world *world, const char *id)
{
    const struct object *object = objects_find(world->objects, kind_by_name("Route"), id);
    assert_non_null(object);
    status_fill(world->routing, NULL, object);
    return (const Skein__RouteStatus *)object->message->status;
}

/* ---- tests ---- */

static void test_claim_flips(void **state)
{
    struct world *world = *state;
    routing_attach(world->routing, fake_proxy());
    put_route(world, "old", "shop.test", "/a", "b1");
    put_route(world, "new", "shop.test", "/a", "b1");
    routing_flush(world->routing);
    assert_int_equal(fake.hosts[0].count, 1);
    assert_string_equal(fake.hosts[0].rules[0].route, "shop/old");
    assert_true(status_of(world, "shop/old")->admitted);
    assert_false(status_of(world, "shop/new")->admitted);
    assert_string_equal(status_of(world, "shop/new")->claimed_by, "shop/old");
    assert_int_equal(status_of(world, "shop/new")->reason,
                     SKEIN__ROUTE_STATUS__REASON__HostAlreadyClaimed);

    put(world, "Route", "shop/old", NULL);
    routing_flush(world->routing);
    assert_string_equal(fake.hosts[0].rules[0].route, "shop/new");
    assert_true(status_of(world, "shop/new")->admitted);

    put(world, "Route", "shop/new", NULL);
    routing_flush(world->routing);
    assert_int_equal(fake.hosts[0].count, 0);
}

/* Also before there is a data plane: else a node that starts would say that routes lost their host.
 */
static void test_hosts_are_shared_when_settings_say_so(void **state)
{
    struct world *world = *state;
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    metadata.name = unconst("default");
    Skein__Admission admission = SKEIN__ADMISSION__INIT;
    admission.has_ownership = true;
    admission.ownership = SKEIN__ADMISSION__OWNERSHIP__Shared;
    Skein__SettingsSpec spec = SKEIN__SETTINGS_SPEC__INIT;
    spec.admission = &admission;
    Skein__Settings settings = SKEIN__SETTINGS__INIT;
    settings.metadata = &metadata;
    settings.spec = &spec;
    put_route(world, "all", "shop.test", "/", "b1");
    put_route_in(world, "other", "pay", "shop.test", "/pay", "b1");
    put(world, "Settings", "default", &settings.base);
    routing_flush(world->routing);
    assert_true(status_of(world, "other/pay")->admitted);
    assert_null(status_of(world, "shop/all")->heir);
    put(world, "Settings", "default", NULL);
    routing_flush(world->routing);
    assert_false(status_of(world, "other/pay")->admitted);
    assert_string_equal(status_of(world, "shop/all")->heir, "other/pay");
}

enum { SLOW_HOSTS = 40 };

static void on_slow_host(const struct fake_host *host UNUSED)
{
    uv_sleep(2);
}

static void put_slow_hosts(struct world *world, const char *path)
{
    fake.on_host = on_slow_host;
    for (int i = 0; i < SLOW_HOSTS; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "h%d", i);
        put_route(world, name, name, path, "b1");
    }
}

static void test_a_sliced_flush_commits_once(void **state)
{
    struct world *world = *state;
    routing_attach(world->routing, fake_proxy());
    put_slow_hosts(world, "/first");
    routing_flush_slice(world->routing);
    assert_in_range(fake.host_calls, 1, SLOW_HOSTS - 1);
    put_slow_hosts(world, "/second");
    while (routing_is_flushing(world->routing)) {
        assert_int_equal(fake.commits, 0);
        routing_flush_slice(world->routing);
    }
    assert_int_equal(fake.commits, 1);
    for (size_t i = 0; i < SLOW_HOSTS; i++) {
        assert_string_equal(fake.hosts[i].rules[0].path, "/second");
    }
}

static void test_constant_changes_do_not_prevent_the_commit(void **state)
{
    struct world *world = *state;
    routing_attach(world->routing, fake_proxy());
    for (int slices = 0; fake.commits == 0; slices++) {
        assert_true(slices < 30);
        put_slow_hosts(world, "/");
        routing_flush_slice(world->routing);
    }
}

static size_t count_tokens(const struct routing *routing)
{
    size_t count = 0;
    for (const struct node_extra *at = routing->node_extras; at != NULL; at = at->hh.next) {
        count += at->has_tokens;
    }
    return count;
}

static void test_a_slice_derives_few_tokens(void **state)
{
    enum { ENDPOINTS = 3000 };
    struct world *world = *state;
    routing_use_objects(world->routing, world->objects);
    routing_attach(world->routing, fake_proxy());
    put_backend(world, "b1");
    put_route(world, "r", "r", "/", "b1");
    for (int i = 1; i <= ENDPOINTS; i++) {
        char address[32];
        (void)snprintf(address, sizeof(address), "192.0.2.1:%d", i);
        put_endpoint(world, "b1", address);
    }
    routing_use_keys(world->routing, &(struct key_ring){.count = 1});
    routing_flush_slice(world->routing);
    assert_int_equal(world->routing->node_count, 1024);
    /* Endpoints change on both sides of the part that is loaded. */
    put_endpoint(world, "b1", "192.0.2.1:10000");
    put_endpoint(world, "b1", "192.0.2.2:1");
    put(world, "Endpoint", "shop/b1/192.0.2.1:1", NULL);
    put(world, "Endpoint", "shop/b1/192.0.2.1:999", NULL);
    for (size_t keys = 1; keys <= 2; keys++) {
        routing_use_keys(world->routing, &(struct key_ring){.count = keys});
        do {
            size_t before = count_tokens(world->routing);
            routing_flush_slice(world->routing);
            assert_in_range(count_tokens(world->routing) - before, 0, 1024);
        } while (routing_is_flushing(world->routing));
        assert_int_equal(count_tokens(world->routing), ENDPOINTS);
    }
}

static void on_slow_revoke(void)
{
    uv_sleep(2);
}

static void test_a_grant_may_change_again_between_slices(void **state)
{
    struct world *world = *state;
    put_backend(world, "b1");
    put_endpoint(world, "b1", "127.0.0.1:8080");
    put_slow_hosts(world, "/");
    routing_attach(world->routing, fake_proxy());
    Skein__Backend *closed = (void *)message_copy(
        &objects_find(world->objects, kind_by_name("Backend"), "shop/b1")->message->base);
    closed->spec->has_waf_only = closed->spec->waf_only = true;
    fake.on_revoke = on_slow_revoke;
    for (int reopens = 1; reopens >= 0; reopens--) {
        fake.commits = fake.host_calls = 0;
        put(world, "Backend", "shop/b1", &closed->base);
        routing_flush_slice(world->routing);
        assert_int_equal(fake.host_calls, 0);
        if (reopens) {
            put(world, "Route", "shop/h39", NULL);
            put_backend(world, "b1");
        }
        while (routing_is_flushing(world->routing)) {
            routing_flush_slice(world->routing);
        }
        assert_int_equal(fake.commits, 1);
        size_t served = 0;
        for (size_t i = 0; i < SLOW_HOSTS; i++) {
            served += fake.hosts[i].count != 0 && fake.hosts[i].rules[0].target->endpoints != 0;
        }
        assert_int_equal(served, reopens ? SLOW_HOSTS - 1 : 0);
    }
    message_free(&closed->base);
}

static void test_missing_backend(void **state)
{
    struct world *world = *state;
    routing_attach(world->routing, fake_proxy());
    put_route(world, "r", "shop.test", "/", "late");
    put_endpoint(world, "late", "127.0.0.1:8080");
    routing_flush(world->routing);
    assert_int_equal(status_of(world, "shop/r")->n_missing_backends, 1);
    assert_int_equal(fake.hosts[0].rules[0].target->endpoints, 0);
    put_backend(world, "late");
    routing_flush(world->routing);
    assert_int_equal(status_of(world, "shop/r")->n_missing_backends, 0);
    assert_int_equal(fake.hosts[0].rules[0].target->endpoints, 1);
    put(world, "Backend", "shop/late", NULL);
    routing_flush(world->routing);
    assert_int_equal(fake.hosts[0].rules[0].target->endpoints, 0);
}

static void test_unknown_policy_fails_closed(void **state)
{
    struct world *world = *state;
    routing_attach(world->routing, fake_proxy());
    put_route(world, "open", "shop.test", "/", "b1");
    put_guarded_route(world, "guarded", "shop.test", "/secret");
    routing_flush(world->routing);
    assert_int_equal(fake.hosts[0].count, 2); /* it shadows the open route, without a target */
    for (size_t i = 0; i < 2; i++) {
        const struct fake_rule *rule = &fake.hosts[0].rules[i];
        assert_int_equal(rule->target_count, strcmp(rule->route, "shop/open") == 0 ? 1 : 0);
    }
    const Skein__RouteStatus *status = status_of(world, "shop/guarded");
    assert_int_equal(status->n_warnings, 1);
    assert_non_null(strstr(status->warnings[0], "allowFrom"));
}

static void test_failed_activation_closes_only_its_route(void **state)
{
    struct world *world = *state;
    routing_attach(world->routing, fake_proxy());
    put_route(world, "open", "shop.test", "/", "b1");
    routing_flush(world->routing);
    put_route(world, "bad", "shop.test", "/rejected", "b1");
    routing_flush(world->routing);
    assert_int_equal(fake.hosts[0].count, 2);
    assert_int_equal(fake.hosts[0].rules[0].target_count, 1);
    assert_int_equal(fake.hosts[0].rules[1].target_count, 0);
    assert_true(status_of(world, "shop/open")->admitted);
    const Skein__RouteStatus *status = status_of(world, "shop/bad");
    assert_false(status->admitted);
    assert_int_equal(status->reason, SKEIN__ROUTE_STATUS__REASON__Invalid);
    assert_string_equal(status->warnings[0], "activation failed: bad rule");
}

static void test_cost_is_local(void **state)
{
    struct world *world = *state;
    routing_attach(world->routing, fake_proxy());
    put_backend(world, "b1");
    put_backend(world, "b2");
    put_route(world, "r1", "one.test", "/", "b1");
    put_route(world, "r2", "two.test", "/", "b2");
    routing_flush(world->routing);
    fake.host_calls = fake.backend_calls = 0;
    put_endpoint(world, "b1", "127.0.0.1:1");
    put_endpoint(world, "b1", "127.0.0.1:2");
    routing_flush(world->routing);
    assert_int_equal(fake.host_calls, 0);
    assert_int_equal(fake.backend_calls, 1); /* a burst costs its backend once */
    put_route(world, "r1", "one.test", "/x", "b1");
    routing_flush(world->routing);
    assert_int_equal(fake.host_calls, 1);
    routing_flush(world->routing);
    assert_int_equal(fake.host_calls, 1);
}

static void test_no_gap(void **state)
{
    struct world *world = *state;
    routing_attach(world->routing, fake_proxy());
    put_backend(world, "blue");
    put_endpoint(world, "blue", "127.0.0.1:1");
    put_route(world, "r", "shop.test", "/", "blue");
    routing_flush(world->routing);
    watch_gap = true;
    /* One change-set: the route moves to a new backend and the old one goes. */
    put(world, "Endpoint", "shop/blue/127.0.0.1:1", NULL);
    put(world, "Backend", "shop/blue", NULL);
    put_backend(world, "green");
    put_endpoint(world, "green", "127.0.0.1:2");
    put_route(world, "r", "shop.test", "/", "green");
    routing_flush(world->routing);
    assert_false(gap);
    assert_string_equal(fake.hosts[0].rules[0].target->name, "shop/green");
}

/* ---- checks and names: on a loop, with names of our own ---- */

static const char *name_addrs[2]; /* of "one.test" and "two.test"; NULL: they do not resolve */
static pthread_mutex_t name_lock = PTHREAD_MUTEX_INITIALIZER;

static int look_up(void *ctx, const char *host, struct addr *ret_addrs, size_t cap,
                   size_t *ret_count, struct err_info *err)
{
    (void)ctx;
    (void)cap;
    char text[256] = "";
    (void)pthread_mutex_lock(&name_lock);
    const char *addrs = name_addrs[strcmp(host, "two.test") == 0];
    (void)snprintf(text, sizeof(text), "%s", addrs != NULL ? addrs : "");
    (void)pthread_mutex_unlock(&name_lock);
    for (char *at = text, *word; (word = strsep(&at, " ")) != NULL;) {
        *ret_count += addr_parse(word, &ret_addrs[*ret_count], NULL) == RC_OK;
    }
    return *ret_count > 0 ? RC_OK : err_set(err, RC_NOT_FOUND, "no such name");
}

static const struct resolver_ops names = {.lookup = look_up};

static void set_names(const char *one, const char *two)
{
    (void)pthread_mutex_lock(&name_lock);
    name_addrs[0] = one;
    name_addrs[1] = two;
    (void)pthread_mutex_unlock(&name_lock);
}

struct observed {
    uv_loop_t loop;
    struct world *world;
    size_t wanted;
    const char *id;
    Skein__EndpointStatus__Health health;
};

static void observe(struct observed *observed, struct world *world)
{
    observed->world = world;
    loop_init(&observed->loop);
    routing_observe(world->routing, &observed->loop, &names, NULL);
}

static void observe_end(struct observed *observed)
{
    routing_free(observed->world->routing);
    loop_run(&observed->loop);
    loop_close_clean(&observed->loop);
    observed->world->routing = routing_new(); /* for tear_down */
}

static bool offers_wanted(void *arg)
{
    struct observed *observed = arg;
    routing_flush(observed->world->routing);
    return fake.backends[0].endpoints == observed->wanted;
}

static void await_endpoints(struct observed *observed, size_t wanted)
{
    observed->wanted = wanted;
    assert_true(loop_run_until(&observed->loop, offers_wanted, observed, 20000));
}

static const Skein__EndpointStatus *endpoint_status_of(struct world *world, const char *id)
{
    const struct object *object = objects_find(world->objects, kind_by_name("Endpoint"), id);
    assert_non_null(object);
    status_fill(world->routing, NULL, object);
    return (const Skein__EndpointStatus *)object->message->status;
}

static bool has_health(void *arg)
{
    struct observed *observed = arg;
    routing_flush(observed->world->routing);
    return endpoint_status_of(observed->world, observed->id)->health == observed->health;
}

static void await_health(struct observed *observed, const char *id,
                         Skein__EndpointStatus__Health health)
{
    observed->id = id;
    observed->health = health;
    assert_true(loop_run_until(&observed->loop, has_health, observed, 20000));
}

static void test_names_are_expanded(void **state)
{
    struct world *world = *state;
    struct observed observed = {0};
    set_names("10.0.0.2:0 10.0.0.1:0", NULL);
    observe(&observed, world);
    put_backend(world, "b1");
    put_endpoint(world, "b1", "one.test:8080");
    put_endpoint(world, "b1", "two.test:80");
    put_endpoint(world, "b1", "10.0.0.2:8080"); /* also an address of the name: counts as itself */
    routing_flush(world->routing);
    assert_true(routing_is_resolving(world->routing));
    routing_attach(world->routing, fake_proxy());
    await_endpoints(&observed, 3);
    char text[ADDR_TEXT_MAX];
    assert_string_equal(addr_format(&fake.backends[0].first.addr.ip, text), "10.0.0.2:8080");
    assert_string_equal(addr_format(&fake.backends[0].last.addr.ip, text), "10.0.0.2:8080");
    await_health(&observed, "shop/b1/two.test:80", SKEIN__ENDPOINT_STATUS__HEALTH__Down);
    assert_false(routing_is_resolving(world->routing));
    const Skein__EndpointStatus *status = endpoint_status_of(world, "shop/b1/two.test:80");
    assert_string_equal(status->message, "two.test does not resolve: no such name");
    assert_int_equal(status->n_addresses, 0);
    status = endpoint_status_of(world, "shop/b1/one.test:8080");
    assert_int_equal(status->n_addresses, 2);
    assert_string_equal(status->addresses[0]->address, "10.0.0.1:8080");
    assert_int_equal(status->health, SKEIN__ENDPOINT_STATUS__HEALTH__Unknown);
    set_names("10.0.0.2:0 10.0.0.1:0", "10.0.0.9:0");
    await_endpoints(&observed, 4); /* retries of a name that fails come soon */
    put(world, "Endpoint", "shop/b1/one.test:8080", NULL);
    routing_flush(world->routing);
    assert_int_equal(fake.backends[0].endpoints, 2);
    observe_end(&observed);
}

static bool is_served_by_green(void *arg)
{
    struct observed *observed = arg;
    routing_flush(observed->world->routing);
    return strcmp(fake.hosts[0].rules[0].target->name, "shop/green") == 0;
}

/* As test_no_gap, but the new backend is a name that nobody has looked up yet. */
static void test_no_gap_for_names(void **state)
{
    struct world *world = *state;
    struct observed observed = {0};
    set_names("10.0.0.1:0", NULL);
    observe(&observed, world);
    routing_attach(world->routing, fake_proxy());
    put_backend(world, "blue");
    put_endpoint(world, "blue", "127.0.0.1:1");
    put_route(world, "r", "shop.test", "/", "blue");
    routing_flush(world->routing);
    watch_gap = true;
    put(world, "Endpoint", "shop/blue/127.0.0.1:1", NULL);
    put(world, "Backend", "shop/blue", NULL);
    put_backend(world, "green");
    put_endpoint(world, "green", "one.test:80");
    put_route(world, "r", "shop.test", "/", "green");
    routing_flush(world->routing);
    assert_string_equal(fake.hosts[0].rules[0].target->name, "shop/blue");
    assert_true(status_of(world, "shop/r")->admitted);
    assert_true(loop_run_until(&observed.loop, is_served_by_green, &observed, 20000));
    assert_false(gap);

    /* A name that does not resolve is not waited for any longer than its look-up takes. */
    watch_gap = false;
    put_backend(world, "green");
    put_endpoint(world, "red", "two.test:80");
    put_backend(world, "red");
    put_route(world, "r", "shop.test", "/", "red");
    do {
        (void)uv_run(&observed.loop, UV_RUN_NOWAIT);
        routing_flush(world->routing);
    } while (strcmp(fake.hosts[0].rules[0].target->name, "shop/red") != 0);
    assert_int_equal(fake.hosts[0].rules[0].target->endpoints, 0);
    put(world, "Route", "shop/r", NULL);
    routing_flush(world->routing);
    assert_int_equal(fake.hosts[0].count, 0);
    observe_end(&observed);
}

static void test_a_new_access_rule_does_not_wait_for_names(void **state)
{
    struct world *world = *state;
    struct observed observed = {0};
    set_names("10.0.0.1:0", NULL);
    observe(&observed, world);
    routing_attach(world->routing, fake_proxy());
    put_backend(world, "blue");
    put_endpoint(world, "blue", "127.0.0.1:1");
    put_route(world, "r", "shop.test", "/", "blue");
    routing_flush(world->routing);
    put_backend(world, "green");
    put_endpoint(world, "green", "one.test:80");
    put_route(world, "r", "shop.test", "/", "green");
    put_guarded_route(world, "admin", "shop.test", "/admin");
    routing_flush(world->routing);
    assert_true(routing_is_resolving(world->routing));
    assert_int_equal(fake.hosts[0].count, 2);
    observe_end(&observed);
}

static void test_checks_follow_use(void **state)
{
    struct world *world = *state;
    struct observed observed = {0};
    observe(&observed, world);
    routing_attach(world->routing, fake_proxy());
    put_checked_backend(world, "b1");
    put_endpoint(world, "b1", "127.0.0.1:1"); /* nobody listens there */
    routing_flush(world->routing);
    assert_null(endpoint_status_of(world, "shop/b1/127.0.0.1:1")->message); /* no route yet */
    put_route(world, "r", "shop.test", "/", "b1");
    routing_flush(world->routing);
    assert_string_equal(endpoint_status_of(world, "shop/b1/127.0.0.1:1")->message,
                        "not checked yet");
    await_health(&observed, "shop/b1/127.0.0.1:1", SKEIN__ENDPOINT_STATUS__HEALTH__Down);
    assert_int_equal(fake.backends[0].healths[PROXY_HEALTH_DOWN], 1);
    const Skein__EndpointStatus *status = endpoint_status_of(world, "shop/b1/127.0.0.1:1");
    assert_non_null(strstr(status->message, "connection refused"));
    assert_non_null(status->since);
    struct routing_pool_view view;
    assert_true(routing_pool_view(world->routing, "shop/b1", &view));
    assert_int_equal(view.ready, 0);
    assert_int_equal(view.down, 1);
    struct buf out;
    buf_init(&out, 65536);
    routing_metrics(world->routing, &out);
    assert_non_null(
        strstr(out.data, "skein_backend_endpoints{backend=\"shop/b1\",health=\"down\"} 1\n"));
    buf_deinit(&out);
    put_backend(world, "b1"); /* without a check */
    routing_flush(world->routing);
    assert_int_equal(fake.backends[0].healths[PROXY_HEALTH_UNKNOWN], 1);
    assert_int_equal(endpoint_status_of(world, "shop/b1/127.0.0.1:1")->health,
                     SKEIN__ENDPOINT_STATUS__HEALTH__Unknown);
    put_checked_backend(world, "b1");
    await_health(&observed, "shop/b1/127.0.0.1:1", SKEIN__ENDPOINT_STATUS__HEALTH__Down);
    put(world, "Endpoint", "shop/b1/127.0.0.1:1", NULL);
    routing_flush(world->routing);
    observe_end(&observed);
}

static void test_attach_late(void **state)
{
    struct world *world = *state;
    put_backend(world, "b1");
    put_endpoint(world, "b1", "127.0.0.1:1");
    put_route(world, "r", "shop.test", "/", "b1");
    put_route(world, "gone", "gone.test", "/", "b1");
    routing_flush(world->routing);
    put(world, "Route", "shop/gone", NULL);
    routing_flush(world->routing);
    assert_int_equal(fake.host_calls, 0);
    routing_attach(world->routing, fake_proxy());
    assert_int_equal(fake.host_calls, 1);
    assert_int_equal(fake.hosts[0].rules[0].target->endpoints, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_claim_flips, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_hosts_are_shared_when_settings_say_so, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_missing_backend, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_unknown_policy_fails_closed, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_failed_activation_closes_only_its_route, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_cost_is_local, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_no_gap, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_grant_may_change_again_between_slices, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_a_sliced_flush_commits_once, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_slice_derives_few_tokens, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_constant_changes_do_not_prevent_the_commit, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_attach_late, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_names_are_expanded, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_no_gap_for_names, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_new_access_rule_does_not_wait_for_names, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_checks_follow_use, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
