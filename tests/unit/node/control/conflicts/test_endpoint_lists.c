/*
 * Nodes write lists and single Endpoints, exchange rows and rumors in any order, and repair at
 * random.
 */
#include "tests/support/unit.h"

#include "gossip/core/kv.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/control/conflicts/endpoint_lists.h"

#include <stdio.h>

enum {
    NODES = 8,
    ADDRESSES = 6,
    BACKEND = 3,
    ENDPOINT = 4,
    SEEDS = 150,
    STEPS = 100,
    ID_SIZE = 40
};

static const char backend_id[] = "shop/web";

/* Slot 0 is the Backend, and the others are the weights of its endpoints. 0 means absent. */
struct list_state {
    uint32_t slots[ADDRESSES + 1];
};

struct test_node {
    struct kv kv;
    struct objects *objects;
    struct endpoint_lists *lists;
    uint64_t id;
    uint64_t frontier[NODES + 1];
    size_t newest; /* the number of the last list that has reached it */
    struct {
        struct row *row;
        size_t newest;
    } log[STEPS * (ADDRESSES + 2)]; /* its own writes, by seq - 1 */
    bool ends_set[STEPS * (ADDRESSES + 2)];
};

static struct test_node nodes[NODES];
static struct rng rng;
static uint64_t now;

static const struct row *find_row(void *ctx, uint16_t kind, const char *id)
{
    const struct kv_entry *entry = kv_find(&((struct test_node *)ctx)->kv, kind, id, strlen(id));
    return entry != NULL ? entry->row : NULL;
}

static bool has_write(void *ctx, const struct dot *dot)
{
    return ((struct test_node *)ctx)->frontier[dot->origin.node] >= dot->seq;
}

static void serve(void *ctx, const struct row *row)
{
    struct objects_change change;
    objects_apply(((struct test_node *)ctx)->objects, row, &change);
    objects_change_done(&change);
}

static void node_init(struct test_node *node, uint64_t id)
{
    *node = (struct test_node){.id = id, .objects = objects_new()};
    kv_init(&node->kv, id);
    node->lists =
        endpoint_lists_new(&(struct list_source){node->objects, find_row, has_write, node});
    endpoint_lists_poll(node->lists);
}

static void node_deinit(struct test_node *node)
{
    for (size_t i = 0; i < ARRAY_LEN(node->log); i++) {
        mem_free(node->log[i].row);
    }
    endpoint_lists_free(node->lists);
    objects_free(node->objects);
    kv_deinit(&node->kv);
}

static void merge_row(struct test_node *node, const struct row *row)
{
    struct kv_change change;
    assert_int_equal(kv_apply(&node->kv, row, false, &change), RC_OK);
    if (change.effect == KV_ROW || (change.effect == KV_VECTOR && row->kind == LIST_ROW_KIND)) {
        endpoint_lists_apply(node->lists, change.row, serve, node);
    }
    mem_free(change.old);
}

static void commit(struct test_node *node, struct row_batch *batch)
{
    for (size_t i = 0; i < batch->count; i++) {
        const struct gossip_change *change = &batch->rows[i];
        const struct row *held = find_row(node, change->kind, change->id);
        now += 1000;
        struct row row = {
            .kind = change->kind,
            .id = change->id,
            .id_len = (uint16_t)change->id_len,
            .value = change->value,
            .value_len = (uint32_t)change->value_len,
            .flags = change->flags & ROW_TOMBSTONE,
            .hlc = (change->flags & ROW_BACKDATED) != 0 && held != NULL ? held->hlc + 1 : now,
            .dot = {{node->id, 1}, ++node->frontier[node->id]},
        };
        struct dot vector[ROW_VECTOR_MAX];
        row.vector_len = (uint32_t)kv_vector(held, &row.dot, vector);
        row.vector = vector;
        merge_row(node, &row);
        node->log[row.dot.seq - 1].row = row_copy(&row, NULL, 0);
        node->log[row.dot.seq - 1].newest = node->newest;
        node->ends_set[row.dot.seq - 1] = i + 1 == batch->count;
    }
    row_batch_deinit(batch);
}

static void pull(struct test_node *to, const struct test_node *from)
{
    const struct row *rows[ADDRESSES + 2];
    size_t count = 0;
    for (const struct kv_entry *entry = from->kv.rows.entries; to != from && entry != NULL;
         entry = entry->hh.next) {
        size_t place = rng_below(&rng, count + 1);
        rows[count++] = entry->row;
        rows[count - 1] = rows[place];
        rows[place] = entry->row;
    }
    for (size_t i = 0; i < count; i++) {
        merge_row(to, rows[i]);
    }
    for (size_t i = 1; i <= NODES; i++) {
        to->frontier[i] = MAX(to->frontier[i], from->frontier[i]);
    }
    to->newest = MAX(to->newest, from->newest);
    endpoint_lists_poll(to->lists);
}

/* Delivers the next change-set of one writer, without the writes of others that it had seen. */
static void deliver_rumor(struct test_node *to, const struct test_node *from)
{
    uint64_t seq = to->frontier[from->id];
    for (bool is_last = seq == from->frontier[from->id]; !is_last; seq++) {
        merge_row(to, from->log[seq].row);
        to->newest = MAX(to->newest, from->log[seq].newest);
        is_last = from->ends_set[seq];
    }
    to->frontier[from->id] = seq;
    endpoint_lists_poll(to->lists);
}

static const char *slot_id(size_t slot, char id[ID_SIZE])
{
    (void)snprintf(id, ID_SIZE, "%s/10.0.0.%zu:80", backend_id, slot);
    id[slot == 0 ? strlen(backend_id) : ID_SIZE - 1] = '\0';
    return id;
}

static void add_slot(struct row_batch *batch, size_t slot, uint32_t value)
{
    char id[ID_SIZE];
    struct gossip_change change = {.kind = slot == 0 ? BACKEND : ENDPOINT, .id = slot_id(slot, id)};
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    Skein__EndpointSpec spec = SKEIN__ENDPOINT_SPEC__INIT;
    Skein__Endpoint endpoint = SKEIN__ENDPOINT__INIT;
    Skein__Backend backend = SKEIN__BACKEND__INIT;
    metadata.namespace_ = unconst("shop");
    metadata.name = strchr(id, '/') + 1;
    spec.has_weight = true;
    spec.weight = value;
    endpoint.spec = &spec;
    endpoint.metadata = backend.metadata = &metadata;
    uint8_t *bytes = NULL;
    if (value != 0) {
        assert_int_equal(object_pack(kind_by_number(change.kind),
                                     slot == 0 ? &backend.base : &endpoint.base, &bytes,
                                     &change.value_len, NULL),
                         RC_OK);
    }
    change.value = bytes;
    row_batch_add(batch, &change);
    mem_free(bytes);
}

static struct list_state served(const struct test_node *node)
{
    struct list_state state = {0};
    for (size_t slot = 0; slot <= ADDRESSES; slot++) {
        char id[ID_SIZE];
        const struct object *object = objects_find(
            node->objects, kind_by_number(slot == 0 ? BACKEND : ENDPOINT), slot_id(slot, id));
        if (object != NULL) {
            const Skein__EndpointSpec *spec = (const void *)object->message->spec;
            state.slots[slot] = slot == 0 ? 1 : spec->weight;
        }
    }
    return state;
}

/* Returns what it wrote: a random list, or sometimes a deletion. */
static struct list_state write_list(struct test_node *node)
{
    const struct list_state before = served(node);
    struct list_state state = {{rng_below(&rng, 6) != 0 ? 1 : 0}};
    struct row_batch batch = {0};
    for (size_t slot = 0; slot <= ADDRESSES; slot++) {
        if (slot > 0 && state.slots[0] != 0) {
            state.slots[slot] = (uint32_t)rng_below(&rng, 3);
        }
        if (state.slots[slot] != before.slots[slot]) {
            add_slot(&batch, slot, state.slots[slot]);
        }
    }
    const char *backends[] = {backend_id};
    struct list_changes sorted = endpoint_lists_changes(node->lists, &batch);
    assert_true(endpoint_lists_write(node->lists, backends[0], &sorted, &batch));
    mem_free(sorted.rows);
    commit(node, &batch);
    return state;
}

static bool repair(struct test_node *node)
{
    struct row_batch batch = {0};
    endpoint_lists_repair(node->lists, node->id, 1, 0, &batch);
    bool wrote = batch.count > 0;
    commit(node, &batch);
    return wrote;
}

static void assert_serves(const struct test_node *node, struct list_state expected)
{
    const struct list_state state = served(node);
    assert_memory_equal(&state, &expected, sizeof(state));
}

/* A node that loads the same rows in another order serves the same. */
static void assert_function_of_rows(const struct test_node *node)
{
    struct test_node restarted;
    node_init(&restarted, node->id);
    pull(&restarted, node);
    assert_serves(&restarted, served(node));
    node_deinit(&restarted);
}

/* After one repair, nothing is contested and the ordinary rows are what every node serves. */
static void heal(void)
{
    for (size_t i = 0; i < NODES; i++) {
        pull(&nodes[0], &nodes[i]);
    }
    const struct list_state state = served(&nodes[0]);
    (void)repair(&nodes[0]);
    for (size_t i = 0; i < NODES; i++) {
        pull(&nodes[i], &nodes[0]);
        assert_false(repair(&nodes[i]));
        assert_serves(&nodes[i], state);
    }
    struct test_node older;
    node_init(&older, 1);
    for (const struct kv_entry *at = nodes[0].kv.rows.entries; at != NULL; at = at->hh.next) {
        if (at->row->kind != LIST_ROW_KIND) {
            serve(&older, at->row);
        }
    }
    assert_serves(&older, state);
    node_deinit(&older);
}

static void run_seed(uint64_t seed, bool with_singles)
{
    struct list_state written[STEPS + 1] = {0};
    size_t count = 0;
    rng_init(&rng, seed);
    for (size_t i = 0; i < NODES; i++) {
        node_init(&nodes[i], i + 1);
    }
    for (size_t step = 0; step < STEPS; step++) {
        size_t at = rng_below(&rng, NODES);
        size_t peer = rng_below(&rng, NODES);
        uint64_t action = rng_below(&rng, with_singles ? 10 : 8);
        if (action < 2) {
            nodes[at].newest = ++count;
            written[count] = write_list(&nodes[at]);
            assert_serves(&nodes[at], written[count]);
        } else if (action < 4) {
            pull(&nodes[at], &nodes[peer]);
        } else if (action < 7) {
            deliver_rumor(&nodes[at], &nodes[peer]);
        } else if (action < 8) {
            (void)repair(&nodes[at]);
        } else {
            struct list_state state = served(&nodes[at]);
            struct row_batch batch = {0};
            size_t slot = 1 + rng_below(&rng, ADDRESSES);
            state.slots[slot] = (uint32_t)rng_below(&rng, 3);
            add_slot(&batch, slot, state.slots[slot]);
            commit(&nodes[at], &batch);
            assert_serves(&nodes[at], state);
        }
        assert_function_of_rows(&nodes[at]);
        if (!with_singles) {
            assert_serves(&nodes[at], written[nodes[at].newest]);
        }
    }
    heal();
    if (!with_singles) {
        assert_serves(&nodes[0], written[count]);
    }
    for (size_t i = 0; i < NODES; i++) {
        node_deinit(&nodes[i]);
    }
}

static void test_a_node_always_serves_the_newest_list_that_has_reached_it(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= small_or_full(SEEDS / 6, SEEDS); seed++) {
        run_seed(seed, false);
    }
}

static void test_lists_and_single_writes_converge(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= small_or_full(SEEDS / 6, SEEDS); seed++) {
        run_seed(seed, true);
    }
}

static void test_the_largest_list_fits_and_damage_is_detected(void **state)
{
    (void)state;
    enum { ENDPOINTS_MAX = 32768 };
    struct row_batch batch = {0};
    Skein__Rows__Snapshot content = SKEIN__ROWS__SNAPSHOT__INIT;
    content.objects = mem_array(ENDPOINTS_MAX + 1, sizeof(*content.objects));
    for (size_t slot = 0; slot <= ENDPOINTS_MAX; slot++) {
        add_slot(&batch, slot, 1);
        content.objects[content.n_objects++] =
            (ProtobufCBinaryData){batch.rows[slot].value_len, unconst(batch.rows[slot].value)};
    }
    size_t len = 0;
    uint8_t *value = list_row_encode(&(struct list_header){0}, &content, &len);
    assert_non_null(value);
    Skein__Rows__Snapshot *read = list_row_content(value, len);
    assert_true(list_content_equal(read, &content));
    assert_null(list_row_content(value, len - 1));
    memset(value + 4, 0xff, 16);
    assert_null(list_row_content(value, len));
    message_free((ProtobufCMessage *)read);
    mem_free(value);
    mem_free(content.objects);
    row_batch_deinit(&batch);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_node_always_serves_the_newest_list_that_has_reached_it),
        cmocka_unit_test(test_lists_and_single_writes_converge),
        cmocka_unit_test(test_the_largest_list_fits_and_damage_is_detected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
