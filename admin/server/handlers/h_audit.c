/*
 * GET /v1/audit: the last records of this node's audit trail, oldest first.
 *
 * ?since= a moment (RFC 3339) or a span before now ("1h"); ?user= a token's name, a certificate's
 * subject, "uid 1000"; ?limit=. The files are read on the audit thread.
 */
#include "admin/server/server.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/codec/json.h"
#include "proto/codec/manifest.h"
#include "proto/codec/scalar.h"

#include <stdio.h>
#include <string.h>

static int read_since(const char *text, struct audit_query *query, struct err_info *err)
{
    uint64_t moment, span, now = time_wall_ms();
    struct err_info ignored = {0};
    if (text == NULL) {
        return RC_OK;
    }
    if (duration_parse(text, &span, &ignored) == RC_OK) {
        moment = now - MIN(span, now);
    } else if (wall_parse(text, &moment, &ignored) != RC_OK) {
        return err_set(err, RC_INVALID,
                       "since: \"%.60s\" is neither a time (2026-01-31T10:00:00Z) nor a duration "
                       "(30m, 2h, 1d)",
                       text);
    }
    (void)time_format_wall(moment, query->since);
    return RC_OK;
}

static void on_read(void *arg, int rc, char *text)
{
    struct call *call = arg;
    (void)rc;
    if (call->conn != NULL) {
        const struct view *view = &call->admin->view;
        json_t *json = json_object();
        struct err_info err = {0};
        json_t *items = NULL;
        if (json_parse(text, strlen(text), &items, &err) != RC_OK) {
            items = json_array();
        }
        (void)json_object_set_new(json, "node", problem_string(view->ops->node_name(view->ctx)));
        (void)json_object_set_new(json, "items", items);
        call_answer_json(call, 200, NULL, json);
    }
    mem_free(text);
    call_release(call);
}

struct audit_reader {
    struct admin *admin;
    admin_json_done done;
    void *arg;
};

static void on_read_for_tier(void *arg, int rc, char *text)
{
    struct audit_reader *reader = arg;
    reader->done(reader->arg, rc == RC_OK ? json_loads(text, 0, NULL) : NULL);
    mem_free(text);
    reader->admin->call_count--;
    admin_check_closed(reader->admin);
    mem_free(reader);
}

bool admin_read_audit(struct admin *admin, json_t *params, admin_json_done done, void *arg)
{
    const char *since, *user;
    int limit;
    if (admin->audit == NULL ||
        json_unpack(params, "{s:s,s:s,s:i}", "since", &since, "user", &user, "limit", &limit) !=
            0 ||
        limit < 1 || limit > AUDIT_LIMIT_MAX) {
        return false;
    }
    struct audit_query query = {.limit = (size_t)limit};
    (void)snprintf(query.since, sizeof(query.since), "%s", since);
    (void)snprintf(query.user, sizeof(query.user), "%s", user);
    const struct audit_reader reader = {admin, done, arg};
    admin->call_count++; /* the server must outlive the read */
    audit_read(admin->audit, &query, on_read_for_tier, mem_dup(&reader, sizeof(reader)));
    return true;
}

void handle_audit(struct call *call)
{
    struct err_info err = {0};
    struct audit_query query = {.limit = AUDIT_LIMIT_DEFAULT};
    uint64_t limit = AUDIT_LIMIT_DEFAULT;
    const char *user = query_find(&call->query, "user");
    int rc = query_number(&call->query, "limit", 1, AUDIT_LIMIT_MAX, &limit, &err);
    rc = rc != RC_OK ? rc : read_since(query_find(&call->query, "since"), &query, &err);
    bool all_nodes = false;
    rc = rc != RC_OK ? rc : query_bool(&call->query, "allNodes", &all_nodes, &err);
    if (rc != RC_OK) {
        call_answer_problem(call, 400, NULL, NULL, err.text);
        return;
    }
    if (call->admin->audit == NULL) {
        call_answer_problem(call, 404, NULL, NULL, "this node has no audit trail");
        return;
    }
    query.limit = (size_t)limit;
    (void)snprintf(query.user, sizeof(query.user), "%s", user != NULL ? user : "");
    if (all_nodes) {
        call_ask_tier(call, ADMIN_TIER_AUDIT,
                      json_pack("{s:s,s:o,s:i}", "since", query.since, "user",
                                problem_string(query.user), "limit", (int)limit));
        return;
    }
    call_hold(call);
    audit_read(call->admin->audit, &query, on_read, call);
}
