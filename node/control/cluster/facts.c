/*
 * Facts of nodes: packed for the core, unpacked when heard. See the header.
 */
#include "node/control/cluster/facts.h"

#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "proto/facts.pb-c.h"
#include "proto/fault.h"
#include "proto/object.h"
#include "proto/validate/validate.h"

#include <string.h>

enum { FIXED_MAX = 192 }; /* bytes that a NodeFact needs besides labels */
enum { DROPPED_KEEP_MS = 5000 };

/* One member. The messages are owned, `view` and `pairs` point into them. */
struct heard {
    uint64_t member;
    struct node_fact view;
    Skein__Facts__NodeFact *node; /* NULL: only other facts were heard */
    Skein__Facts__NodeLabels *parts[FACT_LABEL_PARTS_MAX];
    Skein__Pair **pairs; /* of node and its parts, in order */
    bool is_dropped;     /* `node` is that of the member's previous process */
    bool is_part_dropped[FACT_LABEL_PARTS_MAX];
    uint64_t expires_ms; /* of what is dropped; 0: not set yet */
    UT_hash_handle hh;
};

struct facts {
    struct heard *members;
    uint64_t version;
    uint32_t said_parts; /* of ourselves */
};

struct facts *facts_new(void)
{
    return mem_new(sizeof(struct facts));
}

/* ---- hearing ---- */

static void free_part(Skein__Facts__NodeLabels **part)
{
    if (*part != NULL) {
        skein__facts__node_labels__free_unpacked(*part, NULL);
        *part = NULL;
    }
}

static void free_node(struct heard *heard)
{
    if (heard->node != NULL) {
        skein__facts__node_fact__free_unpacked(heard->node, NULL);
        heard->node = NULL;
    }
}

static void heard_free(struct facts *facts, struct heard *heard)
{
    HASH_DEL(facts->members, heard);
    free_node(heard);
    for (size_t i = 0; i < ARRAY_LEN(heard->parts); i++) {
        free_part(&heard->parts[i]);
    }
    mem_free(heard->pairs);
    mem_free(heard);
}

void facts_free(struct facts *facts)
{
    if (facts == NULL) {
        return;
    }
    struct heard *heard, *next;
    HASH_ITER (hh, facts->members, heard, next) {
        heard_free(facts, heard);
    }
    mem_free(facts);
}

static struct heard *heard_find(const struct facts *facts, uint64_t member)
{
    struct heard *heard = NULL;
    HASH_FIND(hh, facts->members, &member, sizeof(member), heard);
    return heard;
}

static struct heard *heard_use(struct facts *facts, uint64_t member)
{
    struct heard *heard = heard_find(facts, member);
    if (heard == NULL) {
        heard = mem_new(sizeof(*heard));
        heard->member = member;
        HASH_ADD(hh, facts->members, member, sizeof(heard->member), heard);
    }
    return heard;
}

static size_t parts_of(const struct heard *heard)
{
    bool has = heard->node != NULL && heard->node->has_label_parts;
    return has ? MIN((size_t)heard->node->label_parts, ARRAY_LEN(heard->parts)) : 0;
}

/* Pairs without a key or value, which we never say, are left out. */
static size_t take_pairs(Skein__Pair *const *from, size_t count, Skein__Pair **to)
{
    size_t taken = 0;
    for (size_t i = 0; i < count; i++) {
        if (from[i]->key != NULL && from[i]->value != NULL) {
            to[taken++] = from[i];
        }
    }
    return taken;
}

static void view_labels(struct heard *heard)
{
    size_t count = heard->node->n_labels;
    for (size_t i = 0; i < parts_of(heard); i++) {
        count += heard->parts[i] != NULL ? heard->parts[i]->n_labels : 0;
    }
    mem_free(heard->pairs);
    heard->pairs = mem_array(count + 1, sizeof(*heard->pairs));
    size_t taken = take_pairs(heard->node->labels, heard->node->n_labels, heard->pairs);
    for (size_t i = 0; i < parts_of(heard); i++) {
        if (heard->parts[i] != NULL) {
            taken += take_pairs(heard->parts[i]->labels, heard->parts[i]->n_labels,
                                heard->pairs + taken);
        }
    }
    heard->view.labels = heard->pairs;
    heard->view.label_count = taken;
}

/* From the messages to what users are given; nothing a peer says can leave the ranges. */
static void view_node(struct heard *heard)
{
    const Skein__Facts__NodeFact *node = heard->node;
    struct node_fact *view = &heard->view;
    view->member = heard->member;
    view->name = node->name != NULL ? node->name : "";
    view->capacity = 1;
    if (node->has_capacity) {
        view->capacity = MIN(MAX(node->capacity, 1U), (uint32_t)FACT_CAPACITY_MAX);
    }
    view->data_addr = (struct addr){0};
    struct addr addr;
    if (node->data_address != NULL && addr_parse(node->data_address, &addr, NULL) == RC_OK) {
        view->data_addr = addr;
    }
    view->udp_port = node->udp_port <= UINT16_MAX ? (uint16_t)node->udp_port : 0;
    view->ready = node->has_ready && node->ready;
    view->draining = node->has_draining && node->draining;
    view->settled = node->has_settled && node->settled;
    view->ready_wall_ms = node->has_ready_wall_ms ? node->ready_wall_ms : 0;
    view->awaited = node->awaited;
    view->awaited_count = node->n_awaited;
    view_labels(heard);
}

static void hear_node(struct heard *heard, const void *value, size_t len)
{
    heard->is_dropped = len == 0;
    heard->expires_ms = 0;
    if (len > 0) {
        free_node(heard);
        heard->node = skein__facts__node_fact__unpack(NULL, len, value);
    }
}

static void hear_part(struct heard *heard, uint8_t number, const void *value, size_t len)
{
    if (number < 1 || number > ARRAY_LEN(heard->parts)) {
        return;
    }
    heard->is_part_dropped[number - 1] = len == 0;
    if (len > 0 || number > parts_of(heard)) { /* otherwise it stays as long as the NodeFact */
        free_part(&heard->parts[number - 1]);
        heard->parts[number - 1] =
            len > 0 ? skein__facts__node_labels__unpack(NULL, len, value) : NULL;
    }
}

static void hear_view(struct heard *heard, const void *value, size_t len)
{
    Skein__Facts__PlaceFact *place =
        len > 0 ? skein__facts__place_fact__unpack(NULL, len, value) : NULL;
    heard->view.has_view = place != NULL && place->has_view;
    heard->view.view_hash = heard->view.has_view ? place->view : 0;
    if (place != NULL) {
        skein__facts__place_fact__free_unpacked(place, NULL);
    }
}

static bool is_empty(const struct heard *heard)
{
    bool empty = heard->node == NULL && !heard->view.has_view;
    for (size_t i = 0; i < ARRAY_LEN(heard->parts); i++) {
        empty = empty && heard->parts[i] == NULL;
    }
    return empty;
}

void facts_heard(void *arg, uint64_t member, uint16_t topic, const void *key, size_t key_len,
                 const void *value, size_t value_len)
{
    struct facts *facts = arg;
    if ((topic != FACT_NODE && topic != FACT_PLACE) || key_len > 1 ||
        (value_len == 0 && heard_find(facts, member) == NULL)) {
        return;
    }
    struct heard *heard = heard_use(facts, member);
    if (topic == FACT_PLACE) {
        hear_view(heard, value, value_len);
    } else if (key_len == 1) {
        hear_part(heard, *(const uint8_t *)key, value, value_len);
    } else {
        hear_node(heard, value, value_len);
    }
    if (heard->node != NULL) {
        view_node(heard);
    }
    if (is_empty(heard)) {
        heard_free(facts, heard);
    }
    facts->version++;
}

uint64_t facts_version(const struct facts *facts)
{
    return facts->version;
}

const struct node_fact *facts_node(const struct facts *facts, uint64_t member)
{
    const struct heard *heard = heard_find(facts, member);
    return heard != NULL && heard->node != NULL && !heard->is_dropped ? &heard->view : NULL;
}

const struct node_fact *facts_last_node(const struct facts *facts, uint64_t member)
{
    const struct heard *heard = heard_find(facts, member);
    return heard != NULL && heard->node != NULL ? &heard->view : NULL;
}

static void free_dropped(struct facts *facts, struct heard *heard)
{
    heard->is_dropped = false;
    free_node(heard);
    for (size_t i = 0; i < ARRAY_LEN(heard->parts); i++) {
        if (heard->is_part_dropped[i]) {
            free_part(&heard->parts[i]);
        }
    }
    if (is_empty(heard)) {
        heard_free(facts, heard);
    }
    facts->version++;
}

void facts_expire(struct facts *facts, uint64_t now_ms)
{
    struct heard *heard, *next;
    HASH_ITER (hh, facts->members, heard, next) {
        if (!heard->is_dropped) {
            continue;
        }
        if (heard->expires_ms == 0) {
            heard->expires_ms = now_ms + DROPPED_KEEP_MS;
        } else if (now_ms >= heard->expires_ms) {
            free_dropped(facts, heard);
        }
    }
}

/* ---- saying ---- */

/* How many of these labels fit into so many bytes. */
static size_t labels_fitting(Skein__Pair *const *labels, size_t count, size_t room)
{
    size_t used = 0;
    size_t fit = 0;
    while (fit < count) {
        used += skein__pair__get_packed_size(labels[fit]) + 3; /* its tag and length */
        if (used > room) {
            break;
        }
        fit++;
    }
    return fit;
}

static int set_part(struct gossip *core, uint8_t number, Skein__Pair *const *labels, size_t count,
                    struct gossip_now now)
{
    Skein__Facts__NodeLabels part = SKEIN__FACTS__NODE_LABELS__INIT;
    uint8_t value[FACT_VALUE_MAX];
    part.n_labels = count;
    part.labels = unconst(labels);
    size_t len = count > 0 ? skein__facts__node_labels__pack(&part, value) : 0;
    return gossip_fact_set(core, FACT_NODE, &number, 1, value, len, now);
}

/* The labels that do not stand in the NodeFact itself. */
static int set_parts(struct gossip *core, Skein__Pair *const *labels, size_t count, uint32_t before,
                     struct gossip_now now, uint32_t *ret_parts)
{
    uint32_t parts = 0;
    int rc = RC_OK;
    while (rc == RC_OK && count > 0) {
        size_t fit = labels_fitting(labels, count, FACT_VALUE_MAX);
        if (fit == 0 || parts == FACT_LABEL_PARTS_MAX) {
            return RC_TOO_BIG;
        }
        rc = set_part(core, (uint8_t)++parts, labels, fit, now);
        labels += fit;
        count -= fit;
    }
    for (uint32_t gone = parts + 1; rc == RC_OK && gone <= before; gone++) {
        rc = set_part(core, (uint8_t)gone, NULL, 0, now);
    }
    *ret_parts = parts;
    return rc;
}

int facts_publish(struct facts *facts, struct gossip *core, const struct node_fact *self,
                  struct gossip_now now)
{
    Skein__Facts__NodeFact node = SKEIN__FACTS__NODE_FACT__INIT;
    char address[ADDR_TEXT_MAX];
    node.name = unconst(self->name);
    node.has_capacity = node.has_ready = node.has_draining = node.has_settled = true;
    node.capacity = self->capacity;
    node.ready = self->ready;
    node.draining = self->draining;
    node.settled = self->settled;
    node.has_ready_wall_ms = self->ready_wall_ms != 0;
    node.ready_wall_ms = self->ready_wall_ms;
    node.has_udp_port = self->udp_port != 0;
    node.udp_port = self->udp_port;
    node.awaited = unconst(self->awaited);
    node.n_awaited = self->awaited_count;
    if (self->data_addr.sa.sa_family != AF_UNSPEC) {
        addr_format(&self->data_addr, address);
        node.data_address = address;
    }
    node.n_labels = labels_fitting(self->labels, self->label_count, FACT_VALUE_MAX - FIXED_MAX);
    node.labels = unconst(self->labels);
    uint32_t parts = 0;
    int rc = RC_OK;
    if (node.n_labels < self->label_count || facts->said_parts > 0) {
        rc = set_parts(core, self->labels + node.n_labels, self->label_count - node.n_labels,
                       facts->said_parts, now, &parts);
    }
    if (rc != RC_OK) {
        return rc;
    }
    facts->said_parts = parts;
    node.has_label_parts = parts > 0;
    node.label_parts = parts;
    uint8_t value[FACT_VALUE_MAX];
    if (skein__facts__node_fact__get_packed_size(&node) > sizeof(value)) {
        return RC_TOO_BIG;
    }
    size_t len = skein__facts__node_fact__pack(&node, value);
    return gossip_fact_set(core, FACT_NODE, "", 0, value, len, now);
}

int facts_publish_view(struct gossip *core, uint64_t view_hash, struct gossip_now now)
{
    Skein__Facts__PlaceFact place = SKEIN__FACTS__PLACE_FACT__INIT;
    uint8_t value[32];
    place.has_view = true;
    place.view = view_hash;
    size_t len = skein__facts__place_fact__pack(&place, value);
    return gossip_fact_set(core, FACT_PLACE, "", 0, value, len, now);
}

/* ---- labels of settings ---- */

void labels_free(Skein__Pair **labels, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        mem_free(labels[i]->key);
        mem_free(labels[i]->value);
        mem_free(labels[i]);
    }
    mem_free(labels);
}

/* The rules for labels of objects hold for these as well. */
static int check_labels(Skein__Pair **labels, size_t count, struct err_info *err)
{
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    Skein__NodeSpec spec = SKEIN__NODE_SPEC__INIT;
    Skein__Node node = SKEIN__NODE__INIT;
    char name[] = "node";
    metadata.name = name;
    spec.labels = labels;
    spec.n_labels = count;
    node.metadata = &metadata;
    node.spec = &spec;
    struct faults faults;
    faults_init(&faults);
    object_validate(kind_by_name("Node"), &node.base, &faults);
    int rc = faults_any(&faults) ? faults_err(&faults, RC_INVALID, err) : RC_OK;
    faults_deinit(&faults);
    return rc;
}

int labels_parse(const char *text, Skein__Pair ***ret_labels, size_t *ret_count,
                 struct err_info *err)
{
    Skein__Pair **labels = NULL;
    size_t count = 0;
    while (*text != '\0') {
        size_t len = strcspn(text, ",");
        const char *equals = memchr(text, '=', len);
        if (len > 0) {
            size_t key_len = equals != NULL ? (size_t)(equals - text) : len;
            labels = mem_grow(labels, count + 1, sizeof(*labels));
            labels[count] = mem_new(sizeof(**labels));
            skein__pair__init(labels[count]);
            labels[count]->key = mem_strndup(text, key_len);
            labels[count]->value =
                equals != NULL ? mem_strndup(equals + 1, len - key_len - 1) : mem_strdup("");
            count++;
        }
        text += len + (text[len] == ',');
    }
    int rc = check_labels(labels, count, err);
    if (rc != RC_OK) {
        labels_free(labels, count);
        return rc;
    }
    *ret_labels = labels;
    *ret_count = count;
    return RC_OK;
}
