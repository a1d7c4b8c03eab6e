/* unit: node_http */
/*
 * Header lists of HTTP/2 of any bytes: what becomes a head at all is one head for node/http and for
 * llhttp, ends where the text ends, and says of method, target, host and framing what the list
 * said.
 *
 * Input: one byte of flags (1: a body follows), then fields, each "<name length><value length>" and
 * the bytes. A name length of 0 to 3 with the high bit stands for a pseudo-header field.
 */
#include "node/base/check.h"
#include "node/http/h2_head.h"
#include "tests/support/h1_oracle.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { FIELDS = 64, BYTES = 4096 };

struct list {
    const char *value[4]; /* of the pseudo-header fields */
    size_t len[4];
    size_t count;
};

static void trim(const char **text, size_t *len)
{
    while (*len != 0 && (**text == ' ' || **text == '\t')) {
        ++*text;
        --*len;
    }
    while (*len != 0 && ((*text)[*len - 1] == ' ' || (*text)[*len - 1] == '\t')) {
        --*len;
    }
}

static void feed(struct h2_block *request, const uint8_t *data, size_t size, struct list *seen)
{
    static const char *const pseudo[] = {":method", ":scheme", ":path", ":authority"};
    while (size >= 2) {
        bool is_pseudo = data[0] >= 0x80;
        size_t name_len = is_pseudo ? 0 : data[0], value_len = data[1];
        data += 2;
        size -= 2;
        if (name_len + value_len > size) {
            return;
        }
        const char *name = (const char *)data, *value = name + name_len;
        if (is_pseudo) {
            size_t which = data[-2] & 3u;
            name = pseudo[which];
            seen->value[which] = value;
            seen->len[which] = value_len;
            if (which == 3) {
                trim(&seen->value[which], &seen->len[which]);
            }
        }
        h2_block_field(request, name, is_pseudo ? strlen(name) : name_len, value, value_len);
        seen->count++;
        data += name_len + value_len;
        size -= name_len + value_len;
    }
}

static void check_span(const char *bytes, struct h1_span span, const struct list *seen, int which)
{
    ASSERT(seen->value[which] == NULL ||
           (span.len == seen->len[which] &&
            memcmp(bytes + span.off, seen->value[which], span.len) == 0));
}

/* An HTTP/1 endpoint must read the same request. */
static void check_as_http1(const struct http_message *message, const struct list *seen)
{
    static struct h1_field fields[2 * FIELDS];
    static const struct h1_limits limits = {2 * BYTES, 2 * FIELDS, BYTES};
    const struct h1_out how = {.framing = message->head->framing,
                               .content_length = message->head->content_length};
    struct h1_scan scan = {0};
    struct h1_head head;
    struct buf out;
    buf_init(&out, 3 * BYTES);
    h1_head_init(&head, fields, 2 * FIELDS);
    ASSERT(h1_write_request(&out, message->head, message->bytes, &how) == RC_OK);
    ASSERT(h1_parse_request(&scan, out.data, out.len, &limits, &head) == RC_OK);
    ASSERT(h1_oracle_agrees(&head, out.data, scan.start, true));
    ASSERT(head.len == out.len && head.framing == how.framing && head.keep_alive && !head.upgrade);
    ASSERT(head.field_count <= message->head->field_count + 1);
    if (!message->head->upgrade) {
        check_span(out.data, head.method, seen, 0);
    }
    check_span(out.data, head.target, seen, 2);
    check_span(out.data, head.host, seen, 3);
    buf_deinit(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct h1_field fields[FIELDS];
    static const struct h1_limits limits = {
        .head_bytes = BYTES, .field_count = FIELDS, .target_bytes = 2048};
    struct h2_block request;
    struct list seen = {0};
    struct h1_head head;
    if (size == 0) {
        return 0;
    }
    bool body = (data[0] & 1) != 0;
    h2_block_init(&request, BYTES);
    h2_block_begin(&request);
    feed(&request, data + 1, size - 1, &seen);
    h1_head_init(&head, fields, FIELDS);
    struct http_message message;
    if (h2_block_request(&request, &limits, !body, &head, &message) != H1_FAULT_NONE) {
        struct h1_salvage found;
        h2_block_salvage(&request, &found);
        ASSERT(found.target.off + found.target.len <= request.text.len);
    } else if (head.method_id != H1_CONNECT) {
        ASSERT(head.field_count <= seen.count);
        ASSERT(body ? head.framing != H1_BODY_NONE || head.upgrade
                    : head.framing != H1_BODY_CHUNKED);
        check_as_http1(&message, &seen);
    }
    h2_block_deinit(&request);
    return 0;
}
