/*
 * Compares Settings with the values that an import needs; see the header.
 */
#include "proto/needs.h"

#include "node/base/buf.h"
#include "node/base/mem.h"
#include "proto/codec/json_path.h"
#include "proto/codec/scalar.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { NEEDS_MAX = 16, PATCH_BYTES_MAX = 4096 };

/* A duration counts in milliseconds, and "true" as 1. */
static uint64_t amount_of(const char *text)
{
    uint64_t ms = 0;
    if (text[strspn(text, "0123456789")] == '\0') {
        return strtoull(text, NULL, 10);
    }
    return duration_parse(text, &ms, NULL) == RC_OK ? ms : strcmp(text, "true") == 0;
}

bool need_is_met(const json_t *value, const char *least)
{
    uint64_t amount =
        json_is_string(value) ? amount_of(text_of(value)) : (uint64_t)json_integer_value(value);
    return amount + json_is_true(value) >= amount_of(least);
}

char *needs_patch(const char *needs, const json_t *settings)
{
    struct buf patch;
    buf_init(&patch, PATCH_BYTES_MAX);
    char group[16];
    char open[sizeof(group)] = "";
    char field[32];
    char least[16];
    int len = 0;
    for (size_t i = 0; i < NEEDS_MAX && sscanf(needs, "%15[a-z].%31[A-Za-z0-9]=%15[0-9a-z]%n",
                                               group, field, least, &len) == 3;
         i++) {
        needs += len + (needs[len] == ',');
        if (need_is_met(value_at(value_at(settings, group), field), least)) {
            continue;
        }
        if (strcmp(group, open) == 0) {
            (void)buf_puts(&patch, ", ");
        } else {
            (void)buf_printf(&patch, "%s%s: {", *open != '\0' ? "}, " : "", group);
            memcpy(open, group, strlen(group) + 1);
        }
        (void)buf_printf(&patch, "%s: %s", field, least);
    }
    char *text = *open != '\0' ? mem_printf("%s}", patch.data) : NULL;
    buf_deinit(&patch);
    return text;
}
