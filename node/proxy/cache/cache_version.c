/*
 * Hashes a route without the fields that objects.proto marks as `keeps_cache`. Any other field, and
 * so any new one, empties the cache when it changes. Nodes of different releases compare the hash.
 */
#include "node/proxy/cache/cache_version.h"

#include "node/base/byte_order.h"
#include "node/base/mem.h"
#include "node/tls/crypto.h"
#include "proto/field_path.h"
#include "proto/fields.h"

enum route_part { PART_ROUTE, PART_EDITS, PART_TARGET, PART_TARGET_EDITS, PART_TLS };

static void clear_harmless(ProtobufCMessage *message)
{
    const ProtobufCMessageDescriptor *type = message->descriptor;
    const struct field_info *infos = message_field_infos(type);
    ProtobufCMessage *empty = mem_new(type->sizeof_message);
    protobuf_c_message_init(type, empty);
    for (unsigned i = 0; i < type->n_fields; i++) {
        if (infos[i].keeps_cache) {
            field_borrow(message, empty, &type->fields[i]);
        }
    }
    mem_free(empty);
}

/* Changes the message, which is a shallow copy. One without fields counts like a missing one. */
static uint64_t extend(uint64_t hash, enum route_part part, ProtobufCMessage *message)
{
    clear_harmless(message);
    size_t len = protobuf_c_message_get_packed_size(message);
    if (len == 0) {
        return hash;
    }
    const uint64_t before[] = {hash, part};
    uint8_t *packed = mem_new(len);
    uint8_t digest[SHA256_BYTES];
    (void)protobuf_c_message_pack(message, packed);
    crypto_hmac(before, sizeof(before), packed, len, digest);
    mem_wipe(packed, len);
    mem_free(packed);
    return get_be64(digest);
}

static uint64_t add_edits(uint64_t hash, enum route_part part, const Skein__HeaderActions *edits)
{
    if (edits == NULL) {
        return hash;
    }
    Skein__HeaderActions rest = *edits;
    return extend(hash, part, &rest.base);
}

/* The Backend is part of each key. */
static uint64_t add_target(uint64_t hash, const Skein__Target *target)
{
    Skein__Target rest = *target;
    rest.headers = NULL;
    return add_edits(extend(hash, PART_TARGET, &rest.base), PART_TARGET_EDITS, target->headers);
}

uint64_t cache_version(const Skein__RouteSpec *route)
{
    uint64_t hash = add_edits(0, PART_EDITS, route->headers);
    for (size_t i = 0; i < route->n_to; i++) {
        hash = add_target(hash, route->to[i]);
    }
    if (route->tls != NULL) {
        Skein__RouteTls tls = *route->tls;
        hash = extend(hash, PART_TLS, &tls.base);
    }

    Skein__Cache cache = *route->cache;
    clear_harmless(&cache.base);

    Skein__RouteSpec rest = *route;
    rest.headers = NULL;
    rest.n_to = 0;
    rest.tls = NULL;
    rest.cache = &cache;
    return extend(hash, PART_ROUTE, &rest.base) | 1;
}
