/*
 * Reads credentials from a header, a query parameter or a cookie.
 */
#include "node/proxy/auth/auth_credential.h"

#include "node/http/uri.h"
#include "node/proxy/exchange/identity.h"
#include "node/proxy/sticky/affinity.h"

#include <strings.h>

static const struct auth_credential none = {.at = ""};

static struct auth_credential without_scheme(const char *value, size_t len, const char *scheme)
{
    const char *word = scheme != NULL ? scheme : "Bearer";
    size_t skip = strlen(word);
    if (len <= skip || strncasecmp(value, word, skip) != 0 || value[skip] != ' ') {
        return scheme != NULL ? none : (struct auth_credential){.at = value, .len = len};
    }
    while (skip < len && value[skip] == ' ') {
        skip++;
    }
    return (struct auth_credential){.at = value + skip, .len = len - skip};
}

/* Returns false if the request does not have the header. */
static bool read_header(const struct http_message *request, const char *name, const char *scheme,
                        struct auth_credential *ret_credential)
{
    size_t len = strlen(name);
    bool found = false;
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        const struct h1_field *field = &request->head->fields[i];
        if (field->name.len != len ||
            strncasecmp(request->bytes + field->name.off, name, len) != 0) {
            continue;
        }
        /* A non-owner removes a field that Connection lists, and the endpoint never gets it. */
        *ret_credential = found || field->hop ? none
                                              : without_scheme(request->bytes + field->value.off,
                                                               field->value.len, scheme);
        found = true;
    }
    return found;
}

/* Returns false if the request does not have the parameter. A plus sign stays, because clients
 * often leave it unescaped in a base64 key and no credential has a space. */
static bool read_query(const struct filter *filter, const char *name,
                       struct auth_credential *ret_credential)
{
    const struct http_message *request = &filter->request->message;
    const struct h1_head *head = request->head;
    struct buf *value = &filter->exchange->worker->value;
    struct uri_param param;
    bool found = false;
    for (size_t cursor = 0; head->has_query && uri_query_next(request->bytes + head->query.off,
                                                              head->query.len, &cursor, &param);) {
        if (!identity_is_parameter(&param, name)) {
            continue;
        }
        buf_reset(value);
        size_t len = 0;
        char *room = found ? NULL : buf_reserve(value, param.value_len + 1);
        bool valid = room != NULL && uri_decode(param.value, param.value_len, false, room,
                                                param.value_len + 1, &len) == RC_OK;
        if (valid) {
            buf_grow(value, len);
        }
        *ret_credential =
            valid ? (struct auth_credential){.at = room, .len = len, .in_query = true} : none;
        found = true;
    }
    return found;
}

struct auth_credential auth_find_credential(const struct filter *filter,
                                            const struct route_credential *where,
                                            const char *scheme)
{
    struct auth_credential credential = none;
    if (read_header(&filter->request->message, where->header, scheme, &credential)) {
        credential.in_header = true;
        return credential;
    }
    if ((where->query != NULL && read_query(filter, where->query, &credential)) ||
        where->cookie == NULL) {
        return credential;
    }
    struct buf *value = &filter->exchange->worker->value;
    buf_reset(value);
    (void)affinity_read_cookie(filter->request, where->cookie, value);
    return (struct auth_credential){.at = value->data, .len = value->len};
}

void auth_drop_aliases(const struct filter *filter, const char *header)
{
    const struct http_message *request = &filter->request->message;
    size_t len = strlen(header);
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        struct h1_field *field = &request->head->fields[i];
        const char *name = request->bytes + field->name.off;
        if (field->name.len == len && guarded_name_matches(name, header, len) &&
            strncasecmp(name, header, len) != 0) {
            field->drop = true;
        }
    }
}
