/*
 * The table of shards; see the header.
 *
 * Objects come and go in `objects` and `namespaces`; `list` is what was made of them by the last
 * shards_rebuild, oldest first, and bits of masks are places in it.
 */
#include "node/control/cluster/shards.h"

#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/control/cluster/shard_exposure.h"
#include "proto/claims.h"
#include "proto/fault.h"
#include "proto/selector.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const uint64_t SHARD_KEY[2] = {0x7368617264732d76U, 0x312d68617368U};

struct shard_object {
    const struct object *object;
    UT_hash_handle hh; /* by object id */
};

/* Namespace objects that have labels. */
struct namespace_labels {
    const struct object *object;
    UT_hash_handle hh; /* by object id */
};

static const Skein__ShardSpec *shard_spec(const struct object *object)
{
    static const Skein__ShardSpec empty = SKEIN__SHARD_SPEC__INIT;
    return object != NULL && object->message->spec != NULL
               ? (const Skein__ShardSpec *)object->message->spec
               : &empty;
}

static uint64_t hash_text(uint64_t seed, const char *text)
{
    return hash_sip64(SHARD_KEY[0], seed, text, strlen(text));
}

/* ---- life of one ---- */

static void shard_free(struct shard *shard)
{
    selector_free(shard->routes);
    selector_free(shard->namespaces);
    selector_free(shard->nodes);
    place_free(shard->place);
    place_free(shard->before);
    place_free(shard->with_self);
    mem_free(shard->id);
    mem_free(shard);
}

static bool parse(const char *text, struct selector **ret_selector)
{
    return selector_parse(text != NULL ? text : "", ret_selector, NULL) == RC_OK;
}

static bool is_sound(const struct object *object)
{
    struct faults faults;
    faults_init(&faults);
    object_validate(object->kind, &object->message->base, &faults);
    bool sound = !faults_any(&faults);
    faults_deinit(&faults);
    return sound;
}

static struct shard *shard_new(const struct object *object)
{
    const Skein__ShardSpec *spec = shard_spec(object);
    struct shard *shard = mem_new(sizeof(*shard));
    shard->object = object;
    shard->id = mem_strdup(object->id);
    shard->order = hash_text(SHARD_KEY[1], object->id);
    bool parsed = parse(spec->route_selector, &shard->routes) &&
                  parse(spec->namespace_selector, &shard->namespaces) &&
                  parse(spec->node_selector, &shard->nodes);
    shard->unsound = !parsed || !is_sound(object);
    return shard;
}

void shards_deinit(struct shards *shards)
{
    for (size_t i = 0; i < shards->count; i++) {
        shard_free(shards->list[i]);
    }
    HASH_FREE_ALL(shards->objects, mem_free);
    HASH_FREE_ALL(shards->namespaces, mem_free);
    mem_free(shards->addresses);
    *shards = (struct shards){0};
}

/* ---- changes ---- */

static void object_remove(struct shards *shards, const char *id)
{
    struct shard_object *entry = NULL;
    HASH_FIND_STR(shards->objects, id, entry);
    if (entry != NULL) {
        HASH_DEL(shards->objects, entry);
        mem_free(entry);
    }
}

static void object_add(struct shards *shards, const struct object *object)
{
    struct shard_object *entry = mem_new(sizeof(*entry));
    entry->object = object;
    HASH_ADD_KEYPTR(hh, shards->objects, object->id, strlen(object->id), entry);
}

static const struct namespace_labels *namespace_find(const struct shards *shards, const char *id)
{
    struct namespace_labels *labels = NULL;
    HASH_FIND_STR(shards->namespaces, id, labels);
    return labels;
}

static void namespace_change(struct shards *shards, const struct object *now,
                             const struct object *before)
{
    struct namespace_labels *labels = NULL;
    HASH_FIND_STR(shards->namespaces, (before != NULL ? before : now)->id, labels);
    if (labels != NULL) {
        HASH_DEL(shards->namespaces, labels); /* its key is a text of the object */
        mem_free(labels);
    }
    if (now != NULL) {
        labels = mem_new(sizeof(*labels));
        labels->object = now;
        HASH_ADD_KEYPTR(hh, shards->namespaces, now->id, strlen(now->id), labels);
    }
}

static void address_change(struct shards *shards, const struct object *now,
                           const struct object *before)
{
    for (size_t i = 0; before != NULL && i < shards->address_count; i++) {
        if (strcmp(shards->addresses[i]->id, before->id) == 0) {
            shards->addresses[i] = shards->addresses[--shards->address_count];
            break;
        }
    }
    if (now != NULL) {
        shards->addresses =
            mem_grow(shards->addresses, shards->address_count + 1, sizeof(struct object *));
        shards->addresses[shards->address_count++] = now;
    }
}

bool shards_change(struct shards *shards, const struct object *now, const struct object *before)
{
    const struct kind *kind = now != NULL ? now->kind : before->kind;
    if (kind->descriptor == &skein__virtual_address__descriptor) {
        address_change(shards, now, before);
        return shards->refusing != shards->isolating; /* owners_only may change */
    }
    if (kind->descriptor == &skein__namespace__descriptor) {
        namespace_change(shards, now, before);
        return shards->objects != NULL;
    }
    if (before != NULL) {
        object_remove(shards, before->id);
        for (size_t i = 0; i < shards->count; i++) {
            if (shards->list[i]->object == before) {
                shards->list[i]->object = now;
            }
        }
    }
    if (now != NULL) {
        object_add(shards, now);
    }
    return true;
}

static int compare_shards(const void *left, const void *right)
{
    const struct object *a = (*(struct shard *const *)left)->object;
    const struct object *b = (*(struct shard *const *)right)->object;
    uint64_t a_hlc = claims_of(a).hlc[CLAIM_ON_TARGET];
    uint64_t b_hlc = claims_of(b).hlc[CLAIM_ON_TARGET];
    if (a_hlc != b_hlc) {
        return a_hlc < b_hlc ? -1 : 1;
    }
    return strcmp(a->id, b->id);
}

/* What is counted, and where hosts are, outlives a change of the object. */
static void inherit(struct shard *shard, struct shard *from)
{
    shard->before = from->place;
    from->place = NULL;
    shard->moved = from->moved;
    shard->moved_total = from->moved_total;
    shard->moved_wall_ms = from->moved_wall_ms;
}

void shards_rebuild(struct shards *shards)
{
    struct shard *old[SHARDS_MAX];
    size_t old_count = shards->count;
    memcpy(old, shards->list, old_count * sizeof(*old)); /* at most SHARDS_MAX */
    size_t total = HASH_COUNT(shards->objects);
    struct shard **all = mem_array(total + 1, sizeof(*all));
    size_t count = 0;
    for (struct shard_object *entry = shards->objects; entry != NULL; entry = entry->hh.next) {
        all[count++] = shard_new(entry->object);
    }
    if (count > 1) {
        qsort(all, count, sizeof(*all), compare_shards);
    }
    shards->count = MIN(count, (size_t)SHARDS_MAX);
    shards->left_out = count - shards->count;
    for (size_t i = 0; i < count; i++) {
        if (i >= SHARDS_MAX) {
            shard_free(all[i]);
            continue;
        }
        shards->list[i] = all[i];
        for (size_t j = 0; j < old_count; j++) {
            if (old[j]->order == all[i]->order) {
                inherit(all[i], old[j]);
            }
        }
    }
    mem_free(all);
    for (size_t j = 0; j < old_count; j++) {
        shard_free(old[j]);
    }
    shards_classify(shards);
    shards->version++;
}

/* ---- placing ---- */

bool shard_selects_member(const struct shard *shard, const struct owner_member *member)
{
    return !shard->unsound && selector_matches(shard->nodes, member->labels, member->label_count);
}

struct place *shard_place_with(const struct shard *shard, const struct owner_view *view,
                               const struct owner_member *joiner)
{
    const Skein__ShardSpec *spec = shard_spec(shard->object);
    size_t count = view != NULL ? view->count : 0;
    struct place_member *members = mem_array(count + 1, sizeof(*members));
    size_t used = 0;
    for (size_t i = 0; i < count; i++) {
        const struct owner_member *member = &view->members[i];
        if ((member->counts || member == joiner) && shard_selects_member(shard, member)) {
            members[used++] =
                (struct place_member){.id = member->id,
                                      .weight = member->weight,
                                      .zone = view->ignores_zones ? 0 : place_zone(member->zone)};
        }
    }
    struct place *place = place_new(members, used, spec->has_owners ? spec->owners : PLACE_ALL);
    mem_free(members);
    return place;
}

static void shard_place(struct shard *shard, const struct owner_view *view)
{
    if (shard->place != NULL) {
        place_free(shard->before);
        shard->before = shard->place;
    }
    shard->place = shard_place_with(shard, view, NULL);
    shard->node_count = place_member_count(shard->place);
    shard->all =
        shard->before != NULL && place_all_own(shard->before) && place_all_own(shard->place);
    if (shard->all) {
        uint64_t any = 0;
        struct place_moves moves;
        place_moves(shard->before, shard->place, &any, 1, &moves);
        shard->all_moved = moves.moved > 0;
    }
}

void shards_place(struct shards *shards, const struct owner_view *view)
{
    const struct owner_member *self = view != NULL ? owner_view_find(view, view->self) : NULL;
    shards->exposing_here = shards_exposing(shards, self != NULL && self->has_labels ? self : NULL);
    shards->adapting_here = shards_adapting(shards, UINT64_MAX, self);
    for (size_t i = 0; i < shards->count; i++) {
        struct shard *shard = shards->list[i];
        bool awaits_self = self != NULL && !self->counts && (shards->refusing >> i & 1) != 0;
        shard_place(shard, view);
        place_free(shard->with_self);
        shard->with_self = awaits_self ? shard_place_with(shard, view, self) : NULL;
    }
}

void shards_forget_before(struct shards *shards)
{
    for (size_t i = 0; i < shards->count; i++) {
        place_free(shards->list[i]->before);
        shards->list[i]->before = NULL;
    }
}

struct shards *shards_copy(const struct shards *shards, const struct owner_view *view,
                           const struct object *const *now, const char *const *gone, size_t count)
{
    struct shards *copy = mem_new(sizeof(*copy));
    for (struct shard_object *entry = shards->objects; entry != NULL; entry = entry->hh.next) {
        object_add(copy, entry->object);
    }
    for (struct namespace_labels *entry = shards->namespaces; entry != NULL;
         entry = entry->hh.next) {
        namespace_change(copy, entry->object, NULL);
    }
    for (size_t i = 0; i < shards->address_count; i++) {
        address_change(copy, shards->addresses[i], NULL);
    }
    for (size_t i = 0; i < count; i++) {
        object_remove(copy, now[i] != NULL ? now[i]->id : gone[i]);
        if (now[i] != NULL) {
            object_add(copy, now[i]);
        }
    }
    shards_rebuild(copy);
    shards_place(copy, view);
    return copy;
}

void shards_free_copy(struct shards *shards)
{
    if (shards != NULL) {
        shards_deinit(shards);
        mem_free(shards);
    }
}

/* ---- selection ---- */

static bool selects(const struct shards *shards, const struct shard *shard,
                    const Skein__Metadata *metadata)
{
    const struct namespace_labels *entry = namespace_find(shards, metadata->namespace_);
    const Skein__Metadata *space = entry != NULL ? entry->object->message->metadata : NULL;
    return !shard->unsound &&
           selector_matches(shard->routes, metadata->labels, metadata->n_labels) &&
           selector_matches(shard->namespaces, space != NULL ? space->labels : NULL,
                            space != NULL ? space->n_labels : 0);
}

uint64_t shards_select(const struct shards *shards, const struct object *route)
{
    uint64_t mask = 0;
    for (size_t i = 0; i < shards->count; i++) {
        bool in = selects(shards, shards->list[i], route->message->metadata);
        mask |= (uint64_t)in << i;
    }
    return mask;
}

bool shards_host(const struct shards *shards, const struct object *route, char *out)
{
    const Skein__Metadata *metadata = route->message->metadata;
    for (size_t i = 0; i < shards->count; i++) {
        const struct shard *shard = shards->list[i];
        const char *domain = shard_spec(shard->object)->domain;
        if (domain == NULL || !selects(shards, shard, metadata)) {
            continue;
        }
        char host[2 * NAME_LONG_MAX_BYTES + 8];
        int len =
            snprintf(host, sizeof(host), "%s-%s.%s", metadata->name, metadata->namespace_, domain);
        return len <= NAME_LONG_MAX_BYTES && host_canonical(host, out, NULL) == RC_OK;
    }
    return false;
}

bool shards_has_domain(const struct shards *shards)
{
    for (const struct shard_object *entry = shards->objects; entry != NULL;
         entry = entry->hh.next) {
        if (shard_spec(entry->object)->domain != NULL) {
            return true;
        }
    }
    return false;
}

/* ---- owners ---- */

size_t shards_owners(const struct shards *shards, uint64_t mask, uint64_t key, uint64_t *ret_ids,
                     size_t cap)
{
    uint64_t some[GOSSIP_MEMBERS_MAX];
    size_t total = 0;
    for (size_t i = 0; i < shards->count; i++) {
        const struct shard *shard = shards->list[i];
        bool in = (mask >> i & 1) != 0 && shard->place != NULL;
        size_t count = in ? place_owners(shard->place, key, some, ARRAY_LEN(some)) : 0;
        uint64_t earlier = mask & ((UINT64_C(1) << i) - 1);
        for (size_t j = 0; j < count; j++) {
            if (earlier != 0 && shards_own(shards, earlier, key, some[j])) {
                continue;
            }
            if (total < cap) {
                ret_ids[total] = some[j];
            }
            total++;
        }
    }
    return total;
}

bool shards_own(const struct shards *shards, uint64_t mask, uint64_t key, uint64_t member)
{
    for (size_t i = 0; i < shards->count; i++) {
        const struct shard *shard = shards->list[i];
        if ((mask >> i & 1) != 0 && shard->place != NULL && place_owns(shard->place, key, member)) {
            return true;
        }
    }
    return false;
}

uint64_t shards_forwarding(const struct shards *shards, uint64_t mask)
{
    return mask & ~shards->refusing;
}

uint64_t shards_adapting(const struct shards *shards, uint64_t mask,
                         const struct owner_member *member)
{
    uint64_t adapting = 0;
    for (mask &= shards->adaptive; member != NULL && mask != 0; mask &= mask - 1) {
        int bit = __builtin_ctzll(mask);
        if (member->has_labels && shard_selects_member(shards->list[bit], member)) {
            adapting |= UINT64_C(1) << bit;
        }
    }
    return adapting;
}

bool shards_look(const struct shards *shards, uint64_t mask, uint64_t key, uint64_t member,
                 uint64_t *ret_print)
{
    bool owns = false;
    *ret_print = 0;
    for (size_t i = 0; i < shards->count && mask >> i != 0; i++) {
        const struct shard *shard = shards->list[i];
        if ((mask >> i & 1) == 0 || shard->place == NULL) {
            continue;
        }
        const Skein__ShardSpec *spec = shard_spec(shard->object);
        uint64_t mode = spec->has_mode ? (uint64_t)spec->mode : 0;
        mode++;
        uint64_t print;
        owns |= place_look(shard->place, key, member, &print);
        *ret_print += hash_mix64(shard->order * mode ^ print);
    }
    return owns;
}

bool shards_moved(const struct shards *shards, size_t idx, uint64_t key)
{
    const struct shard *shard = shards->list[idx];
    if (shard->before == NULL || shard->place == NULL || shard->all) {
        return shard->all && shard->all_moved;
    }
    struct place_moves moves;
    place_moves(shard->before, shard->place, &key, 1, &moves);
    return moves.moved > 0;
}

uint64_t shards_hash(const struct shards *shards, const struct owner_view *view)
{
    uint64_t hash = view != NULL ? view->hash : 0;
    for (size_t i = 0; i < shards->count; i++) {
        const struct object *object = shards->list[i]->object;
        char etag[OBJECT_ETAG_MAX];
        hash = hash_mix64(hash ^ shards->list[i]->order);
        hash = hash_mix64(hash ^
                          hash_text(SHARD_KEY[1], object != NULL ? object_etag(object, etag) : ""));
    }
    return hash;
}

/* ---- what people are told ---- */

/* Selected by nodes that are there, though none of them counts at the moment. */
static bool waits(const struct shard *shard, const struct owner_view *view)
{
    for (size_t i = 0; view != NULL && i < view->count; i++) {
        if (shard_selects_member(shard, &view->members[i])) {
            return true;
        }
    }
    return false;
}

static char *node_problem(const struct shard *shard, const struct owner_view *view)
{
    const Skein__ShardSpec *spec = shard_spec(shard->object);
    if (shard->node_count > 0) {
        return NULL;
    }
    bool refuses = spec->mode == SKEIN__SHARD_SPEC__MODE__Refuse;
    if (waits(shard, view)) {
        return mem_printf("none of the nodes that spec.nodeSelector selects can own hosts now, so "
                          "%s serves requests on demand; see status.waiting",
                          refuses ? "each of them" : "every node");
    }
    return mem_printf("spec.nodeSelector \"%s\" selects no node, so every node %s; label nodes "
                      "(node.labels, or a Node object), or change the selector",
                      spec->node_selector != NULL ? spec->node_selector : "",
                      refuses ? "refuses its routes" : "serves requests on demand");
}

static char *owner_problem(const struct shard *shard)
{
    const Skein__ShardSpec *spec = shard_spec(shard->object);
    if (!spec->has_owners || shard->node_count == 0 || spec->owners <= shard->node_count) {
        return NULL;
    }
    return mem_printf(
        "spec.owners is %u, and %zu nodes are selected and can own hosts: each host has "
        "%zu owners; label more nodes, or lower it",
        spec->owners, shard->node_count, shard->node_count);
}

static char *route_problem(const struct shard *shard)
{
    return shard->route_count > 0
               ? NULL
               : mem_strdup(
                     "it selects no route: spec.routeSelector matches labels of Routes and "
                     "TcpRoutes, and spec.namespaceSelector matches labels of their Namespace");
}

static char *soundness_problem(const struct shard *shard)
{
    return shard->unsound
               ? mem_strdup("this node's version cannot read it: it selects nothing here")
               : NULL;
}

/* Shards whose selections say the same: one of them is of no use. */
static char *twin_problem(const struct shards *shards, const struct shard *shard)
{
    const Skein__ShardSpec *spec = shard_spec(shard->object);
    for (size_t i = 0; i < shards->count; i++) {
        const Skein__ShardSpec *other = shard_spec(shards->list[i]->object);
#define SAME(field)                                                                                \
    (strcmp(spec->field != NULL ? spec->field : "", other->field != NULL ? other->field : "") == 0)
        if (shards->list[i] != shard && SAME(route_selector) && SAME(namespace_selector) &&
            SAME(node_selector)) {
            return mem_printf("Shard %s has the same selectors: one of the two is enough",
                              shards->list[i]->id);
        }
#undef SAME
    }
    return NULL;
}

char *shard_owner_problem(const struct shard *shard, const struct owner_view *view)
{
    return shard->node_count == 0 ? node_problem(shard, view) : owner_problem(shard);
}

char *shard_problem(const struct shards *shards, const struct shard *shard,
                    const struct owner_view *view, size_t idx)
{
    char *texts[] = {
        soundness_problem(shard),    shard_owner_problem(shard, view), route_problem(shard),
        twin_problem(shards, shard), shard_zone_problem(shard, view),
    };
    char *found = NULL;
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        if (texts[i] != NULL && found == NULL && idx-- == 0) {
            found = texts[i];
        } else {
            mem_free(texts[i]);
        }
    }
    return found;
}

struct shard *shards_find(const struct shards *shards, const char *id)
{
    for (size_t i = 0; i < shards->count; i++) {
        if (strcmp(shards->list[i]->id, id) == 0) {
            return shards->list[i];
        }
    }
    return NULL;
}
