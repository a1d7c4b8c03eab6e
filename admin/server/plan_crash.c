/*
 * Gives documents their crash subjects, and refuses the ones that have crashed a node
 * (docs/design/crashes.md).
 */
#include "admin/server/plan.h"

#include "node/base/crash_config.h"
#include "node/base/hash.h"

#include <string.h>

/* The order of members does not matter. The parser has limited the depth. */
static uint64_t hash_json(const json_t *value, uint64_t seed)
{
    if (json_is_string(value)) {
        return hash_sip64(seed, 0, json_string_value(value), json_string_length(value));
    }
    double number = json_number_value(value);
    uint64_t hash =
        hash_sip64(seed, value != NULL ? json_typeof(value) : 0, &number, sizeof(number));
    for (size_t i = 0; i < json_array_size(value); i++) {
        hash = hash_json(json_array_get(value, i), hash);
    }
    json_t *object = unconst(value);
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        const char *key = json_object_iter_key(at);
        hash += hash_json(json_object_iter_value(at), hash_sip64(seed, 1, key, strlen(key)));
    }
    return hash;
}

uint64_t plan_document_subject(const struct plan_requests *requests, const json_t *document,
                               const struct kind *expected)
{
    const char *name = json_string_value(json_object_get(document, "kind"));
    const struct kind *kind = name != NULL ? kind_by_name(name) : expected;
    const json_t *metadata = json_object_get(document, "metadata");
    uint64_t hash = hash_json(json_object_get(document, "spec"), kind != NULL ? kind->number : 0);
    hash = hash_json(json_object_get(metadata, "labels"), hash);
    return crash_document_subject(requests->tenant, hash);
}

uint64_t plan_write_subject(const struct plan_requests *requests)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < requests->count; i++) {
        sum += requests->items[i].crash_subject;
    }
    return sum != 0 ? crash_document_subject(requests->tenant, sum) | CRASH_BULK_BIT : 0;
}

const char *plan_crash_refusal(uint64_t subject)
{
    if (crash_config_is_blocked(subject)) {
        return "a node crashed or hung while it processed this content, so all nodes refuse it for "
               "up to an hour; correct it, and report the bug";
    }
    if (crash_config_is_blocked(crash_tenant_of(subject))) {
        return "configuration of this namespace has made nodes crash or hang twice, so its tokens "
               "can only delete for up to ten minutes; wait, or ask a cluster admin";
    }
    return NULL;
}
