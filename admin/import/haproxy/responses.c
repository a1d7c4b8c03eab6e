/*
 * Reads the actions with which HAProxy responds itself: redirect, return, deny and tarpit.
 */
#include "admin/import/haproxy/rules.h"

#include <strings.h>

json_t *hap_respond(long status)
{
    return json_pack("{s{si}}", "respond", "status", (int)status);
}

static void add_header(struct config *config, json_t *spec, const char *name, const char *format,
                       bool always)
{
    const char *action = strcasecmp(name, "Cache-Control") == 0 ? "Set" : "Add";
    const char *value = draft_trim(hap_printf(config, "%s", format), " \t");
    (void)json_array_append_new(hap_array(hap_object(spec, "headers"), "response"),
                                json_pack("{ss ss ss so*}", "action", action, "name", name, "value",
                                          value, "always", always ? json_true() : NULL));
}

/* A regsub on the path becomes a rewrite, whose result takes the place of the sample. */
static const char *read_location(struct config *config, struct rule *rule, const char *format)
{
    const struct list *pieces = hap_pieces(config, format);
    for (size_t i = 0; pieces != NULL && i < pieces->count; i++) {
        const struct piece *piece = pieces->items[i];
        const struct call *fetch = piece->calls.count > 1 ? piece->calls.items[0] : NULL;
        if (fetch == NULL || !among(fetch->name, "path url pathq capture.req.uri")) {
            continue;
        }
        if (strstr(piece->text, ",map") != NULL) {
            return "the map file is missing, or this form of lookup is not supported";
        }
        const char *source = hap_printf(config, "%%[%s]", piece->text);
        const char *at = strstr(format, source);
        const char *head = at != NULL ? hap_printf(config, "%.*s", (int)(at - format), format) : "";
        if (at == NULL || i + 1 < pieces->count || strstr(head, "%[path") != NULL ||
            strstr(head, "%[url") != NULL || strstr(head, "%[base") != NULL) {
            return "regsub on the path must end the target, which cannot use the path again";
        }
        rule->otherwise = hap_copy_rule(config, rule);
        rule->otherwise->format = hap_printf(config, "%s%%[%s]", head, fetch->name);
        rule->name = fetch->name;
        rule->format =
            hap_printf(config, "%s%%[%s]", head, same(fetch->name, "path") ? "path" : "pathq");
        return hap_read_regsub(config, rule, piece, "", "");
    }
    return NULL;
}

const char *hap_read_redirect(struct config *config, struct rule *rule, const struct line *line,
                              size_t at, size_t end)
{
    const char *kind = NULL;
    const char *target = "";
    const char *rest = "%[pathq]";
    bool slash = false;
    rule->action = ANSWER;
    rule->value = hap_keep(config, json_pack("{s{si}}", "redirect", "status", 302));
    while (++at < end) {
        const char *option = word(line, at);
        const char *operand = word(line, at + 1);
        at += among(option, "location prefix scheme code set-cookie clear-cookie");
        if (at == end || *word(line, at) == '\0') {
            return hap_printf(config, "%s needs a value", option);
        }
        if (among(option, "location prefix scheme")) {
            kind = option;
            /* Only an http-request rule takes a log format. */
            target = rule->phase == REQUEST ? operand : hap_escape(config, operand, '%');
        } else if (same(option, "code")) {
            put(hap_object(rule->value, "redirect"), "status", json_integer(hap_number(operand)));
        } else if (among(option, "set-cookie clear-cookie")) {
            (void)json_object_del(rule->value, "headers");
            add_header(config, rule->value, "Set-Cookie",
                       hap_printf(config, "%s; path=/;%s", hap_escape(config, operand, '%'),
                                  *option == 'c' ? " Max-Age=0;" : ""),
                       true);
        } else if (!among(option, "drop-query append-slash ignore-empty")) {
            return hap_printf(config, "the option %s is not supported", option);
        }
        rest = same(option, "drop-query") ? "%[path]" : rest;
        slash |= same(option, "append-slash");
    }
    if (kind == NULL) {
        return "it needs location, prefix or scheme";
    }
    if (same(kind, "location")) {
        rule->format = target;
        return read_location(config, rule, target);
    }
    rule->format = same(kind, "scheme")
                       ? hap_printf(config, "%s://%%[req.hdr(host)]%s", target, rest)
                       : hap_printf(config, "%s%s", same(target, "/") ? "" : target, rest);
    if (slash) {
        bool has_query = same(rest, "%[pathq]");
        rule->otherwise = hap_copy_rule(config, rule);
        rule->otherwise->format = hap_printf(config, "%s/", rule->format);
        rule->guard = hap_test(config, (struct test){.subject = has_query ? VALUE : PATH,
                                                     .comparison = ENDS,
                                                     .name = has_query ? rest : NULL,
                                                     .value = "/"});
    }
    return NULL;
}

static const char *read_file(struct config *config, const struct line *line, const char *path,
                             const char **text)
{
    *text = json_string_value(hap_file(config, line, path));
    return *text != NULL ? NULL
                         : hap_printf(config, "%s is not beside this file, or is not text", path);
}

bool hap_parse_response(struct config *config, json_t *spec, const struct line *line,
                        const char *text)
{
    json_t *respond = hap_object(spec, "respond");
    char *rest = hap_printf(config, "%s", text);
    const char *status = strchr(strsep(&rest, "\n"), ' ');
    if (after(text, "HTTP/1.") == NULL || status == NULL) {
        return false;
    }
    put(respond, "status", json_integer(hap_number(hap_printf(config, "%.3s", status + 1))));
    (void)json_object_del(spec, "headers");
    while (rest != NULL && *rest != '\0' && *rest != '\r' && *rest != '\n' &&
           hap_spend(config, 256)) {
        char *value = strsep(&rest, "\n");
        value[strcspn(value, "\r")] = '\0';
        const char *name = strsep(&value, ":");
        value = value != NULL ? value + strspn(value, " \t") : hap_new(config, 1);
        if (strcasecmp(name, "Content-Type") == 0) {
            put(respond, "contentType", json_string(value));
        } else if (strcasecmp(name, "Content-Length") != 0 && strcasecmp(name, "Connection") != 0 &&
                   import_can_edit(config->import, hap_place(config, line), "response", name)) {
            add_header(config, spec, name, hap_escape(config, value, '%'), false);
        }
    }
    (void)strsep(&rest, "\n");
    put(respond, "body", json_string(hap_escape(config, rest != NULL ? rest : "", '%')));
    return true;
}

static const char *read_payload(struct config *config, const struct section *section,
                                const struct rule *rule, const char *kind, const char *operand)
{
    json_t *respond = hap_object(rule->value, "respond");
    long status = (long)json_integer_value(json_object_get(respond, "status"));
    if (among(kind, "errorfile errorfiles default-errorfiles")) {
        const struct line *named =
            hap_setting(*kind == 'd' ? section : hap_section(config, "http-errors", operand),
                        hap_printf(config, "errorfile %ld", status));
        (void)json_object_del(respond, "contentType");
        (void)json_object_del(rule->value, "headers");
        const char *path = same(kind, "errorfile") ? operand : word(named, 2);
        const char *text = NULL;
        const char *cause = *path != '\0' ? read_file(config, rule->line, path, &text) : NULL;
        if (text != NULL && !hap_parse_response(config, rule->value, rule->line, text)) {
            cause = hap_printf(config, "%s does not start with a status line", path);
        }
        return cause;
    }
    const char *text = operand;
    const char *cause =
        among(kind, "file lf-file") ? read_file(config, rule->line, operand, &text) : NULL;
    if (cause == NULL) {
        put(respond, "body", json_string(*kind == 'l' ? text : hap_escape(config, text, '%')));
        if (*text == '\0') {
            (void)json_object_del(respond, "contentType");
        }
    }
    return cause;
}

const char *hap_read_return(struct config *config, const struct section *section, struct rule *rule,
                            const struct line *line, size_t end)
{
    const char *verb = word(line, 1);
    const char *kind = NULL;
    const char *payload = "";
    rule->value = hap_keep(config, hap_respond(same(verb, "return") ? 200
                                               : same(verb, "deny") ? 403
                                                                    : 500));
    json_t *respond = hap_object(rule->value, "respond");
    for (size_t at = same(word(line, 0), "http-error") ? 1 : 2; at < end; at++) {
        const char *option = word(line, at);
        const char *operand = word(line, at + 1);
        at += same(option, "hdr") ? 2 : !same(option, "default-errorfiles");
        if (at >= end) {
            return hap_printf(config, "%s needs a value", option);
        }
        if (among(option, "status deny_status")) {
            put(respond, "status", json_integer(hap_number(operand)));
        } else if (same(option, "content-type")) {
            put(respond, "contentType", json_string(operand));
        } else if (same(option, "hdr") &&
                   hap_matches(config, "(?i)content-(?:length|type)|transfer-encoding|connection",
                               operand) > 0) {
            REPORT(config, line, IMPORT_APPROXIMATION,
                   "hdr %s is left out: the router controls this header", operand);
        } else if (same(option, "hdr")) {
            if (import_can_edit(config->import, hap_place(config, line), "response", operand)) {
                add_header(config, rule->value, operand, word(line, at), false);
            }
        } else if (kind == NULL &&
                   among(option,
                         "string lf-string file lf-file errorfile errorfiles default-errorfiles")) {
            kind = option;
            payload = operand;
        } else {
            return hap_printf(config, "the option %s is not supported", option);
        }
    }
    bool refuses = json_integer_value(json_object_get(respond, "status")) >= 400;
    rule->action = refuses || !same(verb, "return") ? DENY : ANSWER;
    if (kind == NULL) {
        /* With a status alone, deny sends the error page and return sends no body. */
        bool has_page =
            !same(verb, "return") && (end == 2 || (end == 4 && same(word(line, 2), "deny_status")));
        (void)json_object_del(respond, "contentType");
        put(respond, "body", refuses && !has_page ? json_string("") : NULL);
        return NULL;
    }
    return read_payload(config, section, rule, kind, payload);
}

json_t *hap_page_of(struct config *config, const struct rule *rule)
{
    const char *body = hap_constant(config, text_at(rule->value, "respond.body"));
    if (body == NULL) {
        return NULL;
    }
    if (json_object_get(rule->value, "headers") != NULL) {
        REPORT(config, rule->line, IMPORT_ERROR_PAGE,
               "of an error page's headers, only Content-Type is kept");
    }
    json_t *page = hap_keep(config, json_copy(json_object_get(rule->value, "respond")));
    put(page, "body", json_string(body));
    json_t *fields = json_pack("{s[O]}", "errorPages", page);
    return import_fault(config->import, "Route", fields) == NULL ? page : NULL;
}
