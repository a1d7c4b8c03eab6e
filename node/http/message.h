/*
 * HTTP messages and field lists that are independent of the protocol version.
 *
 * The exchange and the filters use only these types; the HTTP/1 and HTTP/2 codecs serialise them.
 * See docs/design/messages.md. Thread: any; all state is in the arguments.
 */
#ifndef SKEIN_NODE_HTTP_MESSAGE_H
#define SKEIN_NODE_HTTP_MESSAGE_H

#include "node/base/ascii.h"
#include "node/base/buf.h"
#include "node/http/h1_head.h"

enum http_version { HTTP_1_0 = 10, HTTP_1_1 = 11, HTTP_2 = 20, HTTP_3 = 30 };

/* A request or response head. Everything is borrowed for one call. */
struct http_message {
    struct h1_head *head; /* the field index; set `drop` on a field to remove it */
    const char *bytes;    /* what the spans of the index refer to */
    struct buf *added;    /* list of the fields that the proxy adds; NULL: none */
    uint8_t version;      /* enum http_version, as received */
    bool end_stream;      /* HTTP/2, HTTP/3: the stream ended; see http_message_is_complete */
};

/* Whether neither body nor trailers follow the head. */
static inline bool http_message_is_complete(const struct http_message *message)
{
    const struct h1_head *head = message->head;
    if (head->framing == H1_BODY_NONE) {
        return !head->upgrade;
    }
    return message->version >= HTTP_2
               ? message->end_stream
               : head->framing == H1_BODY_LENGTH && head->content_length == 0;
}

/* Returns the port in the request's Host, or -1 if it states none. */
int32_t http_host_port(const struct http_message *request);

struct http_field {
    const char *name;
    size_t name_len;
    const char *value;
    size_t value_len;
};

/* `bytes` are those of the head that has the field. */
static inline struct http_field http_field_of(const struct h1_field *field, const char *bytes)
{
    return (struct http_field){bytes + field->name.off, field->name.len, bytes + field->value.off,
                               field->value.len};
}

/* Both compare the field's name, ignoring case. */
static inline bool http_field_is(const struct http_field *field, const char *name)
{
    return ascii_equals_nocase(field->name, field->name_len, name);
}

static inline bool h1_field_is(const struct h1_field *field, const char *bytes, const char *name,
                               size_t len)
{
    return field->name.len == len && strncasecmp(bytes + field->name.off, name, len) == 0;
}

/*
 * A borrowed, ordered list of fields. It contains no pointers and no NUL, so it can be copied as
 * bytes or kept as a string. Only codecs may rely on the layout, which HTTP/1 can send unchanged.
 */
struct http_fields {
    const char *data;
    size_t len;
};

#define HTTP_NO_FIELDS ((struct http_fields){NULL, 0})

/* A constant list of one field, from string literals. Adjacent lists are joined. */
#define HTTP_FIELD(name, value) name ": " value "\r\n"

/* The list that was built in a buffer, which may be NULL. */
static inline struct http_fields http_fields_of(const struct buf *list)
{
    return list != NULL ? (struct http_fields){list->data, list->len} : HTTP_NO_FIELDS;
}

/* Takes the first field off *rest. Returns false at the end. */
bool http_fields_next(struct http_fields *rest, struct http_field *ret_field);
/* Finds the first field with this name, ignoring case. */
bool http_fields_find(struct http_fields fields, const char *name, struct http_field *ret_field);
/* Returns whether the list has a field with the name of `wanted`. */
bool http_fields_have(struct http_fields fields, const struct http_field *wanted);

/*
 * Each function appends one field. The name must be a token. Control bytes in the value become
 * spaces, so that no value can inject a field. A field that does not fit is left out whole and
 * sets list->full.
 */
void http_fields_put(struct buf *list, const struct http_field *field);
void http_fields_add(struct buf *list, const char *name, const char *value);
void http_fields_add_number(struct buf *list, const char *name, uint64_t value);

/* For a value in several parts: open, append the parts to the buffer, and close with the mark. */
size_t http_fields_open(struct buf *list, const char *name);
void http_fields_close(struct buf *list, size_t mark);

/* Removes the fields with this name, or with `prefix` those whose name begins with it. */
void http_fields_remove(struct buf *list, const char *name, size_t len, bool prefix);

#endif
