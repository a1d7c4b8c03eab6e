/*
 * Validates, clamps and formats the values of fields; see the header.
 */
#include "admin/import/fields.h"

#include "admin/import/output.h"
#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"
#include "proto/codec/scalar.h"
#include "proto/fault.h"

#include <stdlib.h>

enum { HSTS_SECONDS_MAX = 3650 * 86400 };

json_t *import_first_fault(const json_t *document)
{
    struct faults faults;
    faults_init(&faults);
    import_validate(document, &faults);
    json_t *text = NULL;
    if (faults_any(&faults)) {
        char *line = mem_printf("%s: %s", faults.items[0].path, faults.items[0].text);
        text = json_string_nocheck(line);
        mem_free(line);
    }
    faults_deinit(&faults);
    return text;
}

/* Adds the fields to the smallest valid object of the kind. Returns its first error, or "". */
static const char *find_fault(struct draft *draft, const char *kind, json_t *fields)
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
    (void)json_object_update(spec, fields);
    json_t *document = import_object(kind, "default", "any", spec);
    const char *fault = text_of(draft_keep(draft, import_first_fault(document)));
    json_decref(document);
    const char *dot = memrchr(fault, '.', strcspn(fault, ":")); /* before the field's own name */
    return *fault != '\0'
               ? draft_printf(draft, "Skein refuses it (%s)", dot != NULL ? dot + 1 : fault)
               : "";
}

const char *import_fault(struct import *import, const char *kind, json_t *fields)
{
    json_t *known = draft_object(import->faults, kind);
    char *key = json_text(fields != NULL ? fields : json_null(), 0);
    const char *fault = draft_find(known, key);
    if (fault == NULL) {
        fault = find_fault(import->draft, kind, fields);
        draft_map_set(known, key, fault);
    }
    mem_free(key);
    json_decref(fields);
    return *fault != '\0' ? fault : NULL;
}

bool import_can_edit(struct import *import, struct import_place place, const char *side,
                     const char *name)
{
    json_t *edit = json_pack("{ss ss}", "action", "Delete", "name", name);
    const char *fault =
        import_fault(import, "Route", json_pack("{s{s[o]}}", "headers", side, edit));
    if (fault != NULL) {
        import_note(import, IMPORT_HEADERS, place, "the header %s is left as it is: %s", name,
                    fault);
    }
    return fault == NULL;
}

long long import_clamp(struct import *import, enum import_kind kind, struct import_place place,
                       const char *what, long long value, long long least, long long most)
{
    long long kept = MIN(MAX(value, least), most);
    if (kept != value) {
        import_note(import, kind, place, "%s is %s to %lld", what,
                    kept < value ? "lowered" : "raised", kept);
    }
    return kept;
}

json_t *import_clamp_duration(struct import *import, enum import_kind kind,
                              struct import_place place, const char *what, long long ms,
                              long long least, long long most)
{
    json_t *kept = import_duration(MIN(MAX(ms, least), most));
    if (ms < least || ms > most) {
        import_note(import, kind, place, "%s becomes %s", what, text_of(kept));
    }
    return kept;
}

/* Returns a new reference. Several routes can share the limit, so it is not changed. */
static json_t *with_scope(json_t *limit)
{
    json_t *copy = json_copy(limit);
    if (value_at(copy, "requests") != NULL && value_at(copy, "scope") == NULL) {
        put(copy, "scope", json_string("Node"));
    }
    return copy;
}

void import_state_meaning(json_t *document)
{
    json_t *spec =
        value_at(document, text_at_is(document, "kind", "Policy") ? "spec.route" : "spec");
    if (json_is_true(value_at(spec, "proxyProtocol")) && value_at(spec, "allowPeers") == NULL) {
        put(spec, "allowPeers", json_pack("[ss]", "0.0.0.0/0", "::/0"));
    }
    if (value_at(spec, "rateLimit") != NULL) {
        put(spec, "rateLimit", with_scope(value_at(spec, "rateLimit")));
    }
    const json_t *limits = value_at(spec, "rateLimits");
    if (json_array_size(limits) > 0) {
        json_t *copies = json_array();
        for (size_t i = 0; i < json_array_size(limits); i++) {
            json_array_append_new(copies, with_scope(json_array_get(limits, i)));
        }
        put(spec, "rateLimits", copies);
    }
}

json_t *import_duration(long long ms)
{
    return ms % 1000 == 0 ? json_sprintf("%llds", ms / 1000) : json_sprintf("%lldms", ms);
}

long import_milliseconds(const json_t *duration)
{
    uint64_t ms = 0;
    return duration_parse(text_of(duration), &ms, NULL) == RC_OK ? (long)ms : 0;
}

json_t *import_status_range(int first, int last)
{
    return first == last ? json_sprintf("%d", first) : json_sprintf("%d-%d", first, last);
}

json_t *import_hsts(struct import *import, struct import_place place, const char *value,
                    json_t *unset)
{
    const char *age = strcasestr(value, "max-age=") + strlen("max-age=");
    long long seconds = import_clamp(import, IMPORT_HEADERS, place, "max-age",
                                     strtoll(age + (*age == '"'), NULL, 10), 0, HSTS_SECONDS_MAX);
    return json_pack("{so so* so*}", "maxAge", import_duration(seconds * 1000), "includeSubdomains",
                     strcasestr(value, "includeSubDomains") != NULL ? json_true() : unset,
                     "preload", strcasestr(value, "preload") != NULL ? json_true() : unset);
}
