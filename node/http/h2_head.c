/*
 * Outgoing HTTP/2 header lists; see h2_head.h.
 */
#include "node/http/h2_head.h"

#include "node/base/ascii.h"
#include "node/http/h1_int.h"
#include "node/http/status.h"

/* ---- requests ---- */

static void put_path(struct buf *out, const struct h1_head *head, const char *bytes,
                     const struct h1_out *how)
{
    size_t mark = http_fields_open(out, ":path");
    if (how->target != NULL) {
        (void)buf_put(out, how->target, how->target_len);
    } else {
        if (head->path.len == 0) { /* RFC 9113 8.3.1 */
            (void)buf_putc(out, head->method_id == H1_OPTIONS && !head->has_query ? '*' : '/');
        }
        (void)buf_put(out, bytes + head->path.off,
                      head->path.len + (head->has_query ? 1U + head->query.len : 0U));
    }
    http_fields_close(out, mark);
}

int h2_write_request(struct buf *out, const struct h1_head *head, const char *bytes,
                     const struct h1_out *how)
{
    if (head->host.len == 0 || head->form == H1_FORM_AUTHORITY) {
        return RC_INVALID;
    }
    size_t begin = out->len;
    struct http_fields added = {how->extra, how->extra_len};
    struct http_field host, field;
    if (!http_fields_find(added, "host", &host)) { /* a rewrite adds its own */
        host = (struct http_field){.value = bytes + head->host.off, .value_len = head->host.len};
    }
    http_fields_put(
        out, &(const struct http_field){":method", 7, bytes + head->method.off, head->method.len});
    put_path(out, head, bytes, how);
    http_fields_put(out, &(const struct http_field){":authority", 10, host.value, host.value_len});
    uint64_t drop = (how->drop & ~H1_BIT(H1_OTHER)) | H1_BIT(H1_HOST) | H1_BIT(H1_CONTENT_LENGTH) |
                    H1_BIT(H1_TRANSFER_ENCODING) | (how->peer != NULL ? fwd_drop(how->policy) : 0) |
                    (how->framing == H1_BODY_CHUNKED ? 0 : H1_BIT(H1_TRAILER));
    for (uint32_t i = 0; i < head->field_count; i++) {
        const struct h1_field *at = &head->fields[i];
        if (!at->hop && !at->drop && (drop >> at->id & 1) == 0) {
            http_fields_put(out, &(const struct http_field){bytes + at->name.off, at->name.len,
                                                            bytes + at->value.off, at->value.len});
        }
    }
    int rc = how->peer != NULL ? fwd_put(out, how->peer, how->policy, head, bytes) : RC_OK;
    if (how->framing == H1_BODY_LENGTH) {
        http_fields_add_number(out, "content-length", how->content_length);
    }
    if (how->te_trailers) {
        http_fields_add(out, "te", "trailers");
    }
    while (http_fields_next(&added, &field)) {
        if (field.name != host.name) {
            http_fields_put(out, &field);
        }
    }
    if (rc != RC_OK || out->full) {
        out->len = begin;
        return RC_FULL;
    }
    return RC_OK;
}

/* ---- responses ---- */

static void put_field(struct h2_fields *fields, const char *name, size_t name_len,
                      const char *value, size_t value_len)
{
    if (fields->count == fields->size) {
        fields->full = true;
        return;
    }
    fields->at[fields->count++] = (nghttp2_nv){.name = (uint8_t *)(uintptr_t)name,
                                               .value = (uint8_t *)(uintptr_t)value,
                                               .namelen = name_len,
                                               .valuelen = value_len};
}

void h2_put_fields(struct h2_fields *fields, struct http_fields list)
{
    struct http_field field;
    while (http_fields_next(&list, &field)) {
        put_field(fields, field.name, field.name_len, field.value, field.value_len);
    }
}

void h2_put_response(struct h2_fields *fields, const struct h1_head *head, const char *bytes,
                     const struct h1_out *how)
{
    uint64_t drop = (how->drop & ~H1_BIT(H1_OTHER)) | H1_BIT(H1_CONTENT_LENGTH) |
                    H1_BIT(H1_TRANSFER_ENCODING) |
                    (how->framing == H1_BODY_CHUNKED ? 0 : H1_BIT(H1_TRAILER));
    unsigned status = head->upgrade ? 200 : head->status; /* RFC 8441 5 */
    fields->status[0] = (char)('0' + status / 100);
    fields->status[1] = (char)('0' + status / 10 % 10);
    fields->status[2] = (char)('0' + status % 10);
    put_field(fields, ":status", 7, fields->status, sizeof(fields->status));
    for (uint32_t i = 0; i < head->field_count; i++) {
        const struct h1_field *field = &head->fields[i];
        if (!field->hop && !field->drop && (drop >> field->id & 1) == 0) {
            put_field(fields, bytes + field->name.off, field->name.len, bytes + field->value.off,
                      field->value.len);
        }
    }
    bool is_interim = head->status < 200;
    bool has_date = (head->present & ~how->drop & H1_BIT(H1_DATE)) != 0;
    if (how->date != NULL && !has_date && !is_interim) {
        put_field(fields, "date", 4, how->date, HTTP_DATE_LEN);
    }
    bool is_announced = how->framing == H1_BODY_NONE && head->length_announced;
    if (!is_interim && status != 204 && (how->framing == H1_BODY_LENGTH || is_announced)) {
        uint64_t length = is_announced ? head->content_length : how->content_length;
        char *end = fields->length + sizeof(fields->length);
        const char *at = decimal_prepend(end, length);
        put_field(fields, "content-length", 14, at, (size_t)(end - at));
    }
    h2_put_fields(fields, (struct http_fields){how->extra, how->extra_len});
}
