/*
 * Translates the settings of a proxy that add to each of its HTTP routes: errorfile, errorfiles,
 * http-error and unique-id-header.
 */
#include "admin/import/haproxy/frontend.h"

#include "admin/import/haproxy/rules.h"

#include <strings.h>

enum { ALL_PAGES_BYTES_MAX = 8 << 20 };

/* Returns the errorPages entry for an error file, or NULL. */
static json_t *parse_page(struct config *config, const struct line *line, const char *text)
{
    json_t *spec = hap_keep(config, json_object());
    if (!hap_parse_response(config, spec, line, text) ||
        integer_at(spec, "respond.status") != hap_number(word(line, 1))) {
        return NULL;
    }
    const json_t *headers = value_at(spec, "headers.response");
    for (size_t i = 0; i < json_array_size(headers); i++) {
        if (strcasecmp(text_at(json_array_get(headers, i), "name"), "Cache-Control") != 0) {
            REPORT(config, line, IMPORT_ERROR_PAGE,
                   "of the error file's headers, only Content-Type is kept");
        }
    }
    (void)json_object_del(spec, "headers");
    return json_incref(hap_page_of(config, &(struct rule){.value = spec}));
}

static json_t *page_of(struct frontends *all, struct line *line)
{
    struct config *config = all->config;
    const char *key = hap_printf(config, "%s %s", word(line, 1), word(line, 2));
    line->used = true;
    if (json_object_get(all->error_files, key) == NULL) {
        const char *text = json_string_value(hap_file(config, line, word(line, 2)));
        json_t *page = text != NULL ? parse_page(config, line, text) : NULL;
        if (text == NULL) {
            bool is_stock = same(word(line, 2),
                                 hap_printf(config, "/etc/haproxy/errors/%s.http", word(line, 1)));
            REPORT(config, line, is_stock ? IMPORT_APPROXIMATION : IMPORT_ERROR_PAGE,
                   "errorfile %s is left out: the file is not beside this file", word(line, 1));
        } else if (page == NULL) {
            REPORT(config, line, IMPORT_STATUS,
                   "errorfile %s is left out: the file is not a response with that status and up "
                   "to 32 KiB of text",
                   word(line, 1));
        }
        put(all->error_files, key, page != NULL ? page : json_null());
    }
    json_t *page = json_object_get(all->error_files, key);
    return json_is_object(page) ? page : NULL;
}

static struct line *find_error_file(struct frontends *all, const struct section *proxy,
                                    const char *status, const char *key)
{
    for (const struct section *up = proxy; up != NULL; up = up->defaults) {
        struct line *line = hap_find(up->settings, key);
        if (line != NULL) {
            return line;
        }
        bool has_sets = hap_find(up->settings, "errorfiles") != NULL ||
                        hap_find(up->settings, "http-error") != NULL;
        for (size_t i = up->lines.count; has_sets && i-- > 0 && hap_spend(all->config, 1);) {
            line = up->lines.items[i];
            if (same(word(line, 0), "http-error") && same(hap_option(line, 1, "status"), status)) {
                return line;
            }
            struct section *set = same(word(line, 0), "errorfiles")
                                      ? hap_section(all->config, "http-errors", word(line, 1))
                                      : NULL;
            if (set != NULL && hap_find(set->settings, key) != NULL &&
                (line->words.count == 2 || hap_position(line, 2, status) < line->words.count)) {
                line->used = set->used = true;
                for (size_t at = 2; hap_number(word(line, at)) > 0; at++) {
                    (void)hap_take(line, at);
                }
                return hap_find(set->settings, key);
            }
        }
    }
    return NULL;
}

static json_t *read_http_error(struct config *config, const struct section *proxy,
                               struct line *line)
{
    struct rule rule = {.line = line};
    line->used = true;
    (void)hap_take_all(line); /* hap_read_return refuses the words that it does not know */
    const char *cause = hap_read_return(config, proxy, &rule, line, line->words.count);
    if (cause == NULL && value_at(rule.value, "respond.body") == NULL) {
        return NULL; /* the default page */
    }
    json_t *page = cause == NULL && !line->variable ? hap_page_of(config, &rule) : NULL;
    if (page == NULL || integer_at(page, "status") != hap_number(hap_option(line, 1, "status"))) {
        REPORT(config, line, IMPORT_STATUS, "http-error is left out: %s",
               cause != NULL ? cause : "an error page has a fixed text, and keeps its status");
        return NULL;
    }
    return page;
}

/* Adds the page, unless its status has one. */
static void add_page(json_t *spec, json_t *page)
{
    json_t *pages = hap_array(spec, "errorPages");
    json_int_t status = integer_at(page, "status");
    for (size_t i = 0; i < json_array_size(pages); i++) {
        if (integer_at(json_array_get(pages, i), "status") == status) {
            return;
        }
    }
    (void)json_array_append(pages, page);
}

static void put_page(struct frontends *all, const struct section *frontend,
                     const struct section *backend, json_t *spec, json_int_t status)
{
    char key[40];
    (void)snprintf(key, sizeof(key), "errorfile %lld", status);
    const char *code = strchr(key, ' ') + 1;
    struct line *line = find_error_file(all, backend, code, key);
    line = line != NULL ? line : find_error_file(all, frontend, code, key);
    if (line == NULL) {
        return;
    }
    json_t *page = same(word(line, 0), "http-error") ? read_http_error(all->config, frontend, line)
                                                     : page_of(all, line);
    if (page == NULL) {
        return;
    }
    all->page_bytes += strlen(text_at(page, "body"));
    if (all->page_bytes > ALL_PAGES_BYTES_MAX) {
        REPORT(
            all->config, line, IMPORT_STATUS,
            "the copies of error pages exceed %d MiB, so further routes have none; put them into "
            "errorPages of Settings",
            ALL_PAGES_BYTES_MAX >> 20);
        return;
    }
    add_page(spec, page);
}

/* Adds the pages of the statuses with which this route itself can respond. */
static void put_pages(struct frontends *all, const struct section *frontend,
                      const struct section *backend, json_t *spec)
{
    static const struct {
        json_int_t status;
        const char *fields;
    } causes[] = {{401, "auth"}, {403, "allowFrom denyFrom"}, {408, "to"}, {502, "to"}, {503, "to"},
                  {504, "to"}};
    const json_t *of_limits = hap_keep(all->config, json_incref(hap_array(spec, "errorPages")));
    (void)json_object_del(spec, "errorPages");
    for (size_t i = 0; i < json_array_size(of_limits); i++) {
        add_page(spec, json_array_get(of_limits, i));
    }
    const json_t *limits = json_object_get(spec, "rateLimits");
    for (size_t i = 0; i < json_array_size(limits); i++) {
        json_int_t status = integer_at(json_array_get(limits, i), "status");
        put_page(all, frontend, backend, spec, status != 0 ? status : 429);
    }
    const json_t *respond = json_object_get(spec, "respond");
    json_int_t own = json_integer_value(json_object_get(respond, "status"));
    if (own >= 400 && json_object_get(respond, "body") == NULL) {
        put_page(all, frontend, backend, spec, own);
    }
    for (size_t i = 0; i < ARRAY_LEN(causes); i++) {
        bool possible = false;
        for (void *at = json_object_iter(spec); at != NULL; at = json_object_iter_next(spec, at)) {
            possible |= among(json_object_iter_key(at), causes[i].fields);
        }
        if (possible && causes[i].status != own) {
            put_page(all, frontend, backend, spec, causes[i].status);
        }
    }
}

/* A format that is meant to be unique, and copies nothing that the client sent. */
static bool is_opaque_id(const char *format)
{
    return (strstr(format, "%rt") != NULL || strstr(format, "%[uuid") != NULL ||
            strstr(format, "%[rand") != NULL || strstr(format, "%ms") != NULL) &&
           strstr(format, "hdr(") == NULL && strstr(format, "var(") == NULL &&
           strstr(format, "capture.") == NULL;
}

static void put_unique_id(struct config *config, const struct section *frontend, json_t *spec)
{
    const struct line *header = hap_setting(frontend, "unique-id-header");
    const struct line *format = header != NULL ? hap_setting(frontend, "unique-id-format") : NULL;
    if (format == NULL ||
        !import_can_edit(config->import, hap_place(config, header), "request", word(header, 1))) {
        return;
    }
    if (!is_opaque_id(word(format, 1)) || format->variable) {
        LOST(config, format,
             "only an ID from %%rt, %%ms, uuid() or rand() can be replaced, so %s is not sent",
             word(header, 1));
        return;
    }
    REPORT(config, header, IMPORT_APPROXIMATION,
           "%s gets Skein's request ID, which has another format", word(header, 1));
    (void)json_array_append_new(hap_array(hap_object(spec, "headers"), "request"),
                                json_pack("{ss ss ss}", "action", "Add", "name", word(header, 1),
                                          "value", "%{request.id}"));
}

void hap_put_settings(struct frontends *all, const struct bind *bind, json_t *spec)
{
    const struct section *frontend = bind->entry.frontend;
    if (!hap_applies_http(frontend)) {
        return;
    }
    const json_t *target = json_array_get(json_object_get(spec, "to"), 0);
    const struct section *backend = hap_find(bind->backends, text_at(target, "backend"));
    put_pages(all, frontend, backend, spec);
    if (target != NULL) {
        put_unique_id(all->config, frontend, spec);
    }
}
