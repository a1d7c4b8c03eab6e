/*
 * Recognizes the media types of streams.
 */
#include "node/http/stream_types.h"

#include "node/http/h1_int.h"

static bool starts_with_stream_type(const char *text, size_t len)
{
    static const char application[] = "application/";
    /* Prefixes, which also cover grpc-web, +proto, jsonlines and parameters. */
    static const char *const subtypes[] = {
        "grpc",     "connect+",    "x-ndjson",
        "ndjson",   "jsonl",       "x-jsonl",
        "json-seq", "stream+json", "vnd.amazon.eventstream",
    };
    const size_t skip = strlen(application);
    if (len <= skip || !ascii_starts_nocase(text, len, application)) {
        return ascii_starts_nocase(text, len, "text/event-stream") ||
               ascii_starts_nocase(text, len, "multipart/x-mixed-replace");
    }
    for (size_t i = 0; i < ARRAY_LEN(subtypes); i++) {
        if (h1_lower(text[skip]) == subtypes[i][0] &&
            ascii_starts_nocase(text + skip, len - skip, subtypes[i])) {
            return true;
        }
    }
    return false;
}

bool http_names_stream_type(const struct http_message *message, enum h1_name name)
{
    const struct h1_field *field = h1_find(message->head, name);
    if (field == NULL) {
        return false;
    }
    const char *list = message->bytes + field->value.off;
    if (name != H1_ACCEPT) {
        return starts_with_stream_type(list, field->value.len);
    }
    struct h1_span item;
    for (size_t cursor = 0; h1_list_next(list, field->value.len, &cursor, &item);) {
        if (starts_with_stream_type(list + item.off, item.len)) {
            return true;
        }
    }
    return false;
}

/* Out of line, so that the usual short Accept costs no call. */
static __attribute__((noinline)) bool mentions_stream(const struct http_message *request,
                                                      const struct h1_field *field)
{
    static const char suffix[] = "-stream";
    const char *end = request->bytes + field->value.off + field->value.len;
    for (const char *at = end - field->value.len;
         (at = memchr(at, '-', (size_t)(end - at))) != NULL; at++) {
        if (ascii_starts_nocase(at, (size_t)(end - at), suffix)) {
            return http_names_stream_type(request, H1_ACCEPT);
        }
    }
    return false;
}

bool http_accepts_events(const struct http_message *request)
{
    const struct h1_field *field = h1_find(request->head, H1_ACCEPT);
    return field != NULL && field->value.len >= strlen("text/event-stream") &&
           mentions_stream(request, field);
}
