/*
 * Asks Skein's own validation about a part of an object, so that a value which it would refuse is
 * reported at its line and does not invalidate the whole object.
 */
#include "admin/import/haproxy/config.h"

#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/fault.h"

const char *hap_fault(struct config *config, const char *kind, json_t *fields)
{
    json_t *spec = json_object();
    if (same(kind, "Route")) {
        put(spec, "host", json_string("example.com"));
        put(spec, "tls", json_pack("{ss}", "termination", "Edge"));
    }
    if (!same(kind, "Backend") && value_at(fields, "respond") == NULL &&
        value_at(fields, "redirect") == NULL) {
        put(spec, "to", json_pack("[{ss}]", "backend", "any"));
    }
    put(spec, "port", same(kind, "TcpRoute") ? json_integer(1) : NULL);
    (void)json_object_update_new(spec, fields);
    json_t *document = import_object(kind, "default", "any", spec);
    char *key = json_text(document, 0);
    if (json_object_get(config->faults, key) == NULL) {
        struct faults faults;
        faults_init(&faults);
        import_validate(document, &faults);
        const char *path = faults.count > 0 ? faults.items[0].path : "";
        const char *field = strrchr(path, '.') != NULL ? strrchr(path, '.') + 1 : path;
        draft_map_set(config->faults, key,
                      faults.count > 0 ? hap_printf(config, "Skein refuses it (%s: %s)", field,
                                                    faults.items[0].text)
                                       : NULL);
        faults_deinit(&faults);
    }
    const char *fault = hap_find(config->faults, key);
    mem_free(key);
    json_decref(document);
    return fault;
}

bool hap_can_edit(struct config *config, const struct line *line, const char *side,
                  const char *name)
{
    const char *fault =
        hap_fault(config, "Route",
                  json_pack("{s{s[{ss ss}]}}", "headers", side, "action", "Delete", "name", name));
    if (fault != NULL) {
        REPORT(config, line, IMPORT_HEADERS, "the header %s is left as it is: %s", name, fault);
    }
    return fault == NULL;
}

json_t *hap_clamped(struct config *config, const struct line *line, enum import_kind kind,
                    const char *what, long ms, long low, long high)
{
    long kept = MIN(MAX(ms, low), high);
    json_t *time = hap_time(kept);
    if (kept != ms) {
        REPORT(config, line, kind, "%s becomes %s", what, text_of(time));
    }
    return time;
}
