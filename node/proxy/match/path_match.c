/*
 * The forms of a path, and the steps of match.paths; see path_match.h.
 */
#include "node/proxy/match/path_match.h"

#include "node/base/match_budget.h"
#include "node/base/mem.h"
#include "node/base/uninitialized.h"
#include "node/http/uri_decoded.h"
#include "node/proxy/worker/proxy_int.h"

#include <string.h>

enum { STEP_BYTES_MAX = WORKER_SCRATCH_BYTES, EXPLAINED_SIZE = 256 };

struct path_scratch {
    char decoded[WORKER_SCRATCH_BYTES];
    char steps[2][STEP_BYTES_MAX + 1]; /* a step reads one and writes the other */
};

static struct path_scratch *scratch_of(struct worker *worker)
{
    if (worker->paths == NULL) {
        worker->paths = mem_new(sizeof(*worker->paths));
    }
    return worker->paths;
}

/* `size` includes the NUL. */
static struct buf fixed_buf(char *bytes, size_t size)
{
    bytes[0] = '\0';
    return (struct buf){.data = bytes, .size = size, .cap_bytes = size - 1};
}

struct path_forms path_forms_of(const struct exchange_request *request,
                                const struct uri_path *normalized)
{
    struct path_forms forms = {.normalized = *normalized, .raw = *normalized};
    struct h1_span span = request->message.head->path;
    /* Without its dot segments, the endpoint gets another path than the received one. */
    if (!normalized->had_dots && span.len != 0) {
        forms.raw = (struct uri_path){.at = request->message.bytes + span.off, .len = span.len};
    }
    return forms;
}

/* Returns NULL if the path has no such form. */
static const struct uri_path *form_for(struct worker *worker, const struct rule *rule,
                                       struct path_forms *forms)
{
    if (rule->path_form == PATH_FORM_RAW) {
        return &forms->raw;
    }
    if (rule->path_form == PATH_FORM_NORMALIZED || forms->normalized.at[0] == '*') {
        return &forms->normalized;
    }
    if (forms->decoded.at == NULL) {
        char *text = scratch_of(worker)->decoded;
        if (uri_path_decode(forms->normalized.at, forms->normalized.len, text,
                            &forms->decoded.len) != RC_OK) {
            forms->is_undecodable = true;
            return NULL;
        }
        forms->decoded.at = text;
    }
    return &forms->decoded;
}

static bool matches_literally(const struct rule *rule, const struct uri_path *path)
{
    size_t len = rule->path_len;
    if (rule->path_type == PATH_PREFIX && len <= 1) {
        return true;
    }
    if (path->len < len || memcmp(path->at, rule->path, len) != 0) {
        return false;
    }
    return path->len == len || rule->path_type == PATH_STRING_PREFIX ||
           (rule->path_type == PATH_PREFIX && path->at[len] == '/');
}

/* The start of a path in printable ASCII, for explain. */
static const char *printable(const struct uri_path *path, char out[EXPLAINED_SIZE])
{
    struct buf text = fixed_buf(out, EXPLAINED_SIZE);
    for (size_t i = 0; i < path->len && !text.full; i++) {
        unsigned char byte = (unsigned char)path->at[i];
        (void)(byte < ' ' || byte > '~' ? buf_printf(&text, "\\x%02X", byte)
                                        : buf_putc(&text, path->at[i]));
    }
    return out;
}

void path_explain_form(struct exchange *exchange, const struct rule *rule, struct path_forms *forms)
{
    char text[EXPLAINED_SIZE];
    const struct uri_path *path = form_for(exchange->worker, rule, forms);
    if (path != NULL && rule->path_form != PATH_FORM_NORMALIZED) {
        FILTER_STEP(exchange, "Route %s has pathForm %s and reads the path as %s",
                    rule->route->name, rule->path_form == PATH_FORM_RAW ? "Raw" : "Decoded",
                    printable(path, text));
    }
}

static enum match_result match_steps(struct exchange *exchange, const struct matcher *matcher,
                                     struct uri_path *subject)
{
    struct worker *worker = exchange->worker;
    size_t replaced = 0;
    for (size_t i = 0; i < matcher->step_count; i++) {
        const struct match_step *step = &matcher->steps[i];
        enum match_result result =
            regex_match(step->regex, subject->at, subject->len, &worker->regex);
        if (result == MATCH_NO && exchange->trace != NULL && !matcher->is_of_edit) {
            char text[EXPLAINED_SIZE];
            FILTER_STEP(exchange, "Route %s does not match the path %s in match.paths[%zu]",
                        matcher->route, printable(subject, text), i);
        }
        if (result != MATCH_YES) {
            return result;
        }
        if (step->replace != NULL) {
            struct buf next =
                fixed_buf(scratch_of(worker)->steps[replaced++ % 2], STEP_BYTES_MAX + 1);
            regex_expand(worker->regex, subject->at, step->replace, &next);
            if (next.full) {
                return MATCH_UNDECIDED;
            }
            *subject = (struct uri_path){.at = next.data, .len = next.len};
        }
    }
    return MATCH_YES;
}

enum match_result path_match(struct exchange *exchange, const struct matcher *matcher,
                             struct path_forms *forms, struct uri_path *ret_subject)
{
    const struct rule *rule = matcher->rule;
    const struct uri_path *path = form_for(exchange->worker, rule, forms);
    if (path == NULL) {
        return MATCH_UNDECIDED;
    }
    enum match_result result = MATCH_NO;
    if (rule->path_type == PATH_REGEX) {
        result = regex_match(matcher->path, path->at, path->len, &exchange->worker->regex);
    } else if (matches_literally(rule, path)) {
        result = MATCH_YES;
    }
    if (result != MATCH_YES) {
        return result;
    }
    *ret_subject = *path;
    return match_steps(exchange, matcher, ret_subject);
}

enum reason path_subject(const struct filter *filter, struct uri_path *ret_subject)
{
    struct exchange *exchange = filter->exchange;
    const struct rule *rule = exchange->rule;
    struct path_forms forms = path_forms_of(filter->request, filter->path);
    if (rule->has_groups) {
        const struct matcher *matcher = matchers_find(rules_matchers(&exchange->host->rules), rule);
        match_budget_begin(matcher->route, exchange->match_us);
        enum match_result result = path_match(exchange, matcher, &forms, ret_subject);
        exchange->match_us = match_budget_end();
        return result == MATCH_YES ? REASON_NONE : REASON_MATCH_LIMIT;
    }
    const struct uri_path *path = form_for(exchange->worker, rule, &forms);
    if (path == NULL) {
        return REASON_BAD_PATH;
    }
    *ret_subject = *path;
    return REASON_NONE;
}

void path_expand(const struct filter *filter, const struct uri_path *subject,
                 const char *replacement, struct buf *out)
{
    bool is_decoded = filter->exchange->rule->path_form == PATH_FORM_DECODED;
    size_t start = out->len;
    regex_expand(filter->exchange->worker->regex, subject->at, replacement, out);
    uri_path_escape(out, start, out->len, is_decoded ? URI_TEXT_DECODED : URI_TEXT_ESCAPED);
}

bool path_put_decoded(const struct exchange *exchange, const struct exchange_request *request,
                      struct buf *out)
{
    char text[WORKER_SCRATCH_BYTES] UNINITIALIZED;
    struct h1_span span = request->message.head->path;
    bool removes = worker_defaults(exchange->worker)->dot_segments == DOT_SEGMENTS_REMOVE;
    struct uri_path path;
    size_t len = 0;
    buf_reset(out);
    if (uri_path_canon(request->message.bytes + span.off, span.len,
                       removes ? URI_DOTS_REMOVE : URI_DOTS_KEEP, text, sizeof(text),
                       &path) != RC_OK ||
        uri_path_decode(path.at, path.len, text, &len) != RC_OK) {
        return false;
    }
    (void)buf_put(out, text, len);
    uri_path_escape(out, 0, out->len, URI_TEXT_DECODED);
    return !out->full;
}
