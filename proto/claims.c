/*
 * Reads and writes metadata.claims. The format and the hash are stored and exported: keep them.
 */
#include "proto/claims.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "proto/validate/port_route.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* "-,KEY" and the ages, each with 16 digits. */
enum { ENTRY_TEXT_MAX = 1 + 17 * (CLAIM_SUBJECTS + 1) };

bool kind_has_claims(const struct kind *kind)
{
    return kind->descriptor == &skein__route__descriptor || kind_is_port_route(kind) ||
           kind->descriptor == &skein__listener__descriptor ||
           kind->descriptor == &skein__virtual_address__descriptor ||
           kind->descriptor == &skein__shard__descriptor;
}

size_t claims_host_count(const struct object *object)
{
    if (object->kind->descriptor != &skein__route__descriptor) {
        return 1;
    }
    return 1 + ((const Skein__RouteSpec *)object->message->spec)->n_aliases;
}

static uint64_t key_of(const struct object *object, size_t host)
{
    const ProtobufCMessageDescriptor *type = object->kind->descriptor;
    const void *spec = object->message->spec;
    const char *target = NULL;
    uint32_t port = 0;
    if (type == &skein__route__descriptor) {
        const Skein__RouteSpec *route = spec;
        target = host == 0 ? route->host : route->aliases[host - 1];
    } else if (type == &skein__virtual_address__descriptor) {
        target = ((const Skein__VirtualAddressSpec *)spec)->address;
    } else if (kind_is_port_route(object->kind)) {
        port = PORT_SPEC(spec)->port;
    } else if (type == &skein__listener__descriptor) {
        port = ((const Skein__ListenerSpec *)spec)->port;
    }
    uint64_t key = hash_sip64(0, port, object->id, strlen(object->id));
    /* The prefix length of a virtual address is not part of the claim. */
    return target != NULL ? hash_sip64(key, 0, target, strcspn(target, "/")) : key;
}

uint64_t claims_key(const struct object *object)
{
    return key_of(object, 0);
}

/* Returns the text after the key of an entry, or NULL. The order of the entries means nothing. */
static char *find_entry(const char *text, uint64_t key)
{
    char *end = NULL;
    if (strtoull(text, &end, 16) == key) {
        return end;
    }
    char prefix[ENTRY_TEXT_MAX];
    int len = snprintf(prefix, sizeof(prefix), ",%" PRIx64 "-", key);
    end = strstr(text, prefix);
    return end != NULL ? end + len - 1 : NULL;
}

struct claim_ages claims_parse(const struct object *object, size_t host)
{
    const struct claim_ages none = {0};
    const char *text = object->message->metadata->claims;
    char *end = text != NULL ? find_entry(text, key_of(object, host)) : NULL;
    if (end == NULL) {
        return none;
    }
    struct claim_ages ages;
    uint64_t hlc = 0;
    for (size_t i = 0; i < CLAIM_SUBJECTS; i++) {
        if (end[0] == '-' && end[1] != ',') {
            hlc = strtoull(end + 1, &end, 16);
        }
        ages.hlc[i] = hlc;
    }
    return *end == '\0' || *end == '-' ? ages : none; /* a later version may append ages */
}

struct claim_ages claims_of(const struct object *object)
{
    return claims_of_host(object, 0);
}

struct claim_ages claims_of_host(const struct object *object, size_t host)
{
    bool stated = host != 0 || object->message->metadata->claims != NULL;
    struct claim_ages ages = claims_parse(object, host);
    for (size_t i = 0; i < CLAIM_SUBJECTS; i++) {
        if (!stated) {
            ages.hlc[i] = object->created_hlc;
        } else if (ages.hlc[i] == 0 || ages.hlc[i] > object->modified_hlc) {
            ages.hlc[i] = object->modified_hlc;
        }
    }
    if (!stated && object->kind->descriptor == &skein__shard__descriptor) {
        /* An older version stored this Shard: its generated hosts keep the age of their routes. */
        ages.hlc[CLAIM_ON_DOMAIN] = 1;
    }
    return ages;
}

char *claims_format(const struct object *object, const struct claim_ages *ages)
{
    size_t hosts = claims_host_count(object);
    size_t size = hosts * ENTRY_TEXT_MAX + 1;
    char *out = mem_new(size);
    size_t len = 0;
    for (size_t host = 0; host < hosts; host++) {
        const uint64_t *hlc = ages[host].hlc;
        size_t count = CLAIM_SUBJECTS;
        while ((host != 0 || hosts == 1) && count > 1 && hlc[count - 1] == hlc[count - 2]) {
            count--;
        }
        len += (size_t)snprintf(out + len, size - len, "%s%" PRIx64, host != 0 ? "-," : "",
                                key_of(object, host));
        for (size_t i = 0; i < count; i++) {
            len += (size_t)snprintf(out + len, size - len, "-%" PRIx64, hlc[i]);
        }
    }
    return out;
}

char *claims_export(const struct object *object)
{
    size_t hosts = claims_host_count(object);
    struct claim_ages *ages = mem_array(hosts, sizeof(*ages));
    for (size_t host = 0; host < hosts; host++) {
        ages[host] = claims_of_host(object, host);
    }
    char *text = claims_format(object, ages);
    mem_free(ages);
    return text;
}
