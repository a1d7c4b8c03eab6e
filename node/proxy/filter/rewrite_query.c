/*
 * Compiles query edits, and renders their values from variables and the groups of the path.
 */
#include "node/proxy/filter/rewrite.h"

#include "node/base/mem.h"
#include "node/base/uninitialized.h"
#include "node/base/url.h"
#include "node/http/query_edit.h"
#include "node/proxy/filter/policy_keep.h"
#include "node/proxy/match/path_match.h"

#include <string.h>

struct rewrite_query {
    struct query_edit *edits;
    size_t count;
    bool has_groups; /* validation allows them only where the route has groups */
    struct template *values[];
};

int rewrite_query_new(Skein__QueryAction *const *actions, size_t count,
                      struct rewrite_query **ret_query, struct err_info *err)
{
    if (count == 0) {
        return RC_OK;
    }
    struct rewrite_query *query = mem_new(sizeof(*query) + count * sizeof(struct template *));
    *ret_query = query;
    query->edits = mem_array(count, sizeof(*query->edits));
    query->count = count;
    int rc = RC_OK;
    for (size_t i = 0; i < count && rc == RC_OK; i++) {
        const Skein__QueryAction *from = actions[i];
        query->edits[i].name = from->name;
        if (from->action == SKEIN__HEADER_ACTION__ACTION__Delete) {
            query->edits[i].action = QUERY_DELETE;
            continue;
        }
        query->edits[i].action = from->action != SKEIN__HEADER_ACTION__ACTION__Add ? QUERY_SET
                                 : from->prepend                                   ? QUERY_PREPEND
                                                                                   : QUERY_ADD;
        rc = template_new(from->value, TEMPLATE_IN_URL, &query->values[i], err);
        for (size_t j = 0; rc == RC_OK && j < query->values[i]->count; j++) {
            query->has_groups =
                query->has_groups || query->values[i]->parts[j].var == TEMPLATE_GROUP;
        }
    }
    return rc;
}

void rewrite_query_free(struct rewrite_query *query)
{
    if (query == NULL) {
        return;
    }
    for (size_t i = 0; i < query->count; i++) {
        template_free(query->values[i]);
    }
    mem_free(query->edits);
    mem_free(query);
}

struct query_rendering {
    const struct rewrite_query *query;
    const struct filter *filter;
    struct request_source source;
    struct uri_path subject; /* with has_groups */
};

static void put_group(struct query_rendering *rendering, size_t number, struct buf *out)
{
    const char reference[] = {'$', (char)('0' + number), '\0'};
    struct buf *group = rendering->source.scratch;
    buf_reset(group);
    path_expand(rendering->filter, &rendering->subject, reference, group);
    out->full = out->full || group->full;
    query_put_path_part(out, group->data, group->len);
}

static bool put_value(void *ctx, size_t index, struct buf *out)
{
    struct query_rendering *rendering = ctx;
    const struct template *value = rendering->query->values[index];
    size_t start = out->len;
    bool has_variables = false; /* an empty group does not omit the parameter */
    for (size_t i = 0; i < value->count && !out->full; i++) {
        const struct template_part *part = &value->parts[i];
        if (part->var == TEMPLATE_LITERAL) {
            url_put_encoded(out, part->text, part->len);
        } else if (part->var == TEMPLATE_GROUP) {
            put_group(rendering, part->len, out);
        } else {
            struct template_value text = request_value(&rendering->source, part);
            if (part->form == TEMPLATE_NGINX_QUERY) { /* it is still encoded */
                (void)buf_put(out, text.at, text.len);
            } else {
                url_put_encoded(out, text.at, text.len);
            }
            has_variables = true;
        }
    }
    return out->len != start || !has_variables;
}

enum reason rewrite_query_put(const struct rewrite_query *query, const struct filter *filter,
                              struct buf *out)
{
    struct exchange *exchange = filter->exchange;
    const struct h1_head *head = filter->request->message.head;
    const char *received = filter->request->message.bytes + head->query.off;
    if (query != NULL) {
        struct uri_path subject = {0};
        enum reason reason = query->has_groups ? path_subject(filter, &subject) : REASON_NONE;
        if (reason != REASON_NONE) {
            return reason;
        }
        char text[WORKER_SCRATCH_BYTES + 1] UNINITIALIZED;
        struct buf scratch = {.data = text, .size = sizeof(text), .cap_bytes = sizeof(text) - 1};
        struct query_rendering rendering = {
            query,
            filter,
            {.exchange = exchange, .request = filter->request, .scratch = &scratch},
            subject};
        const struct query_edits edits = {query->edits, query->count, put_value, &rendering};
        query_edits_apply(&edits, received, head->has_query ? head->query.len : 0, out);
    } else if (head->has_query) {
        (void)buf_putc(out, '?');
        (void)buf_put(out, received, head->query.len);
    }
    return out->full ? REASON_URI_TOO_LONG : REASON_NONE;
}
