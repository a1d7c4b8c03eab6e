/*
 * What the audit trail says of a call: who, from where, what, and what came of it; never a value,
 * only the paths of fields.
 *
 *   {"time": "2026-01-31T10:00:00.000Z", "node": "r1", "user": "deploy", "via": "token",
 *    "from": "10.0.0.9", "method": "PUT", "path": "/v1/namespaces/shop/routes/checkout",
 *    "status": 200, "changes": [{"action": "configured", "kind": "Route", "id": "shop/checkout",
 *    "fields": ["spec.path"]}]}
 *
 * Recorded are writes with their result, and what was refused for want of a role or credential.
 * What was not carried out is recorded up to a rate, and how many were left out.
 */
#include "admin/server/audit/audit.h"
#include "admin/server/auth.h"
#include "admin/server/server.h"
#include "node/base/buf.h"
#include "node/base/mem.h"
#include "node/base/tenant.h"
#include "node/base/timesrc.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { REFUSED_PER_SECOND = 20 };

static bool is_of_interest(const struct call *call, int status)
{
    if (call->admin->audit == NULL || call->unrecorded) {
        return false;
    }
    if (status == 401 || status == 403) {
        return call->who.via != WHO_NOBODY || call->bad_credential;
    }
    return call->match.route != NULL && strcmp(call->match.route->method, "GET") != 0;
}

/* False: too many in this second. */
static bool gate_passes(struct audit_gate *gate, uint64_t now_s)
{
    if (gate->second != now_s) {
        gate->second = now_s;
        gate->count = 0;
    }
    if (gate->count >= REFUSED_PER_SECOND) {
        return false;
    }
    gate->count++;
    return true;
}

char *audit_record(struct call *call, int status)
{
    struct admin *admin = call->admin;
    const char *limited_to = call->who.namespace_;
    struct audit_gate *gate =
        &admin->gates[limited_to[0] != '\0' ? 1 + tenant_of(limited_to) % (AUDIT_GATES - 1) : 0];
    if (!is_of_interest(call, status)) {
        return NULL;
    }
    if (status >= 400 && !gate_passes(gate, time_mono_ms() / 1000)) {
        admin->refused_left_out++;
        return NULL;
    }
    char time[TIME_TEXT_MAX];
    json_t *record = json_object();
    (void)json_object_set_new(record, "time", json_string(time_format_wall(time_wall_ms(), time)));
    (void)json_object_set_new(record, "node",
                              problem_string(admin->view.ops->node_name(admin->view.ctx)));
    (void)json_object_set_new(record, "user", problem_string(call->who.name));
    if (limited_to[0] != '\0') {
        (void)json_object_set_new(record, "namespace", problem_string(limited_to));
    }
    (void)json_object_set_new(record, "via", json_string(who_via_name(call->who.via)));
    (void)json_object_set_new(record, "from", problem_string(call->who.from));
    (void)json_object_set_new(record, "method", problem_string(call->method));
    (void)json_object_set_new(record, "path", problem_string(call->path));
    (void)json_object_set_new(record, "status", json_integer(status));
    if (call->changes != NULL) {
        (void)json_object_set(record, "changes", call->changes);
    }
    if (admin->refused_left_out > 0) {
        (void)json_object_set_new(record, "refusedLeftOut", json_integer(admin->refused_left_out));
        admin->refused_left_out = 0;
    }
    char *text = json_text(record, 0);
    json_decref(record);
    return text;
}

/*
 * Reading the trail: all files from the oldest on, keeping the last lines that fit.
 *
 * A line that is no JSON object (the rest of one that a loss of power cut) is left out. Called on
 * the audit thread; blocks.
 */

struct selection {
    const struct audit_query *query;
    char **lines; /* a ring of query->limit */
    size_t first;
    size_t count;
    size_t bytes;
};

static bool fits(const struct audit_query *query, const char *line, size_t len)
{
    json_error_t error;
    json_t *record = json_loadb(line, len, 0, &error);
    bool good = json_is_object(record) && strcmp(text_at(record, "time"), query->since) >= 0 &&
                (query->user[0] == '\0' || strcmp(text_at(record, "user"), query->user) == 0);
    json_decref(record);
    return good;
}

static void drop_first(struct selection *selection)
{
    char **line = &selection->lines[selection->first];
    selection->bytes -= strlen(*line);
    MEM_FREE(*line);
    selection->first = (selection->first + 1) % selection->query->limit;
    selection->count--;
}

static void keep(struct selection *selection, const char *line, size_t len)
{
    size_t limit = selection->query->limit;
    if (selection->count == limit) {
        drop_first(selection);
    }
    selection->lines[(selection->first + selection->count) % limit] = mem_strndup(line, len);
    selection->count++;
    selection->bytes += len;
    while (selection->bytes > AUDIT_ANSWER_BYTES_MAX && selection->count > 1) {
        drop_first(selection);
    }
}

static void read_file(struct selection *selection, const char *path)
{
    FILE *file = fopen(path, "re");
    char *line = NULL;
    size_t size = 0;
    ssize_t len;
    while (file != NULL && (len = getline(&line, &size, file)) > 0) {
        if (line[len - 1] == '\n' && fits(selection->query, line, (size_t)len - 1)) {
            keep(selection, line, (size_t)len - 1);
        }
    }
    free(line);
    if (file != NULL) {
        (void)fclose(file); /* read only: nothing can be lost */
    }
}

char *audit_select(const char *path, const struct audit_query *query)
{
    struct selection selection = {.query = query};
    selection.lines = mem_array(query->limit, sizeof(*selection.lines));
    char *older = mem_printf("%s.1", path);
    char *kept = mem_printf("%s.kept", path);
    read_file(&selection, kept);
    mem_free(kept);
    read_file(&selection, older);
    read_file(&selection, path);
    mem_free(older);
    struct buf out;
    buf_init(&out, 2 * (size_t)AUDIT_ANSWER_BYTES_MAX);
    (void)buf_putc(&out, '[');
    for (bool first = true; selection.count > 0; first = false) {
        (void)buf_puts(&out, first ? "" : ",");
        (void)buf_puts(&out, selection.lines[selection.first]);
        drop_first(&selection);
    }
    (void)buf_putc(&out, ']');
    mem_free(selection.lines);
    return buf_take(&out, NULL);
}
