/*
 * Reports the lines that HAProxy would refuse, and those that no translator has used.
 *
 * An unused line of an essential keyword is an error if it is in effect for an imported proxy,
 * whether it stands in that proxy or in one of its defaults sections.
 */
#include "admin/import/haproxy/backend.h"
#include "admin/import/haproxy/rules.h"

bool hap_only_statistics(const struct section *section)
{
    static const char *const serving[] = {
        "server",   "server-template", "use_backend",           "default_backend",    "dispatch",
        "redirect", "monitor-uri",     "http-request redirect", "http-request return"};
    for (const struct section *up = section; up != NULL; up = up->defaults) {
        for (size_t i = 0; i < ARRAY_LEN(serving); i++) {
            if (hap_find(up->settings, serving[i]) != NULL) {
                return false;
            }
        }
    }
    const struct line *service = hap_find(section->settings, "http-request use-service");
    return hap_find(section->settings, "stats") != NULL ||
           same(word(service, 2), "prometheus-exporter");
}

static const struct keyword *keyword_of(const struct section *section, const struct line *line)
{
    size_t at = same(word(line, 0), "no");
    return hap_keyword(word(section->head, 0), word(line, at), word(line, at + 1));
}

/* Further words can be secrets. */
static const char *name_of(struct config *config, const struct line *line)
{
    size_t at = same(word(line, 0), "no");
    bool has_second = among(word(line, at), "option timeout stats acl http-check tcp-check stick "
                                            "errorfile tcp-request tcp-response monitor");
    return hap_printf(config, "%s%s%s%s", at > 0 ? "no " : "", word(line, at),
                      has_second ? " " : "", has_second ? word(line, at + 1) : "");
}

/* No translator reads a balance line that is overridden. */
static bool is_algorithm(const char *name)
{
    return *name == '\0' || after(name, "random") != NULL || after(name, "hdr(") != NULL ||
           after(name, "rdp-cookie") != NULL ||
           among(name, "roundrobin static-rr leastconn first source uri url_param hash sticky "
                       "log-hash");
}

/* Returns why HAProxy would refuse a line of a proxy, or NULL. */
static const char *syntax_error(const struct section *section, const struct line *line,
                                const struct keyword *row)
{
    const char *first = word(line, 0);
    size_t count = line->words.count;
    if (same(first, "no")) {
        return among(word(line, 1), "option log") && (row->flags & KEYWORD_NO_NEGATION) == 0
                   ? NULL
                   : "is not valid, because HAProxy cannot turn this keyword off";
    }
    if ((row->flags & KEYWORD_NO_DEFAULTS) != 0 && same(word(section->head, 0), "defaults")) {
        return "is not allowed in a defaults section";
    }
    if (among(first, "mode default_backend retries monitor-uri unique-id-header") && count != 2) {
        return "takes exactly one argument";
    }
    if (same(first, "timeout") && count != 3) {
        return "takes exactly one duration, such as 5s";
    }
    if (among(first, "disabled enabled") && count != 1) {
        return "takes no argument";
    }
    if (same(first, "balance") && !is_algorithm(word(line, 1))) {
        return "names no algorithm of HAProxy";
    }
    if (same(first, "default-server") && same(word(section->head, 0), "frontend")) {
        return "is not allowed in a frontend";
    }
    return NULL;
}

bool hap_is_understood(struct config *config, const struct section *proxy)
{
    for (const struct section *up = proxy; up != NULL; up = up->defaults) {
        for (size_t i = 0; i < up->lines.count && hap_spend(config, 8); i++) {
            const struct line *line = up->lines.items[i];
            const struct keyword *row = keyword_of(up, line);
            if (row == NULL || syntax_error(up, line, row) != NULL) {
                return false;
            }
        }
    }
    const struct line *mode = hap_setting(proxy, "mode");
    return mode == NULL || among(word(mode, 1), "http tcp");
}

struct line *hap_check_type(struct config *config, const struct section *backend)
{
    for (const struct section *up = backend; up != NULL; up = up->defaults) {
        for (size_t i = up->lines.count; i-- > 0 && hap_spend(config, 8);) {
            struct line *line = up->lines.items[i];
            const struct keyword *row = same(word(line, 0), "option") ? keyword_of(up, line) : NULL;
            if (row != NULL && (row->flags & KEYWORD_CHECK_TYPE) != 0) {
                return line;
            }
        }
    }
    return NULL;
}

/* What the keywords of one proxy depend on. */
struct proxy {
    struct section *section;
    unsigned flags;
    const struct line *check_type;
};

static struct proxy describe(struct config *config, struct section *section)
{
    const char *kind = word(section->head, 0);
    struct proxy proxy = {.section = section,
                          .check_type = hap_check_type(config, section),
                          .flags = (same(kind, "backend") ? 0U : KEYWORD_FRONTEND) |
                                   (json_object_size(section->emitted) > 0 ? KEYWORD_BACKEND : 0U) |
                                   (hap_applies_http(section) ? KEYWORD_HTTP : 0U)};
    for (const struct section *up = section; up != NULL; up = up->defaults) {
        for (size_t i = up->lines.count; i-- > 0 && hap_spend(config, 8);) {
            const struct line *line = up->lines.items[i];
            if (among(word(line, 0), "server server-template default-server") &&
                hap_position(line, 1, "check") < line->words.count) {
                proxy.flags |= KEYWORD_CHECK;
            }
        }
    }
    return proxy;
}

/* Whether a line of `owner`, which is the proxy or one of its defaults, applies to the proxy. */
static bool is_in_effect(struct config *config, const struct proxy *proxy,
                         const struct section *owner, const struct line *line,
                         const struct keyword *row)
{
    if ((row->flags & proxy->flags & (KEYWORD_FRONTEND | KEYWORD_BACKEND)) == 0 ||
        (row->flags & ~proxy->flags & (KEYWORD_HTTP | KEYWORD_CHECK)) != 0) {
        return false;
    }
    if (same(word(line, 0), "tcp-response") && same(word(line, 2), "accept")) {
        return false; /* it matters only before a rule that rejects, which is reported */
    }
    if ((row->flags & KEYWORD_CHECK_TYPE) != 0) {
        return line == proxy->check_type;
    }
    const char *key =
        row->head != NULL ? hap_printf(config, "%s %s", row->head, word(line, 1)) : word(line, 0);
    bool adds = (row->flags & KEYWORD_ADDS) != 0;
    if ((row->flags & KEYWORD_CHECK) != 0) {
        if (!same(word(proxy->check_type, 1), same(key, "http-check") ? "httpchk" : key)) {
            return false;
        }
    } else if (adds) {
        return true;
    }
    for (const struct section *up = proxy->section; up != owner; up = up->defaults) {
        if (hap_find(up->settings, key) != NULL) {
            return false;
        }
    }
    return adds || hap_find(owner->settings, key) == line;
}

bool hap_must_close(struct config *config, struct section *frontend)
{
    struct proxy proxy = describe(config, frontend);
    for (const struct section *up = frontend; up != NULL; up = up->defaults) {
        for (size_t i = 0; i < up->lines.count && hap_spend(config, 8); i++) {
            const struct line *line = up->lines.items[i];
            const struct keyword *row = same(word(line, 0), "no") ? NULL : keyword_of(up, line);
            if (row != NULL && (row->flags & KEYWORD_CLOSES) != 0 &&
                is_in_effect(config, &proxy, up, line, row)) {
                return true;
            }
        }
    }
    return false;
}

static void report_essential(struct config *config, const struct line *line,
                             const struct keyword *row)
{
    LOST(config, line, "%s is not supported%s%s", name_of(config, line),
         row->hint != NULL ? ": " : "", row->hint != NULL ? row->hint : "");
}

enum { CAPACITY_MIN = 1000 }; /* a lower maxconn protects the servers, not HAProxy itself */

/* Reports a line in effect whose loss a client could see. Others are left to report_line. */
static void report_difference(struct config *config, struct line *line, const struct keyword *row)
{
    const char *argument = word(line, 1);
    if (row->kind == IMPORT_TIMEOUTS && hap_is_duration(word(line, 2))) {
        line->used = import_need_timeout(config->import, hap_place(config, line),
                                         same(argument, "http-keep-alive"),
                                         hap_duration(config, line, word(line, 2)));
    } else if (same(word(line, 0), "maxconn")) {
        line->used = hap_number(argument) > 0 && hap_number(argument) < CAPACITY_MIN;
        if (line->used) {
            REPORT(config, hap_take_all(line), IMPORT_LIMITS,
                   "maxconn is left out: above %s concurrent connections, Skein serves the clients "
                   "that HAProxy keeps waiting; see listen.maxConnections of a node, or the "
                   "maxconn of a server",
                   argument);
        }
    } else {
        line->used = true;
        REPORT(config, hap_take_all(line), row->kind, "%s is left out: %s", name_of(config, line),
               row->hint);
    }
}

/* Adds the lines that it reports to `reported`. Returns false if there is one. */
static bool report_proxy(struct config *config, struct section *section, struct list *reported)
{
    size_t before = reported->count;
    const struct line *mode = hap_setting(section, "mode");
    if (mode != NULL && !among(word(mode, 1), "http tcp")) {
        LOST(config, mode, "mode %s is not supported", word(mode, 1));
    }
    struct proxy proxy = describe(config, section);
    for (const struct section *up = section; up != NULL; up = up->defaults) {
        for (size_t i = 0; i < up->lines.count && hap_spend(config, 8); i++) {
            struct line *line = up->lines.items[i];
            const struct keyword *row =
                line->used || same(word(line, 0), "no") ? NULL : keyword_of(up, line);
            if (row == NULL || row->kind == IMPORT_NOTE || row->kind == IMPORT_TUNING ||
                !is_in_effect(config, &proxy, up, line, row)) {
                continue;
            }
            if (row->kind == IMPORT_ERROR) {
                report_essential(config, line, row);
                hap_push(config, reported, line);
            } else {
                report_difference(config, line, row);
            }
        }
    }
    return reported->count == before;
}

/* Empties the Backends of sections that are not translated completely, so they get no traffic. */
static void close_backends(struct config *config, const struct list *sections)
{
    json_t *names = hap_keep(config, json_object());
    for (size_t i = 0; i < sections->count; i++) {
        const struct section *section = sections->items[i];
        for (void *at = json_object_iter(section->emitted); at != NULL;
             at = json_object_iter_next(section->emitted, at)) {
            if (*text_of(json_object_iter_value(at)) == '\0') {
                continue;
            }
            put(names, text_of(json_object_iter_value(at)), json_true());
            NOTE(config, section->head, "Backend %s has no endpoints until the errors are resolved",
                 text_of(json_object_iter_value(at)));
        }
    }
    for (size_t i = 0; i < json_array_size(config->import->objects); i++) {
        json_t *object = json_array_get(config->import->objects, i);
        if (same(text_at(object, "kind"), "Backend") &&
            json_object_get(names, text_at(json_object_get(object, "metadata"), "name")) != NULL) {
            put(object, "spec", json_pack("{s[]}", "endpoints"));
        }
    }
}

/* The rules of a defaults section can serve either frontends or backends. */
static void report_inherited_rules(struct config *config, const struct section *section,
                                   json_t *first_kinds)
{
    static const char *const rules[] = {"http-request", "http-response", "http-after-response",
                                        "tcp-request", "tcp-response"};
    const struct section *defaults = section->defaults;
    const char *kind = word(section->head, 0);
    bool has_rules = false;
    for (size_t i = 0; defaults != NULL && i < ARRAY_LEN(rules); i++) {
        has_rules |= hap_find(defaults->settings, rules[i]) != NULL;
    }
    if (!has_rules || !among(kind, "defaults frontend listen backend")) {
        return;
    }
    const char *key = hap_printf(config, "%p", (const void *)defaults);
    if (json_object_get(first_kinds, key) == NULL) {
        put(first_kinds, key, json_string(kind));
    }
    if (among(kind, "defaults listen") || !same(kind, text_at(first_kinds, key))) {
        LOST(
            config, section->head,
            "HAProxy lets only frontends, or only backends, inherit a defaults section with rules");
    }
}

static void report_proxies(struct config *config)
{
    struct list reported = {0};
    struct list incomplete = {0};
    json_t *first_kinds = hap_keep(config, json_object());
    for (size_t i = 0; i < config->sections.count && config->draft.budget > 0; i++) {
        struct section *section = config->sections.items[i];
        report_inherited_rules(config, section, first_kinds);
        if (section->used && among(word(section->head, 0), "frontend listen backend") &&
            !(report_proxy(config, section, &reported) && hap_is_understood(config, section))) {
            hap_push(config, &incomplete, section);
        }
    }
    for (size_t i = 0; i < reported.count; i++) {
        ((struct line *)reported.items[i])->used = true;
    }
    close_backends(config, &incomplete);
}

/* Returns why HAProxy would refuse a mode or an HTTP rule even where it has no effect, or NULL. */
static const char *argument_error(const struct line *line)
{
    const char *second = word(line, 1);
    if (same(word(line, 0), "mode") && !among(second, "http tcp health log spop cli")) {
        return "names no mode of HAProxy";
    }
    if (!among(word(line, 0), "http-request http-response http-after-response")) {
        return NULL;
    }
    /* The translator of rules checks compound names, such as set-header and lua.NAME. */
    return strpbrk(second, "-.") != NULL ||
                   among(second, "allow auth capture deny pause redirect reject return tarpit")
               ? NULL
               : "names no action of HAProxy";
}

/* Reports the words that neither the grammar of the keyword nor a translator accounts for. */
static void report_words(struct config *config, const struct line *line)
{
    size_t at = same(word(line, 0), "no");
    for (at += hap_fixed_words(word(line, at)); at < line->words.count; at++) {
        if (!line->taken[at] && hap_spend(config, 64)) {
            bool is_secret = same(word(line, 0), "user");
            REPORT(config, line, IMPORT_ARGUMENT, "%s: the argument \"%.60s\" is left out",
                   name_of(config, line), is_secret ? "(hidden)" : word(line, at));
        }
    }
}

static void report_line(struct config *config, const struct section *section, struct line *line,
                        bool imported)
{
    const char *kind = word(section->head, 0);
    const struct keyword *row = keyword_of(section, line);
    bool in_proxy = among(kind, "defaults frontend listen backend");
    const char *error = row != NULL && in_proxy ? syntax_error(section, line, row) : NULL;
    error = error == NULL && in_proxy ? argument_error(line) : error;
    error = error == NULL && in_proxy ? hap_sample_error(config, line) : error;
    if (row == NULL) {
        LOST(config, line, "%s is not a known keyword of a %s section", name_of(config, line),
             kind);
    } else if (error != NULL) {
        LOST(config, line, "%s %s", name_of(config, line), error);
    } else if (line->used || (row->flags & KEYWORD_SILENT) != 0 || same(word(line, 0), "no")) {
        if (imported && (line->used || row->head != NULL)) {
            report_words(config, line);
        }
    } else if (row->kind == IMPORT_ERROR && !in_proxy) {
        report_essential(config, line, row);
    } else if (imported && row->kind != IMPORT_NOTE && row->kind != IMPORT_ERROR) {
        REPORT(config, line, IMPORT_TUNING, "%s%s is left out%s%s",
               same(kind, "global") ? "the process setting " : "",
               in_proxy ? name_of(config, line) : word(line, 0), row->hint != NULL ? ": " : "",
               row->hint != NULL ? row->hint : "");
    } else if (imported) {
        NOTE(config, line, "%s is overridden or unused", name_of(config, line));
    }
}

static const char *why_left_out(const struct section *section)
{
    const char *kind = word(section->head, 0);
    if (same(kind, "peers")) {
        return "Skein has no stick tables to share";
    }
    if (same(kind, "program")) {
        return "Skein starts no other programs";
    }
    return hap_only_statistics(section) ? "the admin API serves statistics"
                                        : "no imported route uses it";
}

void hap_report_lines(struct config *config)
{
    report_proxies(config);
    for (size_t i = 0; i < config->sections.count && config->draft.budget > 0; i++) {
        const struct section *section = config->sections.items[i];
        const struct line *head = section->head;
        bool imported = section->used || same(word(head, 0), "global");
        if (!imported) {
            NOTE(config, head, "%s %s is left out: %s", word(head, 0), word(head, 1),
                 why_left_out(section));
        }
        for (size_t j = 0; j < section->lines.count && hap_spend(config, 8); j++) {
            report_line(config, section, section->lines.items[j], imported);
        }
    }
}
