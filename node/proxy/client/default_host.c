/*
 * Parses a copy of the request head that has a Host header; see client_int.h.
 */
#include "node/proxy/client/client_int.h"

#include <stdio.h>

enum { HOST_LINE_MAX = ADDR_TEXT_MAX + 16 };

static bool parse(struct h1_head *head, const char *bytes, size_t len)
{
    const struct h1_limits limits = {
        .head_bytes = UINT32_MAX, .field_count = WORKER_FIELDS_MAX, .target_bytes = UINT32_MAX};
    struct h1_scan scan = {0};
    return h1_parse_request(&scan, bytes, len, &limits, head) == RC_OK;
}

void exchange_start_without_host(struct worker *worker, struct client_side *side,
                                 const struct exchange_request *request)
{
    struct h1_head *head = request->message.head;
    const char *bytes = request->message.bytes;
    size_t len = head->len;
    if (len + HOST_LINE_MAX > EXCHANGE_HEAD_MAX) {
        exchange_start(worker, side, request);
        return;
    }
    struct addr local;
    char address[ADDR_TEXT_MAX];
    side->ops->local(side, &local);
    struct chunk *copy = chunk_take(&worker->io.chunks, len + HOST_LINE_MAX);
    size_t kept = len - (bytes[len - 2] == '\r' ? 2 : 1); /* without the empty line */
    memcpy(copy->bytes, bytes, kept);
    int added = snprintf(copy->bytes + kept, HOST_LINE_MAX, "Host: %s\r\n\r\n",
                         addr_format(&local, address));
    struct exchange_request completed = *request;
    if (parse(head, copy->bytes, kept + (size_t)added)) {
        completed.message.bytes = copy->bytes;
    } else {
        (void)parse(head, bytes, len); /* it was accepted before */
    }
    exchange_start(worker, side, &completed);
    chunk_put(&worker->io.chunks, copy);
}
