/*
 * Translates proxy_cookie_flags. nginx applies only the first rule that matches, and ignores the
 * case of names. headers.cookies does neither, so rules for particular names become replacements.
 */
#include "admin/import/nginx/walk.h"

#include <ctype.h>

static const struct flag {
    const char *word;
    const char *field; /* of headers.cookies; apart from case, also the attribute's name */
    const char *added;
} flags[] = {
    {"nosecure", "secure", NULL},
    {"secure", "secure", "Secure"},
    {"nohttponly", "httpOnly", NULL},
    {"httponly", "httpOnly", "HttpOnly"},
    {"nosamesite", "sameSite", NULL},
    {"samesite=none", "sameSite", "SameSite=None"},
    {"samesite=lax", "sameSite", "SameSite=Lax"},
    {"samesite=strict", "sameSite", "SameSite=Strict"},
};

/* Returns an object from each field to the attribute that it adds, or to "" for a removal. */
static json_t *read_flags(struct walk *walk, const struct nginx_directive *at)
{
    json_t *fields = KEEP(walk->config, json_object());
    for (size_t i = 2; i < at->words.count; i++) {
        const char *word = ngx_lower(walk->config, ngx_text(walk, at, WORD(at, i), AS_CONSTANT));
        size_t j = 0;
        while (j < ARRAY_LEN(flags) && !same(word, flags[j].word)) {
            j++;
        }
        if (j < ARRAY_LEN(flags)) {
            put(fields, flags[j].field, json_string(flags[j].added != NULL ? flags[j].added : ""));
        } else if (*word != '\0') {
            NOTE(walk->config, at, "nginx ignores the flag %s, and so does the import", word);
        }
    }
    return fields;
}

/* Returns an expression for the start of a Set-Cookie header that the rule's name matches. */
static const char *name_pattern(struct walk *walk, const struct nginx_directive *at)
{
    struct config *config = walk->config;
    const char *text = WORD(at, 1);
    if (*text != '~') {
        return TEXT(config, "%s *=", ngx_quote(config, ngx_text(walk, at, text, AS_CONSTANT)));
    }
    /* No part of the expression may reach beyond the name. */
    if (strchr(text, '=') != NULL || draft_is_listed(text, "*[[][:^]* *([?][!:!]*")) {
        PROBLEM(walk, at, "proxy_cookie_flags cannot use the expression %s", text);
    }
    const char *pattern = "";
    bool in_class = false;
    for (const char *cursor = text + 1; *cursor != '\0' && config->draft.budget > 0; cursor++) {
        if (*cursor == '\\' && cursor[1] != '\0') {
            cursor++;
            pattern = TEXT(config, "%s\\%c", pattern, *cursor);
            if (isalnum((unsigned char)*cursor) && strchr("wdb", *cursor) == NULL) {
                PROBLEM(walk, at, "proxy_cookie_flags cannot use the expression %s", text);
            }
        } else if (!in_class && (*cursor == '.' || *cursor == '$')) {
            pattern = TEXT(config, "%s%s", pattern, *cursor == '.' ? "[^=]" : "(?= *=)");
        } else {
            in_class = *cursor == '[' || (in_class && *cursor != ']');
            pattern = TEXT(config, "%s%c", pattern, *cursor);
        }
    }
    return TEXT(config, "[^=]*?(?n:%s)", pattern);
}

static void put_for_all(json_t *spec, json_t *fields)
{
    json_t *rule = json_object();
    for (void *at = json_object_iter(fields); at != NULL; at = json_object_iter_next(fields, at)) {
        const char *added = text_of(json_object_iter_value(at));
        const char *value = strchr(added, '=');
        put(rule, json_object_iter_key(at),
            value != NULL ? json_string(value + 1) : json_boolean(*added != '\0'));
    }
    put(draft_object(spec, "headers"), "cookies", json_pack("[o]", rule));
}

static void put_for_some(struct walk *walk, const struct nginx_directive *rule, json_t *spec,
                         json_t *fields, const char *condition)
{
    struct config *config = walk->config;
    for (void *at = json_object_iter(fields); at != NULL; at = json_object_iter_next(fields, at)) {
        const char *added = text_of(json_object_iter_value(at));
        const char *match = TEXT(config, "%s(.*?)(?:; *%s *(?:=[^;]*)?(;.*)?)?", condition,
                                 json_object_iter_key(at));
        const char *value = TEXT(config, "$1%s%s$2", *added != '\0' ? "; " : "", added);
        ngx_add_response_edit(walk, rule, spec,
                              json_pack("{ss ss ss ss}", "action", "Replace", "name", "Set-Cookie",
                                        "match", match, "value", value));
    }
}

void ngx_put_cookie_flags(struct walk *walk, json_t *spec)
{
    struct config *config = walk->config;
    struct list rules = ngx_settings(walk->scope, "proxy_cookie_flags");
    const char *unmatched = "(?i)";
    for (size_t i = 0; i < rules.count && config->draft.budget > 0; i++) {
        const struct nginx_directive *at = rules.items[i];
        json_t *fields = read_flags(walk, at);
        const json_t *same_site = json_object_get(fields, "sameSite");
        /* Unlike nginx, headers.cookies would also change the cookies of add_header. */
        bool adds_cookie = false;
        struct list added = ngx_settings(walk->scope, "add_header");
        for (size_t j = 0; j < added.count; j++) {
            adds_cookie |= same(ngx_lower(config, WORD(added.items[j], 1)), "set-cookie");
        }
        if (i == 0 && among(WORD(at, 1), "~ ~. ~.* ~.+") && json_object_size(fields) > 0 &&
            !adds_cookie &&
            (same_site == NULL || among(text_of(same_site), "SameSite=Lax SameSite=Strict"))) {
            put_for_all(spec, fields);
            return;
        }
        const char *name = name_pattern(walk, at);
        put_for_some(walk, at, spec, fields, TEXT(config, "%s(?=%s)", unmatched, name));
        unmatched = TEXT(config, "%s(?!%s)", unmatched, name);
    }
}
