/*
 * Checks the value that a directive gives a field, so that one line cannot invalidate a Route.
 */
#include "admin/import/nginx/config.h"

bool ngx_is_valid(struct config *config, enum import_kind kind, const struct nginx_directive *at,
                  const char *field, json_t *value)
{
    json_t *fields = json_pack("{ss}", "pathForm", "Decoded");
    const char *dot = strchr(field, '.');
    json_t *parent = dot != NULL
                         ? draft_object(fields, TEXT(config, "%.*s", (int)(dot - field), field))
                         : fields;
    put(parent, dot != NULL ? dot + 1 : field, json_incref(value));
    (void)draft_spend(&config->draft, json_dumpb(fields, NULL, 0, JSON_COMPACT));
    const char *fault = import_fault(config->import, "Route", fields);
    if (fault != NULL) {
        DIFFERS(config, kind, at, "%s is not translated: %s%s", WORD(at, 0), fault,
                kind == IMPORT_ERROR ? "; its requests are refused" : "");
    }
    return fault == NULL;
}

bool ngx_add_item(struct config *config, enum import_kind kind, const struct nginx_directive *at,
                  const char *field, json_t *list, size_t most, json_t *item)
{
    json_t *probe = json_copy(KEEP(config, item));
    const char *key = json_object_get(item, "replace") != NULL ? "replace" : "value";
    if (strstr(text_at(item, key), "%{auth.") != NULL ||
        strstr(text_at(item, key), "%{match.") != NULL) {
        put(probe, key, json_string("x")); /* these variables depend on the rest of the route */
    }
    if (!ngx_is_valid(config, kind, at, field, KEEP(config, json_pack("[o]", probe)))) {
        return false;
    }
    if (json_array_size(list) >= most) {
        DIFFERS(config, kind, at, "%s is not translated: %s can have %zu entries", WORD(at, 0),
                field, most);
        return false;
    }
    return json_array_append(list, item) == 0;
}

/* nginx sends a line break as it is, and HTTP takes one before a space for that space. */
const char *ngx_one_line(struct config *config, const char *value)
{
    return draft_trim(draft_replace(TEXT(config, "%s", value), "\r\n", ' '), " \t");
}
