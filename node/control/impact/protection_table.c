/*
 * The impact rules and the kinds of warnings that objects.proto declares; see proto/COMPAT.md.
 */
#include "node/control/impact/protection_rules.h"

#include "node/proxy/udp/proxy_udp.h"
#include "proto/validate/route_waf.h"

#include <string.h>

#define IMPACT(message, name, class, ...)                                                          \
    {.type = &skein__##message##__descriptor,                                                      \
     .fields = (name),                                                                             \
     .loss = (class),                                                                              \
     .rule = __VA_ARGS__},

const struct protection_row protection_rows[] = {
#include "proto/fields.inc"
};

const size_t protection_row_count = ARRAY_LEN(protection_rows);

#define WARNING(message, name, kind) {&skein__##message##__descriptor, (name), (kind)},

static const struct {
    const ProtobufCMessageDescriptor *type;
    const char *field;
    enum warning_kind kind;
} warning_rows[] = {
#include "proto/fields.inc"
};

enum warning_kind protection_warning_kind(const struct field_change *change, const char *field)
{
    for (size_t i = 0; i < ARRAY_LEN(warning_rows); i++) {
        if (warning_rows[i].type == change->row->type &&
            strcmp(warning_rows[i].field, field) == 0) {
            return warning_rows[i].kind;
        }
    }
    const struct field_change *parent = change->parent;
    return parent != NULL ? protection_warning_kind(parent, parent->row->fields)
                          : WARNING_UNCHECKED;
}
