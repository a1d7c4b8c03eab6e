/*
 * Finds where a request continues after a `rewrite` that makes nginx search the locations again.
 *
 * The new location's access rules apply to such a request. The literal start of the new path
 * selects one path of the same Ingress. If another path, location or rule could take the request
 * instead, the node refuses it, so that a rewrite never leads around an access rule.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "node/base/regex.h"

struct search {
    struct source *source;
    const char *known; /* every new path starts with this */
    bool is_whole;     /* and has nothing more */
    bool has_regex;    /* the paths of the host are expressions */
    struct ingress_reentry result;
};

static void choose_path(struct search *search, UNUSED const struct source *owner,
                        const json_t *path)
{
    const char *text = ingress_path_text(path);
    const char *rest = after(search->known, text);
    if (rest == NULL || (search->has_regex && strpbrk(text, EXPRESSION_SPECIAL) != NULL)) {
        return;
    }
    bool covers = *rest == '\0' && search->is_whole;
    if (!text_at_is(path, "pathType", "Exact")) {
        covers |= !text_at_is(path, "pathType", "Prefix") || *rest == '/' || rest[-1] == '/';
    }
    if (covers && (search->result.path == NULL ||
                   strlen(text) > strlen(ingress_path_text(search->result.path)))) {
        search->result.path = path;
    }
}

/* A pattern of NULL stands for every path. */
static void add_rival(struct search *search, const char *pattern)
{
    const char *known = search->result.rivals;
    if (strlen(known) <= REGEX_BYTES_MAX) {
        search->result.rivals = kube_printf(search->source->kube, "%s%s(?:%s)", known,
                                            *known != '\0' ? "|" : "", text_or(pattern, ".*"));
    }
}

static void add_literal_rival(struct search *search, const char *text, const char *type)
{
    bool is_prefix = text_is(type, "Prefix");
    size_t len = strlen(text);
    len -= is_prefix && text[len - 1] == '/';
    const char *rest = is_prefix ? "(?:/.*)?" : ".*";
    if (strncmp(text, search->known, MIN(len, strlen(search->known))) == 0) {
        add_rival(search, strpbrk(text, "\\%") != NULL
                              ? NULL
                              : kube_printf(search->source->kube, "\\Q%.*s\\E%s", (int)len, text,
                                            text_is(type, "Exact") ? "" : rest));
    }
}

static void add_rival_path(struct search *search, const struct source *owner, const json_t *path)
{
    struct kube *kube = owner->kube;
    const char *text = ingress_path_text(path);
    /* The Prefix /a also takes /a/, and so competes with a path that is one byte longer. */
    if (path == search->result.path ||
        strlen(text) + 1 < strlen(ingress_path_text(search->result.path)) ||
        (text_is(text, "/") && !text_is(ingress_path_text(search->result.path), "/"))) {
        return;
    }
    if (search->has_regex) {
        add_rival(search, nginx_search_pattern(kube, kube_printf(kube, "^%s", text), true, true));
    } else {
        add_literal_rival(search, text, text_at(path, "pathType"));
    }
}

static void for_paths(struct search *search, const struct source *owner,
                      void (*visit)(struct search *, const struct source *, const json_t *))
{
    const json_t *rules = ingress_rules(owner);
    const json_t *rule;
    const json_t *path;
    KUBE_EACH(rule, rules)
    {
        KUBE_EACH(path, value_at(rule, "http.paths"))
        {
            visit(search, owner, path);
        }
    }
}

/* `tested` rules at the start have already seen the request, apart from its new path. */
static void add_rival_rules(struct search *search, const json_t *rules, size_t first, size_t tested)
{
    for (size_t i = first; i < json_array_size(rules); i++) {
        const json_t *step = json_array_get(value_at(json_array_get(rules, i), "match.paths"), 0);
        if (step != NULL || i >= tested) {
            add_rival(search, text_at(step, "match"));
        }
    }
}

static void add_rivals_of(struct search *search, const struct source *owner)
{
    for_paths(search, owner, add_rival_path);
    const json_t *location;
    KUBE_EACH(location, value_at(owner->policy, "locations"))
    {
        if (text_at_is(location, "pathType", "Regex")) {
            add_rival(search, text_at(location, "path"));
        } else {
            add_literal_rival(search, text_at(location, "path"), text_at(location, "pathType"));
        }
    }
}

struct ingress_reentry ingress_find_reentry(struct source *source, json_t *host,
                                            const json_t *rules, size_t index)
{
    struct kube *kube = source->kube;
    const json_t *rule = json_array_get(rules, index);
    const char *target = text_at(rule, "rewrite.replacePath");
    struct search search = {source,
                            kube_printf(kube, "%.*s", (int)strcspn(target, "$"), target),
                            strchr(target, '$') == NULL,
                            value_at(kube_tenant(source, host), "regex") != NULL,
                            {.rivals = ""}};
    for_paths(&search, source, choose_path);
    if (search.result.path == NULL) {
        return search.result;
    }
    for (size_t i = 0; i < kube->source_count; i++) {
        const struct source *owner = &kube->sources[i];
        if (text_is(owner->kind, "Ingress") && !ingress_is_on(owner, "canary") &&
            text_is(kube_home(owner, host), kube_home(source, host))) {
            add_rivals_of(&search, owner);
        }
    }
    const json_t *path_rules = value_at(source->policy, "pathRules");
    bool keeps_query = value_at(rule, "rewrite.query") == NULL;
    add_rival_rules(&search, path_rules, 0, rules == path_rules && keeps_query ? index : 0);
    if (rules != path_rules && *text_at(rule, "flag") == '\0') {
        add_rival_rules(&search, rules, index + 1, 0);
    }
    if (*search.result.rivals != '\0') { /* (?| keeps the numbers of each one's groups */
        search.result.rivals = kube_printf(kube, "(?|%s)", search.result.rivals);
        if (strstr(search.result.rivals, "(?:.*)") != NULL ||
            regex_check(search.result.rivals, false, NULL) == UINT32_MAX) {
            search.result.path = NULL;
        }
    }
    return search.result;
}
