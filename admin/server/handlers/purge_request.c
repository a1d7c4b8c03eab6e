/*
 * Validates a purge request, and splits its URLs into canonical hosts and targets.
 */
#include "admin/server/handlers/purge_request.h"

#include "node/base/mem.h"
#include "node/base/url.h"
#include "node/http/uri.h"

#include <string.h>
#include <strings.h>

static int read_host(const char *text, size_t len, char **ret_host, struct err_info *err)
{
    char name[URI_HOST_MAX + 1];
    struct uri_host parts;
    if (uri_host_canon(text, len, name, &parts) == RC_OK) {
        *ret_host = mem_strdup(name);
        return RC_OK;
    }
    const char *cause = "expected a host such as shop.example.com";
    for (size_t i = 0; i < len; i++) {
        if ((unsigned char)text[i] > 0x7f) {
            cause = "write the host in Punycode (xn--...), as idn2 prints it";
        } else if (text[i] == '*') {
            cause = "name the host that clients request, also for a wildcard route";
        } else if (text[i] == '@') {
            return err_set(err, RC_INVALID, "leave out the user name and password");
        }
    }
    return err_set(err, RC_INVALID, "\"%.*s\" is not a host; %s", (int)MIN(len, (size_t)80), text,
                   cause);
}

static int read_url(const char *text, Skein__Rows__Purge *purge, struct err_info *err)
{
    const char *slash = text + strcspn(text, "/?#");
    const struct url_parts url = url_split(text, strlen(text));
    if (url.authority != NULL) {
        if (url.scheme_len != 0 && !url.is_http && !url.is_https) {
            return err_set(err, RC_INVALID, "the scheme must be http or https");
        }
        text = url.authority;
    } else if (slash[0] == '/' && slash != text && slash[-1] == ':') {
        return err_set(err, RC_INVALID, "expected two slashes after the scheme");
    }
    size_t host_len = strcspn(text, "/?#");
    const char *target = text + host_len;
    size_t len = strcspn(target, "#");
    bool has_star = len != 0 && target[len - 1] == '*';
    len -= has_star ? 1U : 0U;
    if ((has_star && purge->kind == PURGE_URL) ||
        memchr(target, '*', MIN(len, strcspn(target, "?"))) != NULL) {
        return err_set(err, RC_INVALID,
                       "a URL has no wildcards; purge by prefix, or write %%2A for a literal *");
    }
    for (size_t i = 0; i < len; i++) {
        if ((unsigned char)target[i] < ' ' || target[i] == 0x7f) {
            return err_set(err, RC_INVALID, "the URL has a control character, such as a line end");
        }
    }
    if (len >= PURGE_TARGET_MAX) {
        return err_set(err, RC_INVALID, "the path and query may have at most %d bytes",
                       PURGE_TARGET_MAX - 1);
    }
    purge->value = mem_printf("%s%.*s", len != 0 && target[0] == '/' ? "" : "/", (int)len, target);
    return host_len != 0
               ? read_host(text, host_len, &purge->host, err)
               : err_set(err, RC_INVALID, "expected a host, as in shop.example.com/a.css");
}

static int read_tag(const char *text, Skein__Rows__Purge *purge, struct err_info *err)
{
    size_t len = 0;
    while ((unsigned char)text[len] > ' ' && text[len] != 0x7f && text[len] != ',') {
        len++;
    }
    if (len == 0 || len > PURGE_TAG_MAX || text[len] != '\0') {
        return err_set(err, RC_INVALID,
                       "a tag has 1 to %d bytes, and no space, comma or control character",
                       PURGE_TAG_MAX);
    }
    purge->value = mem_strdup(text);
    return RC_OK;
}

static bool is_text(const json_t *json)
{
    return json_is_string(json) && strlen(json_string_value(json)) == json_string_length(json);
}

static int add_purge(struct purge_request *request, const json_t *body, enum purge_kind kind,
                     const char *text, struct err_info *err)
{
    if (request->count == PURGE_REQUEST_ITEMS_MAX) {
        return err_set(err, RC_TOO_BIG, "one request may have at most %d URLs, prefixes and tags",
                       PURGE_REQUEST_ITEMS_MAX);
    }
    Skein__Rows__Purge *purge = mem_new(sizeof(*purge));
    request->purges[request->count++] = purge;
    skein__rows__purge__init(purge);
    purge->has_kind = true;
    purge->kind = kind;
    purge->has_soft = purge->soft = json_is_true(json_object_get(body, "soft"));
    const char *host = json_string_value(json_object_get(body, "host"));
    int rc = RC_OK;
    if (kind == PURGE_URL || kind == PURGE_PREFIX) {
        rc = read_url(text, purge, err);
    } else {
        rc = kind == PURGE_TAG ? read_tag(text, purge, err) : RC_OK;
        rc = rc != RC_OK || host == NULL ? rc : read_host(host, strlen(host), &purge->host, err);
    }
    request->bytes += (purge->host != NULL ? strlen(purge->host) : 0) +
                      (purge->value != NULL ? strlen(purge->value) : 0);
    if (rc == RC_OK && request->bytes > PURGE_REQUEST_BYTES_MAX) {
        return err_set(err, RC_TOO_BIG,
                       "the URLs and tags of one request may have at most %d bytes",
                       PURGE_REQUEST_BYTES_MAX);
    }
    return rc;
}

static int read_list(struct purge_request *request, const json_t *body, const char *name,
                     enum purge_kind kind, struct err_info *err)
{
    const json_t *list = json_object_get(body, name);
    if (list != NULL && !json_is_array(list)) {
        return err_set(err, RC_INVALID, "%s: expected a list of strings", name);
    }
    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *item = json_array_get(list, i);
        int rc = is_text(item) ? add_purge(request, body, kind, json_string_value(item), err)
                               : err_set(err, RC_INVALID, "expected a string");
        if (rc != RC_OK) {
            return err_prefix(err, rc, "%s[%zu]", name, i);
        }
    }
    return RC_OK;
}

static int check_fields(const json_t *body, struct err_info *err)
{
    const char *name;
    json_t *value;
    json_object_foreach((json_t *)unconst(body), name, value)
    {
        if (strcmp(name, "all") == 0 || strcmp(name, "soft") == 0) {
            if (!json_is_boolean(value)) {
                return err_set(err, RC_INVALID, "%s: expected true or false", name);
            }
        } else if (strcmp(name, "host") == 0) {
            if (!is_text(value)) {
                return err_set(err, RC_INVALID, "host: expected a string");
            }
        } else if (strcmp(name, "urls") != 0 && strcmp(name, "prefixes") != 0 &&
                   strcmp(name, "tags") != 0) {
            return err_set(err, RC_INVALID,
                           "\"%.40s\" is unknown; accepted: urls, prefixes, tags, all, host, soft",
                           name);
        }
    }
    return RC_OK;
}

int purge_request_read(const json_t *body, struct purge_request *ret_request, struct err_info *err)
{
    *ret_request = (struct purge_request){
        .purges = mem_array(PURGE_REQUEST_ITEMS_MAX, sizeof(Skein__Rows__Purge *))};
    int rc = check_fields(body, err);
    rc = rc != RC_OK ? rc : read_list(ret_request, body, "urls", PURGE_URL, err);
    rc = rc != RC_OK ? rc : read_list(ret_request, body, "prefixes", PURGE_PREFIX, err);
    if (rc == RC_OK && ret_request->count != 0 && json_object_get(body, "host") != NULL) {
        return err_set(err, RC_INVALID, "host applies to tags and all; a URL names its own host");
    }
    rc = rc != RC_OK ? rc : read_list(ret_request, body, "tags", PURGE_TAG, err);
    if (rc == RC_OK && json_is_true(json_object_get(body, "all"))) {
        rc = ret_request->count == 0
                 ? add_purge(ret_request, body, PURGE_ALL, NULL, err)
                 : err_set(err, RC_INVALID, "all cannot be combined with URLs, prefixes or tags");
    }
    if (rc == RC_OK && ret_request->count == 0) {
        return err_set(err, RC_INVALID,
                       "nothing to purge; expected urls, prefixes, tags or all, as in "
                       "{\"urls\": [\"https://shop.example.com/a.css\"]}");
    }
    ret_request->purges =
        mem_grow(ret_request->purges, ret_request->count + 1, sizeof(Skein__Rows__Purge *));
    return rc;
}

void purge_request_deinit(struct purge_request *request)
{
    for (size_t i = 0; i < request->count; i++) {
        mem_free(request->purges[i]->host);
        mem_free(request->purges[i]->value);
        mem_free(request->purges[i]);
    }
    mem_free(request->purges);
    *request = (struct purge_request){0};
}
