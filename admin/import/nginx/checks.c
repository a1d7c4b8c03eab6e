/*
 * Checks the value that a directive gives a field, so that one line cannot invalidate a Route.
 */
#include "admin/import/nginx/config.h"

#include "proto/fault.h"

#include <ctype.h>

/* Returns the first error of a Route with only this field, or "". */
static const char *find_fault(struct config *config, const char *field, json_t *value)
{
    json_t *spec = json_pack("{ss ss s{ss} s[{ss}]}", "host", "a.test", "pathForm", "Decoded",
                             "tls", "termination", "Edge", "to", "backend", "a");
    const char *dot = strchr(field, '.');
    json_t *parent =
        dot != NULL ? draft_object(spec, TEXT(config, "%.*s", (int)(dot - field), field)) : spec;
    put(parent, dot != NULL ? dot + 1 : field, json_incref(value));
    if (json_object_get(spec, "respond") != NULL) {
        (void)json_object_del(spec, "to");
    }
    struct faults faults;
    faults_init(&faults);
    import_validate(KEEP(config, import_object("Route", "a", "a", spec)), &faults);
    const char *text = "";
    if (faults_any(&faults)) {
        text =
            TEXT(config, "%s %s",
                 strrchr(faults.items[0].path, '.') != NULL ? strrchr(faults.items[0].path, '.') + 1
                                                            : field,
                 faults.items[0].text);
    }
    faults_deinit(&faults);
    return text;
}

bool ngx_is_valid(struct config *config, enum import_kind kind, const struct nginx_directive *at,
                  const char *field, json_t *value)
{
    const char *key = TEXT(config, "%s %s", field, draft_dump(&config->draft, value));
    const char *fault = draft_find(config->faults, key);
    if (fault == NULL) {
        fault = find_fault(config, field, value);
        draft_map_set(config->faults, key, fault);
    }
    if (*fault != '\0') {
        DIFFERS(config, kind, at, "%s is not translated: %s%s", WORD(at, 0), fault,
                kind == IMPORT_ERROR ? "; its requests are refused" : "");
    }
    return *fault == '\0';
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
    char *text = TEXT(config, "%s", value + strspn(value, " \t\r\n"));
    for (char *at = text; (at = strpbrk(at, "\r\n")) != NULL;) {
        *at = ' ';
    }
    for (size_t len = strlen(text); len > 0 && isblank((unsigned char)text[len - 1]); len--) {
        text[len - 1] = '\0';
    }
    return text;
}

long long ngx_clamp(struct config *config, enum import_kind kind, const struct nginx_directive *at,
                    long long value, long long least, long long most)
{
    long long result = MIN(MAX(value, least), most);
    if (result != value) {
        DIFFERS(config, kind, at, "%s: Skein accepts %lld to %lld, and uses %lld", WORD(at, 0),
                least, most, result);
    }
    return result;
}

json_t *ngx_clamp_duration(struct config *config, enum import_kind kind,
                           const struct nginx_directive *at, long long ms, const char *least,
                           const char *most)
{
    long long result = MIN(MAX(ms, ngx_milliseconds(least)), ngx_milliseconds(most));
    if (result != ms) {
        DIFFERS(config, kind, at, "%s: Skein accepts %s to %s, and uses %s", WORD(at, 0), least,
                most, ms < result ? least : most);
    }
    return result % 1000 == 0 ? json_sprintf("%llds", result / 1000)
                              : json_sprintf("%lldms", result);
}
