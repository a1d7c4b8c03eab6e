/*
 * Derives the write order of a Route from its host and access rules.
 */
#include "admin/import/route_order.h"

#include "node/base/hash.h"
#include "proto/validate/validate.h"

#include <string.h>

enum { WIDTH_ONE_LABEL = 1, WIDTH_ALL = 1000 };

static bool is_restricted(const json_t *spec)
{
    static const char *const fields[] = {"allowFrom", "denyFrom", "auth", "respond", "redirect"};
    bool found = json_object_get(json_object_get(spec, "tls"), "clientAuth") != NULL;
    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        found |= json_object_get(spec, fields[i]) != NULL;
    }
    return found;
}

struct route_order route_order_of(const json_t *spec)
{
    const char *text = json_string_value(json_object_get(spec, "host"));
    char host[NAME_LONG_MAX_BYTES + 1];
    struct err_info err = {0};
    if (text == NULL || route_host_canonical(text, host, &err) != RC_OK) {
        return (struct route_order){0};
    }
    size_t len = strlen(host);
    struct route_order order = {
        .host = hash_sip64(0, 0, host, len) | 1U,
        .is_open = !is_restricted(spec),
    };
    if (host[0] == '*') { /* of the catch-all hosts, the longest suffix wins */
        order.width = (uint16_t)(host_is_catch_all(host) ? WIDTH_ALL - len : WIDTH_ONE_LABEL);
    }
    return order;
}

int route_order_compare(const struct route_order *a, const struct route_order *b)
{
    if (a->width != b->width) {
        return a->width < b->width ? -1 : 1;
    }
    if (a->host != b->host) {
        return a->host < b->host ? -1 : 1;
    }
    return (int)a->is_open - (int)b->is_open;
}
