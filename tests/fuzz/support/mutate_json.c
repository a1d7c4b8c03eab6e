/*
 * libFuzzer's hooks for mutation and crossover, on the values of a JSON document.
 */
#include "tests/fuzz/support/mutate.h"

#include "node/base/mem.h"
#include "proto/codec/manifest.h"

#include <string.h>

size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t max_size, unsigned seed);
size_t LLVMFuzzerCustomCrossOver(const uint8_t *data, size_t size, const uint8_t *other,
                                 size_t other_size, uint8_t *out, size_t max_size, unsigned seed);

/* The position of a value in an object or an array. */
struct slot {
    json_t *parent, *value;
    const char *parent_key; /* of the nearest enclosing member */
    const char *key;        /* NULL in an array */
    size_t index;
};

struct search {
    struct rng *rng;
    const struct slot *like; /* if set, the slot must be in the same kind of parent */
    size_t seen;
    struct slot found;
};

static void search_in(struct search *search, json_t *parent, const char *parent_key);

static void consider(struct search *search, struct slot slot)
{
    const struct slot *like = search->like;
    if ((like == NULL || (strcmp(like->parent_key, slot.parent_key) == 0 &&
                          json_typeof(like->parent) == json_typeof(slot.parent))) &&
        rng_below(search->rng, ++search->seen) == 0) {
        search->found = slot;
    }
    search_in(search, slot.value, slot.key != NULL ? slot.key : slot.parent_key);
}

static void search_in(struct search *search, json_t *parent, const char *parent_key)
{
    for (void *at = json_object_iter(parent); at != NULL; at = json_object_iter_next(parent, at)) {
        consider(search, (struct slot){parent, json_object_iter_value(at), parent_key,
                                       json_object_iter_key(at), 0});
    }
    for (size_t i = 0; i < json_array_size(parent); i++) {
        consider(search, (struct slot){parent, json_array_get(parent, i), parent_key, NULL, i});
    }
}

/* The parent of the result is NULL if there is no such slot. */
static struct slot random_slot(struct rng *rng, json_t *root, const struct slot *like)
{
    struct search search = {.rng = rng, .like = like};
    search_in(&search, root, "");
    return search.found;
}

/* Takes the value. NULL removes the slot. */
static void replace(const struct slot *slot, json_t *value)
{
    if (slot->key != NULL) {
        (void)(value != NULL ? json_object_set_new(slot->parent, slot->key, value)
                             : json_object_del(slot->parent, slot->key));
    } else {
        (void)(value != NULL ? json_array_set_new(slot->parent, slot->index, value)
                             : json_array_remove(slot->parent, slot->index));
    }
}

/* A power of two or a neighbor of one, since limits usually are. */
static uint64_t boundary(struct rng *rng, unsigned bits)
{
    return (UINT64_C(1) << rng_below(rng, bits)) + rng_below(rng, 3) - 1;
}

/* Returns NULL if the result is not UTF-8. */
static json_t *mutate_string(struct rng *rng, const json_t *value)
{
    const char *text = json_string_value(value);
    char *bytes = rng_below(rng, 8) != 0 ? mutate_pem(rng, text) : NULL;
    size_t len = bytes != NULL ? strlen(bytes) : json_string_length(value);
    if (bytes == NULL && rng_below(rng, 12) == 0) {
        /* Long text of two-byte characters, which a truncated message may split. */
        size_t kept = rng_below(rng, len + 1), size = kept + 2 * boundary(rng, 10);
        bytes = memcpy(mem_new(size), text, kept);
        for (size_t i = kept; i < size; i++) {
            bytes[i] = "\303\251"[(i - kept) % 2];
        }
        len = size;
    } else if (bytes == NULL && len > 0 && rng_below(rng, 6) == 0) {
        size_t size = boundary(rng, 15), period = 1 + rng_below(rng, len);
        bytes = mem_new(size + 1);
        for (size_t i = 0; i < size; i++) {
            bytes[i] = *(i < len ? &text[i] : &bytes[i - period]);
        }
        len = size;
    } else if (bytes == NULL) {
        bytes = memcpy(mem_new(len + 32), text, len);
        len = LLVMFuzzerMutate((uint8_t *)bytes, len, len + 32);
    }
    json_t *result = json_stringn(bytes, len);
    mem_free(bytes);
    return result;
}

static json_t *mutate_value(struct rng *rng, json_t *value)
{
    if (json_is_string(value)) {
        return mutate_string(rng, value);
    }
    if (json_is_boolean(value)) {
        return json_boolean(json_is_false(value));
    }
    if (json_array_size(value) > 0) {
        json_t *item = json_array_get(value, rng_below(rng, json_array_size(value)));
        for (uint64_t count = boundary(rng, 8); count > 0; count--) {
            (void)json_array_append_new(value, json_deep_copy(item));
        }
        return json_incref(value);
    }
    if (json_object_size(value) > 0) { /* renames a member, for labels and annotations */
        void *first = json_object_iter(value);
        json_t *key = json_string(json_object_iter_key(first));
        json_t *changed = mutate_string(rng, key);
        (void)json_object_set(value, json_string_value(changed), json_object_iter_value(first));
        json_decref(changed);
        json_decref(key);
        return json_incref(value);
    }
    uint64_t number = rng_below(rng, 2) == 0 ? rng_below(rng, 600) : boundary(rng, 64);
    return json_integer((json_int_t)(rng_below(rng, 16) == 0 ? -number : number));
}

static size_t document_offset(const uint8_t *data, size_t size)
{
    while (size >= 2 && (data[size - 1] != '\n' || data[size - 2] != '\n')) {
        size--;
    }
    return size >= 2 ? size : 0;
}

static json_t *read_document(const uint8_t *data, size_t size)
{
    size_t offset = document_offset(data, size), *lines = NULL;
    const char *text = (const char *)data + offset;
    json_t *root = json_loadb(text, size - offset, 0, NULL);
    if (root == NULL && manifest_parse(text, size - offset, &root, &lines, NULL) != RC_OK) {
        return NULL;
    }
    mem_free(lines);
    return root;
}

/* Writes the input with another document. Returns 0 and leaves `out` alone if it does not fit. */
static size_t write_input(const uint8_t *data, size_t size, const json_t *root, uint8_t *out,
                          size_t max_size)
{
    size_t offset = document_offset(data, size), len = json_dumpb(root, NULL, 0, JSON_COMPACT);
    if (len == 0 || offset + len > max_size) {
        return 0;
    }
    memmove(out, data, offset);
    return offset + json_dumpb(root, (char *)out + offset, len, JSON_COMPACT);
}

size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t max_size, unsigned seed)
{
    struct rng rng;
    rng_init(&rng, seed);
    size_t len = 0;
    bool changes_bytes = rng_below(&rng, document_offset(data, size) > 0 ? 2 : 16) == 0;
    json_t *root = changes_bytes ? NULL : read_document(data, size);
    struct slot slot = random_slot(&rng, root, NULL);
    if (slot.parent != NULL) {
        uint64_t choice = rng_below(&rng, 8);
        if (choice == 0) {
            replace(&slot, NULL);
        } else if (choice == 1) {
            replace(&slot, json_deep_copy(random_slot(&rng, root, NULL).value));
        } else {
            replace(&slot, mutate_value(&rng, slot.value));
        }
        len = write_input(data, size, root, data, max_size);
    }
    json_decref(root);
    return len > 0 ? len : LLVMFuzzerMutate(data, size, max_size);
}

/* Moves a value of the other input to a matching place, such as a field of one spec to another. */
size_t LLVMFuzzerCustomCrossOver(const uint8_t *data, size_t size, const uint8_t *other,
                                 size_t other_size, uint8_t *out, size_t max_size, unsigned seed)
{
    struct rng rng;
    rng_init(&rng, seed);
    size_t len = 0;
    json_t *root = read_document(data, size), *donor = read_document(other, other_size);
    struct slot from = random_slot(&rng, donor, NULL);
    struct slot to = random_slot(&rng, from.parent != NULL ? root : NULL, &from);
    if (to.parent != NULL) {
        (void)(from.key != NULL ? json_object_set(to.parent, from.key, from.value)
                                : json_array_append(to.parent, from.value));
        len = write_input(data, size, root, out, max_size);
    }
    json_decref(root);
    json_decref(donor);
    return len;
}
