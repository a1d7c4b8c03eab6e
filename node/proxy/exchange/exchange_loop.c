/*
 * Reads and writes Skein-Hops.
 */
#include "node/proxy/exchange/exchange_int.h"

static const char header_name[] = "Skein-Hops";

/* Drops every count and returns the highest. Text that is not a number counts as 0. */
static unsigned take_count(struct h1_head *head, const char *bytes)
{
    unsigned highest = 0;
    for (uint32_t i = 0; i < head->field_count; i++) {
        struct h1_field *field = &head->fields[i];
        if (!h1_field_is(field, bytes, header_name, sizeof(header_name) - 1)) {
            continue;
        }
        field->drop = true;
        unsigned count = 0;
        for (size_t j = 0; j < field->value.len && highest < LOOP_HOPS_MAX; j++) {
            char digit = bytes[field->value.off + j];
            count = digit >= '0' && digit <= '9' ? count * 10 + (unsigned)(digit - '0') : 0;
            highest = MAX(highest, count);
        }
    }
    return highest;
}

bool loop_count_hop(struct h1_head *head, const char *bytes, struct buf *lines,
                    const struct h1_out *how)
{
    unsigned count = take_count(head, bytes);
    if (count >= LOOP_HOPS_MAX) {
        return false;
    }
    if (count > 0 || loop_is_possible(head, how)) {
        http_fields_add_number(lines, header_name, count + 1);
    }
    return true;
}
