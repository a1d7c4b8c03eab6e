/*
 * The files for which a site needs no remaining nginx: error pages and certbot's challenges.
 */
#include "admin/import/nginx/walk.h"

#include <ctype.h>

enum { PAGE_BYTES_MAX = 32768 };

/* Returns the path of the file that a location serves unchanged for the URI, or NULL. */
static const char *file_path(struct walk *walk, const struct scope *location, const char *uri)
{
    const struct nginx_directive *root = ngx_setting(location, "root");
    const struct nginx_directive *handler = ngx_find_files(location);
    bool serves_uri =
        handler == root || (same(WORD(handler, 0), "try_files") && same(WORD(handler, 1), "$uri"));
    if (root == NULL || !serves_uri || ngx_find_pass(location) != NULL || ngx_is_closed(location) ||
        (location->context != IN_SERVER && location->script.count > 0) ||
        ngx_is_on(location, "ssi", false) || ngx_setting(location, "sub_filter") != NULL ||
        ngx_guards_differ(location, walk->scope) ||
        !draft_is_listed(uri, "/*.html /*.htm /*.json /*.txt")) {
        return NULL;
    }
    if (same(WORD(root, 0), "alias")) {
        uri = ngx_own(location, "root").count > 0 && location->comparison <= BEGINS
                  ? after(uri, location->name)
                  : NULL;
    }
    return uri != NULL ? TEXT(walk->config, "%s%s", WORD(root, 1), uri) : NULL;
}

static const char *read_once(struct config *config, const struct scope *location, const char *path)
{
    const char *key = TEXT(config, "page %s", path);
    if (json_object_get(location->definitions, key) == NULL) {
        const char *text =
            nginx_read_file(config->import, &config->draft, ngx_setting(location, "root"), path);
        bool fits = text != NULL && strlen(text) <= PAGE_BYTES_MAX;
        put(location->definitions, key, fits ? json_string(text) : json_null());
    }
    return json_string_value(json_object_get(location->definitions, key));
}

json_t *ngx_read_page(struct walk *walk, const struct scope *location, const char *uri)
{
    struct config *config = walk->config;
    const struct nginx_directive *answer = ngx_only_return(location);
    const char *path = file_path(walk, location, uri);
    const char *body = NULL;
    if (answer != NULL && strchr(WORD(answer, 2), '$') == NULL) {
        body = WORD(answer, 2);
    } else if (path != NULL && strchr(path, '$') == NULL) {
        body = read_once(config, location, path);
    }
    if (body == NULL || *body == '\0') {
        return NULL;
    }
    for (const char *at = body; *at != '\0'; at++) {
        if (iscntrl((unsigned char)*at) && strchr("\t\r\n", *at) == NULL) {
            return NULL; /* no field accepts it */
        }
    }
    return KEEP(config, json_pack("{ss ss}", "contentType", ngx_content_type(config, location, uri),
                                  "body", body));
}

bool ngx_is_stock_page(const struct scope *location, const char *uri)
{
    const struct nginx_directive *answer = ngx_only_return(location);
    if (answer != NULL || ngx_find_pass(location) != NULL) {
        return answer != NULL && answer->words.count == 2;
    }
    return among(uri, "/50x.html /40x.html /404.html") &&
           draft_is_listed(ngx_value(location, "root", "html"),
                           "html html/ */nginx/html */nginx/html/ /usr/share/nginx/www "
                           "*/nginx-dist /var/www/nginx-default");
}

static bool is_for_certbot(const struct scope *location)
{
    const char *name = location->name != NULL ? location->name : "";
    return (strstr(name, "well-known") != NULL && strstr(name, "acme") != NULL &&
            strpbrk(name, "|!") == NULL) ||
           draft_is_listed(ngx_value(location, "root", ""),
                           "*/certbot */certbot/ */certbot/www *[/_]letsencrypt *[/_]letsencrypt/");
}

static bool is_error_page(const struct walk *walk)
{
    bool found = false;
    struct list pages = ngx_settings(walk->scope, "error_page");
    for (size_t i = 0; i < pages.count; i++) {
        found |= same(LAST_WORD((const struct nginx_directive *)pages.items[i]), walk->uri.known);
    }
    return found && walk->uri.whole;
}

bool ngx_replace_files(struct walk *walk)
{
    const struct nginx_directive *at = walk->needs_nginx;
    if (at == NULL || walk->config->remainder.host != NULL || at != ngx_find_files(walk->scope) ||
        !(among(WORD(at, 0), "root alias index") || same(LAST_WORD(at), "=404"))) {
        return false;
    }
    json_t *page = is_error_page(walk) ? ngx_read_page(walk, walk->scope, walk->uri.known) : NULL;
    if (page != NULL) {
        walk->needs_nginx = NULL;
        ngx_respond(walk, at, 200, "");
        (void)json_object_update(json_object_get(walk->spec, "respond"), page);
        return true;
    }
    if (is_for_certbot(walk->scope) && walk->config->import->uses_acme) {
        DIFFERS(walk->config, IMPORT_APPROXIMATION, at,
                "Skein responds to its own ACME challenges, and certbot's get 404");
    } else if (is_for_certbot(walk->scope)) {
        DIFFERS(walk->config, IMPORT_ROUTING, at,
                "certbot's challenges get 404, so it cannot renew through this folder; use --acme "
                "or --files-from");
    } else if (ngx_is_stock_page(walk->scope, walk->uri.known)) {
        DIFFERS(walk->config, IMPORT_APPROXIMATION, at,
                "Skein has its own error pages, so %s gets 404", walk->uri.known);
    } else {
        return false;
    }
    walk->needs_nginx = NULL;
    walk->had_error = true;
    ngx_respond(walk, at, 404, NULL);
    return true;
}
