/*
 * The impact rules that objects.proto declares. proto/COMPAT.md explains their classes.
 */
#include "node/control/impact/protection_rules.h"

#include "node/proxy/udp/proxy_udp.h"
#include "proto/validate/route_waf.h"

#define IMPACT(message, name, class, ...)                                                          \
    {.type = &skein__##message##__descriptor,                                                      \
     .fields = (name),                                                                             \
     .loss = (class),                                                                              \
     .rule = __VA_ARGS__},

const struct protection_row protection_rows[] = {
#include "proto/fields.inc"
};

const size_t protection_row_count = ARRAY_LEN(protection_rows);
