/*
 * `packed` is a format byte, a 32-bit count, and the networks in the order of cidr_compare. A
 * network is its prefix length, the number of leading address bytes that it shares with the
 * previous one, and the remaining bytes of its prefix.
 */
#include "proto/address_list.h"

#include "node/base/byte_order.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/shared_value.h"
#include "proto/codec/json.h"
#include "proto/fault.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    PACKED_FORMAT = 1,
    HEADER_BYTES = 5,
    ENTRY_BYTES_MAX = 2 + 16,
    V4_LENGTH_OFFSET = 129, /* added to the prefix length of an IPv4 network */
};

const Skein__AddressListSpec *address_list_spec(const void *message)
{
    const struct object_message *object = message;
    return object != NULL && object->base.descriptor == &skein__address_list__descriptor
               ? (const void *)object->spec
               : NULL;
}

/* ---- the packed form ---- */

static size_t prefix_bytes(const struct cidr *network)
{
    return (network->bits + 7U) / 8;
}

static ProtobufCBinaryData pack(const struct cidr *networks, size_t count)
{
    ProtobufCBinaryData out = {HEADER_BYTES, mem_new(HEADER_BYTES + count * ENTRY_BYTES_MAX)};
    out.data[0] = PACKED_FORMAT;
    put_be32(out.data + 1, (uint32_t)count);
    for (size_t i = 0; i < count; i++) {
        const struct cidr *network = &networks[i];
        size_t len = prefix_bytes(network);
        size_t shared = 0;
        while (i > 0 && shared < len && network->addr[shared] == networks[i - 1].addr[shared]) {
            shared++;
        }
        out.data[out.len++] = (uint8_t)(network->bits + (network->len == 4 ? V4_LENGTH_OFFSET : 0));
        out.data[out.len++] = (uint8_t)shared;
        memcpy(out.data + out.len, network->addr + shared, len - shared);
        out.len += len - shared;
    }
    return out;
}

/* Returns the bytes that the entry takes, or 0 if it is malformed. */
static size_t unpack_entry(const uint8_t *at, size_t left, const struct cidr *previous,
                           struct cidr *network)
{
    static const uint8_t mapped_prefix[12] = {[10] = 0xff, [11] = 0xff};
    if (left < 2) {
        return 0;
    }
    network->len = at[0] >= V4_LENGTH_OFFSET ? 4 : 16;
    network->bits = (uint8_t)(at[0] - (network->len == 4 ? V4_LENGTH_OFFSET : 0));
    size_t len = prefix_bytes(network);
    size_t shared = at[1];
    if (len > network->len || shared > len || 2 + len - shared > left) {
        return 0;
    }
    memcpy(network->addr, previous->addr, shared);
    memcpy(network->addr + shared, at + 2, len - shared);
    bool has_host_bits =
        network->bits % 8 != 0 && (network->addr[len - 1] & 0xffU >> network->bits % 8) != 0;
    bool is_mapped = memcmp(network->addr, mapped_prefix, sizeof(mapped_prefix)) == 0;
    return has_host_bits || is_mapped || cidr_compare(previous, network) >= 0 ? 0
                                                                              : 2 + len - shared;
}

static bool unpack(ProtobufCBinaryData packed, struct cidr *networks, size_t count)
{
    static const struct cidr none;
    size_t used = HEADER_BYTES;
    for (size_t i = 0; i < count; i++) {
        size_t len = unpack_entry(packed.data + used, packed.len - used,
                                  i > 0 ? &networks[i - 1] : &none, &networks[i]);
        if (len == 0) {
            return false;
        }
        used += len;
    }
    return count != 0 && used == packed.len;
}

char *address_list_digest(ProtobufCBinaryData packed)
{
    uint64_t digest[2];
    hash_sip128(0, 0, packed.data, packed.len, digest);
    return mem_printf("%016" PRIx64 "%016" PRIx64, digest[0], digest[1]);
}

/* ---- the forms of a spec ---- */

bool address_list_is_whole(const Skein__AddressListSpec *spec)
{
    return spec->digest == NULL || spec->n_networks != 0 ||
           (spec->has_packed && strcmp(spec->digest, ADDRESS_LIST_UNAVAILABLE) != 0);
}

size_t address_list_count(const Skein__AddressListSpec *spec)
{
    if (!spec->has_packed) {
        return spec->n_networks;
    }
    bool has_header = spec->packed.len >= HEADER_BYTES && spec->packed.data[0] == PACKED_FORMAT;
    size_t count = has_header ? get_be32(spec->packed.data + 1) : 0;
    return count <= MIN((size_t)ADDRESS_LIST_NETWORKS_MAX, spec->packed.len / 2) ? count : 0;
}

struct cidr *address_list_networks(const Skein__AddressListSpec *spec)
{
    size_t count = address_list_count(spec);
    struct cidr *networks = mem_array(count + 1, sizeof(*networks));
    bool is_valid =
        address_list_is_whole(spec) && (!spec->has_packed || unpack(spec->packed, networks, count));
    for (size_t i = 0; is_valid && !spec->has_packed && i < count; i++) {
        is_valid = cidr_parse_masked(spec->networks[i], &networks[i], NULL) == RC_OK;
    }
    if (!is_valid) {
        MEM_FREE(networks);
    }
    return networks;
}

struct cidr_set *address_list_compile(const Skein__AddressListSpec *spec)
{
    struct cidr *networks = address_list_networks(spec);
    struct cidr_set *set =
        networks != NULL ? cidr_set_from(networks, address_list_count(spec)) : NULL;
    mem_free(networks);
    return set;
}

static size_t sort_unique(struct cidr *networks, size_t count)
{
    qsort(networks, count, sizeof(*networks), cidr_compare);
    size_t kept = 1;
    for (size_t i = 1; i < count; i++) {
        if (cidr_compare(&networks[i], &networks[kept - 1]) != 0) {
            networks[kept++] = networks[i];
        }
    }
    return kept;
}

void address_list_normalise(Skein__AddressListSpec *spec)
{
    if (spec->n_networks != 0) {
        MEM_FREE(spec->digest);
        MEM_FREE(spec->packed.data);
        spec->packed.len = 0;
        spec->has_packed = false;
    }
    size_t count = address_list_count(spec);
    struct cidr *networks =
        count != 0 && count <= ADDRESS_LIST_NETWORKS_MAX ? address_list_networks(spec) : NULL;
    if (networks == NULL) {
        return;
    }
    while (spec->n_networks > 0) {
        mem_free(spec->networks[--spec->n_networks]);
    }
    MEM_FREE(spec->networks);
    MEM_FREE(spec->digest);
    mem_free(spec->packed.data);
    count =
        count > ADDRESS_LIST_TEXT_MAX && !spec->has_packed ? sort_unique(networks, count) : count;
    spec->has_packed = count > ADDRESS_LIST_TEXT_MAX;
    spec->packed = spec->has_packed ? pack(networks, count) : (ProtobufCBinaryData){0};
    if (spec->has_packed) {
        spec->digest = address_list_digest(spec->packed);
    } else {
        char text[ADDR_TEXT_MAX];
        spec->networks = mem_array(count, sizeof(char *));
        for (size_t i = 0; i < count; i++) {
            spec->networks[spec->n_networks++] = mem_strdup(cidr_format(&networks[i], text));
        }
    }
    mem_free(networks);
}

void address_list_keep(Skein__AddressListSpec *spec, const Skein__AddressListSpec *stored,
                       struct faults *faults)
{
    if (stored == NULL || !stored->has_packed || !address_list_is_whole(stored) ||
        stored->digest == NULL || strcmp(stored->digest, spec->digest) != 0) {
        fault_field(faults, "spec.digest",
                    "stands for networks that this node does not have; write the list with "
                    "spec.networks");
        return;
    }
    mem_free(spec->packed.data);
    spec->has_packed = true;
    spec->packed.len = stored->packed.len;
    spec->packed.data = mem_dup(stored->packed.data, stored->packed.len);
}

void address_list_expand(const void *message, json_t *document)
{
    const Skein__AddressListSpec *spec = address_list_spec(message);
    struct cidr *networks = spec != NULL && spec->has_packed ? address_list_networks(spec) : NULL;
    if (networks == NULL) {
        return;
    }
    json_t *texts = json_array();
    for (size_t i = 0, count = address_list_count(spec); i < count; i++) {
        char text[ADDR_TEXT_MAX];
        (void)json_array_append_new(texts, json_string_nocheck(cidr_format(&networks[i], text)));
    }
    (void)json_object_del(json_object_get(document, "spec"), "digest");
    (void)json_object_set_new(json_object_get(document, "spec"), "networks", texts);
    mem_free(networks);
}

bool address_list_allows(const char *id, const Skein__AddressListSpec *spec, const char *user)
{
    size_t len = strcspn(user, "/");
    bool allows = user[len] == '\0' || strncmp(id, user, len + 1) == 0;
    for (size_t i = 0; !allows && i < spec->n_allow_namespaces; i++) {
        const char *name = spec->allow_namespaces[i];
        allows = strcmp(name, "*") == 0 || (strncmp(name, user, len) == 0 && name[len] == '\0');
    }
    return allows;
}

/* ---- references ---- */

static const struct network_field {
    const ProtobufCMessageDescriptor *type;
    const char *name;
    unsigned roles;
} network_fields[] = {
    {&skein__cache__descriptor, "purge_from", LIST_ADMITS},
    {&skein__client_address__descriptor, "trusted_proxies", LIST_ADMITS | LIST_SELECTS},
    {&skein__endpoint_policy__descriptor, "allow", LIST_ADMITS | LIST_OF_ENDPOINTS},
    {&skein__endpoint_policy__descriptor, "deny", LIST_REFUSES | LIST_OF_ENDPOINTS},
    {&skein__listener_spec__descriptor, "allow_peers", LIST_ADMITS},
    {&skein__listener_spec__descriptor, "deny_peers", LIST_REFUSES},
    {&skein__rate_limit__descriptor, "exempt", LIST_ADMITS},
    {&skein__request_match__descriptor, "clients", LIST_ADMITS | LIST_REFUSES | LIST_SELECTS},
    {&skein__route_auth__descriptor, "exempt", LIST_ADMITS},
    {&skein__route_spec__descriptor, "allow_from", LIST_ADMITS},
    {&skein__route_spec__descriptor, "deny_from", LIST_REFUSES},
    {&skein__settings_spec__descriptor, "deny_from", LIST_REFUSES},
    {&skein__settings_spec__descriptor, "trusted_proxies", LIST_ADMITS},
    {&skein__tcp_route_spec__descriptor, "allow_from", LIST_ADMITS},
    {&skein__tcp_route_spec__descriptor, "allow_peers", LIST_ADMITS},
    {&skein__tcp_route_spec__descriptor, "deny_from", LIST_REFUSES},
    {&skein__tcp_route_spec__descriptor, "deny_peers", LIST_REFUSES},
    {&skein__udp_route_spec__descriptor, "allow_from", LIST_ADMITS},
    {&skein__udp_route_spec__descriptor, "deny_from", LIST_REFUSES},
};

static unsigned roles_of(const ProtobufCMessage *message, const ProtobufCFieldDescriptor *field)
{
    for (size_t i = 0; i < ARRAY_LEN(network_fields); i++) {
        if (network_fields[i].type == message->descriptor &&
            strcmp(network_fields[i].name, field->name) == 0) {
            return network_fields[i].roles;
        }
    }
    return 0;
}

/* One element of a path. Texts are made only for references, because most objects have none. */
struct step {
    const struct step *outer;
    const ProtobufCFieldDescriptor *field;
    size_t index;
};

struct reference_walk {
    const char *owner;
    list_reference_visit visit;
    void *arg;
};

static void enter_steps(struct faults *place, const struct step *step)
{
    char name[JSON_NAME_MAX];
    if (step == NULL) {
        (void)faults_enter(place, "spec");
        return;
    }
    enter_steps(place, step->outer);
    (void)faults_enter(place, json_field_name(step->field, name));
    if (step->field->label == PROTOBUF_C_LABEL_REPEATED) {
        (void)faults_enter_idx(place, step->index);
    }
}

static void visit_reference(const struct reference_walk *walk, const struct step *step,
                            const char *text, unsigned roles)
{
    struct faults place;
    faults_init(&place);
    enter_steps(&place, step);
    struct list_reference reference = {.path = place.path, .roles = roles};
    (void)cidr_list_id(text, walk->owner, reference.id);
    walk->visit(walk->arg, &reference);
}

/* Returns whether it has found a reference. */
static bool walk_message(const struct reference_walk *walk, const ProtobufCMessage *message,
                         const struct step *outer)
{
    static struct shared_type without_references;
    bool found = false;
    for (unsigned i = 0; i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        bool is_message = field->type == PROTOBUF_C_TYPE_MESSAGE;
        if (!is_message &&
            (field->type != PROTOBUF_C_TYPE_STRING || field->label != PROTOBUF_C_LABEL_REPEATED)) {
            continue;
        }
        size_t count = 0;
        const void *const *items = message_field_values(message, field, &count);
        bool is_long = count >= SHARED_LIST_MIN;
        if (is_long && shared_is_marked(&without_references, items)) {
            continue;
        }
        bool in_field = false;
        for (size_t j = 0; j < count; j++) {
            const struct step step = {outer, field, j};
            if (is_message) {
                in_field |= walk_message(walk, items[j], &step);
            } else if (cidr_is_list(items[j]) && roles_of(message, field) != 0) {
                visit_reference(walk, &step, items[j], roles_of(message, field));
                in_field = true;
            }
        }
        if (is_long && !in_field) {
            shared_mark(&without_references, items);
        }
        found |= in_field;
    }
    return found;
}

void list_references_each(const ProtobufCMessage *spec, const char *owner,
                          list_reference_visit visit, void *arg)
{
    if (spec != NULL) {
        (void)walk_message(&(struct reference_walk){owner, visit, arg}, spec, NULL);
    }
}

struct list_search {
    const char *id;
    bool is_found;
};

static void compare_reference(void *arg, const struct list_reference *reference)
{
    struct list_search *search = arg;
    search->is_found |= search->id == NULL || strcmp(search->id, reference->id) == 0;
}

bool spec_names_list(const ProtobufCMessage *spec, const char *owner, const char *id)
{
    struct list_search search = {.id = id};
    list_references_each(spec, owner, compare_reference, &search);
    return search.is_found;
}
