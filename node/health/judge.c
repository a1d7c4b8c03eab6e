/*
 * From bytes to a result: head by head, then the body if its text counts.
 */
#include "node/health/judge.h"

#include "node/base/check.h"
#include "node/base/timesrc.h"
#include "node/health/probe_steps.h"
#include "node/http/h1_tidy.h"

#include <stdio.h>
#include <string.h>

const char *look_result_label(enum look_result result)
{
    static const char *const labels[LOOK_RESULT_COUNT] = {
        [LOOK_PENDING] = "pending", [LOOK_GOOD] = "good",         [LOOK_CONNECT] = "connect",
        [LOOK_TIMEOUT] = "timeout", [LOOK_CLOSED] = "closed",     [LOOK_STATUS] = "status",
        [LOOK_BODY] = "body",       [LOOK_PROTOCOL] = "protocol", [LOOK_TLS] = "tls",
        [LOOK_LOCAL] = "local",
    };
    return (size_t)result < ARRAY_LEN(labels) ? labels[result] : "?";
}

void judge_init(struct judge *judge, const struct check_spec *spec)
{
    *judge = (struct judge){.spec = spec};
    /* Room for a head at its limit and for what came with it in one read. */
    buf_init(&judge->head, (size_t)2 * JUDGE_HEAD_BYTES_MAX);
    buf_init(&judge->text, CHECK_BODY_SEARCH_BYTES);
}

void judge_deinit(struct judge *judge)
{
    buf_deinit(&judge->head);
    buf_deinit(&judge->text);
}

static enum look_result say(char why[LOOK_TEXT_MAX], enum look_result result, const char *text)
{
    (void)snprintf(why, LOOK_TEXT_MAX, "%s", text);
    return result;
}

static enum look_result malformed(enum h1_fault fault, const char *advice, char why[LOOK_TEXT_MAX])
{
    (void)snprintf(why, LOOK_TEXT_MAX, "no valid HTTP response: %s%s", h1_fault_text(fault),
                   advice);
    return LOOK_PROTOCOL;
}

enum look_result judge_content_end(const struct judge *judge, char why[LOOK_TEXT_MAX])
{
    if (judge->spec->body == NULL || judge->has_text) {
        return body_pattern_search(judge->spec->tenant, judge->spec->body_pattern, &judge->text,
                                   time_mono_ms(), why);
    }
    (void)snprintf(why, LOOK_TEXT_MAX, "body does not contain \"%.60s\"%s", judge->spec->body,
                   judge->text.len == CHECK_BODY_SEARCH_BYTES ? " in its first 64 kB" : "");
    return LOOK_BODY;
}

/* Append what fits and look where the new bytes may have completed the text. */
static bool found_in(struct judge *judge, const char *data, size_t len)
{
    size_t need = judge->spec->body_len;
    size_t before = judge->text.len;
    size_t room = CHECK_BODY_SEARCH_BYTES - before;
    (void)buf_put(&judge->text, data, MIN(len, room)); /* fits */
    size_t from = before - MIN(before, need - MIN(need, (size_t)1));
    return judge->spec->body != NULL && judge->text.len - from >= need &&
           memmem(judge->text.data + from, judge->text.len - from, judge->spec->body, need) != NULL;
}

enum look_result judge_content(struct judge *judge, const char *data, size_t len,
                               char why[LOOK_TEXT_MAX])
{
    judge->has_text |= len > 0 && found_in(judge, data, len);
    if (judge->has_text && judge->spec->body_pattern == NULL) {
        return say(why, LOOK_GOOD, "");
    }
    return judge->text.len == CHECK_BODY_SEARCH_BYTES ? judge_content_end(judge, why)
                                                      : LOOK_PENDING;
}

static enum look_result feed_body(struct judge *judge, const char *bytes, size_t len,
                                  char why[LOOK_TEXT_MAX])
{
    size_t used = 0;
    while (used < len && !h1_body_done(&judge->body)) {
        struct h1_piece piece;
        int rc = h1_body_next(&judge->body, bytes + used, len - used, &piece);
        if (rc != RC_OK) {
            return malformed(judge->body.fault, "", why);
        }
        enum look_result result = judge_content(judge, piece.data, piece.data_len, why);
        if (result != LOOK_PENDING) {
            return result;
        }
        used += piece.used;
    }
    return h1_body_done(&judge->body) ? judge_content_end(judge, why) : LOOK_PENDING;
}

enum look_result judge_status(struct judge *judge, uint16_t status, char why[LOOK_TEXT_MAX])
{
    if (status < 200 && status != 101) {
        judge->interims++;
        return judge->interims > JUDGE_INTERIM_MAX
                   ? say(why, LOOK_PROTOCOL, "too many interim responses")
                   : LOOK_PENDING;
    }
    judge->status = status;
    if (!check_spec_wants_status(judge->spec, status)) {
        (void)snprintf(why, LOOK_TEXT_MAX, "status %u", (unsigned)status);
        return LOOK_STATUS;
    }
    if (judge->spec->body == NULL && judge->spec->body_pattern == NULL &&
        judge->spec->type != CHECK_GRPC) {
        return say(why, LOOK_GOOD, "");
    }
    judge->in_body = true;
    return LOOK_PENDING;
}

/* A complete head: the result, or LOOK_PENDING with in_body or for the next head. */
static enum look_result judge_head(struct judge *judge, const struct h1_head *head,
                                   char why[LOOK_TEXT_MAX])
{
    enum look_result result = judge_status(judge, head->status, why);
    if (!judge->in_body) {
        return result;
    }
    static const struct h1_body_limits limits = {.is_response = true};
    h1_body_init(&judge->body, head->framing, head->content_length, &limits, NULL);
    return h1_body_done(&judge->body) ? judge_content_end(judge, why) : LOOK_PENDING;
}

/* Heads stand at the front of judge->head, with what follows them. */
static enum look_result take_heads(struct judge *judge, char why[LOOK_TEXT_MAX])
{
    static const struct h1_limits limits = {.head_bytes = JUDGE_HEAD_BYTES_MAX,
                                            .field_count = JUDGE_FIELDS_MAX,
                                            .target_bytes = JUDGE_HEAD_BYTES_MAX};
    while (!judge->in_body && judge->head.len > 0) {
        struct h1_field fields[JUDGE_FIELDS_MAX];
        struct h1_head head;
        h1_head_init(&head, fields, JUDGE_FIELDS_MAX);
        struct h1_tidy tidy = {.method = judge->spec->method,
                               .is_lenient = judge->spec->lenient_responses,
                               .searched = judge->searched};
        int rc = h1_tidy_response(&tidy, judge->head.data, judge->head.len, &limits, &head);
        buf_deinit(&tidy.text); /* only the status and the framing count */
        judge->searched = rc == RC_AGAIN ? judge->head.len : 0;
        if (rc == RC_AGAIN) {
            return LOOK_PENDING;
        }
        if (rc != RC_OK) {
            return malformed(head.fault, tidy.needs_leniency ? H1_TIDY_ADVICE : "", why);
        }
        enum look_result result = judge_head(judge, &head, why);
        if (result != LOOK_PENDING) {
            return result;
        }
        buf_drop(&judge->head, tidy.used);
    }
    return LOOK_PENDING;
}

enum look_result judge_feed(struct judge *judge, const char *bytes, size_t len,
                            char why[LOOK_TEXT_MAX])
{
    while (len > 0) {
        if (judge->in_body) {
            return feed_body(judge, bytes, len, why);
        }
        /* A head is found in 16 kB or refused, so the buffer never fills with one. */
        size_t part = MIN(len, judge->head.cap_bytes - judge->head.len);
        ASSERT(part > 0);
        ASSERT(buf_put(&judge->head, bytes, part) == RC_OK);
        bytes += part;
        len -= part;
        enum look_result result = take_heads(judge, why);
        if (result == LOOK_PENDING && judge->in_body) {
            result = feed_body(judge, judge->head.data, judge->head.len, why);
            buf_reset(&judge->head);
        }
        if (result != LOOK_PENDING) {
            return result;
        }
    }
    return LOOK_PENDING;
}

enum look_result judge_end(struct judge *judge, char why[LOOK_TEXT_MAX])
{
    if (!judge->in_body) {
        return say(why, LOOK_CLOSED,
                   judge->head.len > 0 ? "connection closed within the response"
                                       : "connection closed without a response");
    }
    if (h1_body_end(&judge->body) != RC_OK &&
        !(judge->spec->lenient_responses && h1_body_lacks_last_line(&judge->body))) {
        return say(why, LOOK_CLOSED, "connection closed within the body");
    }
    return judge_content_end(judge, why);
}
