/*
 * Decides what HTTP conditions mean for frontends and backends in mode tcp.
 *
 * HAProxy tests the bytes that have arrived when it chooses the backend. If nothing makes it wait,
 * there usually are none, so the conditions do not match. Otherwise they need HTTP routes, which is
 * an error if anything suggests that the port also carries another protocol.
 */
#include "admin/import/haproxy/rules.h"

#define HTTP_FETCH                                                                                 \
    "!*(?:METH_[A-Z]+|(?:req[._])?(?:f?hdr|cook|path|pathq|url|urlp|base|query|method)"            \
    "(?:_(?:beg|end|sub|reg|dir|dom|len|cnt|val|param))?(?:[(,].*)?)"
#define OTHER_PROTOCOL                                                                             \
    "(?:req[._])?(?:ssl_(?:sni|hello_type|ver|alpn)|payload|rdp_cookie).*|ssl-hello-chk|smtpchk|"  \
    "(?:ldap|mysql|pgsql|redis)-check|check-ssl|h2(?:,.*)?"
#define OTHER_PORT ".*:(?:22|\\d*443)(?:,.*)?"

/* Whether a line that starts with one of the keywords has a word that matches. */
static bool has_match(struct config *config, const struct section *section, const char *keywords,
                      const char *pattern)
{
    for (size_t i = 0; i < section->lines.count && hap_spend(config, 8); i++) {
        const struct line *line = section->lines.items[i];
        bool is_secure = hap_position(line, 2, "ssl") < line->words.count;
        if (!among(word(line, 0), keywords) || (is_secure && same(pattern, OTHER_PORT))) {
            continue;
        }
        size_t first = among(word(line, 0), "acl use_backend server") ? 2 : 1;
        size_t end = same(word(line, 0), "acl") ? 3 : line->words.count;
        for (size_t at = first; at < end; at++) {
            if (hap_matches(config, pattern, word(line, at)) > 0) {
                return true;
            }
        }
    }
    return false;
}

static bool suggests_other_protocol(struct config *config, const struct section *section)
{
    return has_match(config, section, "acl use_backend tcp-request option server bind",
                     OTHER_PROTOCOL) ||
           has_match(config, section, "bind server", OTHER_PORT) ||
           has_match(config, section, "acl use_backend", "!*(?:HTTP|req[._]proto_http)");
}

/* The frontend itself and the backends that it names. */
static struct list sections_of(struct config *config, struct section *frontend)
{
    struct list sections = {0};
    hap_push(config, &sections, frontend);
    for (size_t i = 0; i <= frontend->lines.count && hap_spend(config, 8); i++) {
        const struct line *line = i < frontend->lines.count
                                      ? frontend->lines.items[i]
                                      : hap_setting(frontend, "default_backend");
        struct section *backend = hap_find(config->backends, word(line, 1));
        if (among(word(line, 0), "use_backend default_backend") && backend != NULL) {
            hap_push(config, &sections, backend);
        }
    }
    return sections;
}

static bool needs_request(struct config *config, const struct section *frontend)
{
    for (const struct section *up = frontend; up != NULL; up = up->defaults) {
        if (hap_find(up->settings, "tcp-request content") != NULL) {
            return true;
        }
    }
    return has_match(config, frontend, "bind", "defer-accept|accept-proxy|tfo") ||
           (hap_setting(frontend, "default_backend") == NULL &&
            hap_find(frontend->settings, "server") == NULL);
}

/* A rule that chooses such a backend restricts access, so it is never dropped. */
static bool may_refuse(const struct section *backend)
{
    return hap_find(backend->settings, "server") == NULL ||
           hap_find(backend->settings, "tcp-request") != NULL ||
           hap_find(backend->settings, "http-request") != NULL;
}

/* An ACL that only http-request rules use has no effect in mode tcp. */
static bool has_http_condition(struct config *config, const struct section *frontend)
{
    for (size_t i = 0; i < frontend->lines.count && hap_spend(config, 8); i++) {
        const struct line *line = frontend->lines.items[i];
        bool decides = among(word(line, 0), "use_backend tcp-request");
        for (size_t at = hap_position(line, 2, "if unless") + 1; decides && at < line->words.count;
             at++) {
            const char *name = word(line, at) + strspn(word(line, at), "!");
            const struct list *acl = hap_find(frontend->acls, name);
            bool is_fetch = among(word(line, at - 1), "{ !{") || after(name, "METH_") != NULL;
            if ((acl != NULL || is_fetch) &&
                hap_matches(config, HTTP_FETCH, acl != NULL ? word(acl->items[0], 2) : name) > 0) {
                return true;
            }
        }
    }
    return false;
}

void hap_choose_modes(struct config *config, const struct list *frontends)
{
    struct list changed = {0};
    json_t *kept = hap_keep(config, json_object());
    for (size_t i = 0; i < frontends->count && config->draft.budget > 0; i++) {
        struct section *frontend = frontends->items[i];
        if (hap_is_http(frontend)) {
            continue;
        }
        struct list sections = sections_of(config, frontend);
        frontend->sees_no_request = !needs_request(config, frontend);
        for (size_t j = 1; j < sections.count; j++) {
            frontend->sees_no_request &= !may_refuse(sections.items[j]);
        }
        bool is_http = !frontend->sees_no_request && has_http_condition(config, frontend);
        for (size_t j = 0; is_http && j < sections.count; j++) {
            is_http = !hap_is_http(sections.items[j]) &&
                      !suggests_other_protocol(config, sections.items[j]);
        }
        for (size_t j = 0; j < sections.count; j++) {
            if (is_http) {
                hap_push(config, &changed, sections.items[j]);
            } else {
                put(kept, hap_printf(config, "%p", sections.items[j]), json_true());
            }
        }
    }
    for (size_t i = 0; i < changed.count; i++) {
        if (json_object_get(kept, hap_printf(config, "%p", changed.items[i])) != NULL) {
            return; /* a backend has one mode */
        }
    }
    for (size_t i = 0; i < changed.count; i++) {
        struct section *section = changed.items[i];
        if (!section->was_tcp && !same(word(section->head, 0), "backend")) {
            REPORT(config, section->head, IMPORT_APPROXIMATION,
                   "its conditions read HTTP, so it gets HTTP routes, which apply to each request");
        }
        section->was_tcp = true;
    }
}
