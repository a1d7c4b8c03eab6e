/*
 * Field lists; see message.h.
 */
#include "node/http/message.h"

#include "node/base/ascii.h"
#include "node/http/h1_int.h"

#include <strings.h>

bool http_fields_next(struct http_fields *rest, struct http_field *ret_field)
{
    const char *name = rest->data;
    const char *end = rest->len > 2 ? memchr(name + 1, '\r', rest->len - 2) : NULL;
    /* The name of a pseudo-header begins with a colon. */
    const char *colon = end != NULL ? memchr(name + 1, ':', (size_t)(end - name - 1)) : NULL;
    if (colon == NULL) {
        return false;
    }
    rest->data = end + 2;
    rest->len -= (size_t)(rest->data - name);
    const char *value = colon + 1;
    *ret_field = (struct http_field){name, (size_t)(colon - name), value, (size_t)(end - value)};
    ascii_trim(&ret_field->value, &ret_field->value_len);
    return true;
}

bool http_fields_find(struct http_fields fields, const char *name, struct http_field *ret_field)
{
    size_t len = strlen(name);
    while (http_fields_next(&fields, ret_field)) {
        if (ret_field->name_len == len && strncasecmp(ret_field->name, name, len) == 0) {
            return true;
        }
    }
    return false;
}

bool http_fields_have(struct http_fields fields, const struct http_field *wanted)
{
    for (struct http_field field; http_fields_next(&fields, &field);) {
        if (field.name_len == wanted->name_len &&
            strncasecmp(field.name, wanted->name, field.name_len) == 0) {
            return true;
        }
    }
    return false;
}

static void truncate_list(struct buf *list, size_t len)
{
    list->len = len;
    if (list->data != NULL) {
        list->data[len] = '\0';
    }
}

static void replace_controls(char *text, size_t len)
{
    for (size_t at = 0; (at = h1_next_control(text, at, len)) < len; at++) {
        text[at] = ' ';
    }
}

void http_fields_put(struct buf *list, const struct http_field *field)
{
    size_t size = field->name_len + field->value_len + 4;
    char *at = buf_reserve(list, size);
    if (at == NULL) {
        return;
    }
    at = h1_put(at, field->name, field->name_len);
    char *value = H1_PUT_TEXT(at, ": ");
    at = h1_put(value, field->value, field->value_len);
    (void)H1_PUT_TEXT(at, "\r\n");
    replace_controls(value, field->value_len);
    buf_grow(list, size);
}

void http_fields_add(struct buf *list, const char *name, const char *value)
{
    http_fields_put(list, &(const struct http_field){name, strlen(name), value, strlen(value)});
}

void http_fields_add_number(struct buf *list, const char *name, uint64_t value)
{
    char digits[DECIMAL_DIGITS_MAX + 1] = {0};
    http_fields_add(list, name, decimal_prepend(digits + DECIMAL_DIGITS_MAX, value));
}

size_t http_fields_open(struct buf *list, const char *name)
{
    size_t mark = list->len;
    (void)buf_puts(list, name);
    (void)buf_put(list, ": ", 2);
    return mark;
}

void http_fields_close(struct buf *list, size_t mark)
{
    (void)buf_put(list, "\r\n", 2);
    if (list->full) {
        truncate_list(list, mark);
    } else {
        replace_controls(list->data + mark, list->len - mark - 2);
    }
}

void http_fields_remove(struct buf *list, const char *name, size_t len, bool prefix)
{
    struct http_fields rest = http_fields_of(list);
    struct http_field field;
    size_t kept = 0;
    while (http_fields_next(&rest, &field)) {
        bool comparable = prefix ? field.name_len >= len : field.name_len == len;
        if (!comparable || strncasecmp(field.name, name, len) != 0) {
            size_t size = (size_t)(rest.data - field.name);
            memmove(list->data + kept, field.name, size);
            kept += size;
        }
    }
    truncate_list(list, kept);
}

int32_t http_host_port(const struct http_message *request)
{
    char name[URI_HOST_MAX + 1];
    struct uri_host parts;
    struct h1_span host = request->head->host;
    int rc = uri_host_canon(request->bytes + host.off, host.len, name, &parts);
    return rc == RC_OK ? parts.port : -1;
}
