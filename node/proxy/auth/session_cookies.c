/*
 * Edits the Cookie fields of a request head, which is in a buffer of this worker.
 */
#include "node/proxy/auth/session_cookies.h"

#include "node/base/ascii.h"
#include "node/http/cookie.h"
#include "proto/validate/route_oidc.h"

#include <string.h>

static bool is_hidden(const struct cookie *cookie, const char *other)
{
    return route_session_cookie(cookie->name.at, cookie->name.len) != NULL ||
           (other != NULL && ascii_equals(cookie->name.at, cookie->name.len, other));
}

static void hide_in_field(struct h1_field *field, char *value, const char *other)
{
    const struct template_value text = {value, field->value.len};
    struct cookie cookie;
    size_t len = 0;
    bool changed = false;
    for (size_t cursor = 0, start = 0; cookie_next(text, &cursor, &cookie); start = cursor) {
        if (is_hidden(&cookie, other)) {
            changed = true;
            continue;
        }
        /* A later pair keeps the separator before it. */
        start = len == 0 && changed ? (size_t)(cookie.pair.at - value) : start;
        memmove(value + len, value + start, cursor - start);
        len += cursor - start;
    }
    if (changed) {
        memset(value + len, ' ', field->value.len - len);
        field->value.len = (uint16_t)len;
        field->drop = field->drop || len == 0;
    }
}

void session_cookies_hide(const struct http_message *request, const char *other)
{
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        struct h1_field *field = &request->head->fields[i];
        if (field->id == H1_COOKIE) {
            hide_in_field(field, unconst(request->bytes + field->value.off), other);
        }
    }
}

void session_cookies_trim(const struct http_message *request, struct buf *added)
{
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        struct h1_field *field = &request->head->fields[i];
        const char *value = request->bytes + field->value.off;
        if (field->id == H1_COOKIE && !field->drop && !field->hop &&
            value[field->value.len] == ' ') {
            field->drop = true;
            http_fields_put(added, &(struct http_field){"Cookie", 6, value, field->value.len});
        }
    }
}
