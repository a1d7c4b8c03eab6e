/*
 * Finds where a request continues after a `rewrite` that makes nginx search the locations again.
 *
 * The new location's access rules apply to such a request. The literal start of the new path
 * selects one path of the same Ingress. If another path, location or rule could take the request
 * instead, the node refuses it, so that a rewrite never leads around an access rule.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "node/base/regex.h"

/* The longest of the paths that takes every new path. Those start with `known`. */
static const json_t *choose_path(const json_t *paths, const char *known, bool is_whole)
{
    const json_t *best = NULL;
    KUBE_EACH(path, paths)
    {
        const char *rest = after(known, ingress_path_text(path));
        bool covers =
            rest != NULL && ((*rest == '\0' && is_whole) || !text_at_is(path, "pathType", "Exact"));
        if (covers && text_at_is(path, "pathType", "Prefix")) {
            covers = (*rest == '\0' && is_whole) || *rest == '/' || rest[-1] == '/';
        }
        if (covers && strlen(ingress_path_text(path)) >= strlen(ingress_path_text(best))) {
            best = path;
        }
    }
    return best;
}

/* A pattern of NULL stands for every path. */
static void add_rival(struct kube *kube, const char **rivals, const char *pattern)
{
    if (strlen(*rivals) <= REGEX_BYTES_MAX) {
        *rivals = kube_printf(kube, "%s|(?:%s)", *rivals, text_or(pattern, ".*"));
    }
}

/* `path` is that of an Ingress, or a location. */
static void add_rival_path(struct kube *kube, const char **rivals, const json_t *path,
                           const char *known)
{
    const char *text = ingress_path_text(path);
    bool is_prefix = text_at_is(path, "pathType", "Prefix");
    size_t len = strlen(text) - (is_prefix && text[strlen(text) - 1] == '/');
    const char *rest = is_prefix ? "(?:/.*)?" : ".*";
    if (text_at_is(path, "pathType", "Regex")) {
        add_rival(kube, rivals, text);
    } else if (strpbrk(text, "\\%") != NULL) {
        add_rival(kube, rivals, NULL);
    } else if (strncmp(text, known, MIN(len, strlen(known))) == 0) {
        add_rival(kube, rivals,
                  kube_printf(kube, "\\Q%.*s\\E%s", (int)len, text,
                              text_at_is(path, "pathType", "Exact") ? "" : rest));
    }
}

/* The first `tested` rules have already seen the request, apart from its new path. */
static void add_rival_rules(struct kube *kube, const char **rivals, const json_t *rules,
                            size_t first, size_t tested)
{
    for (size_t i = first; i < json_array_size(rules); i++) {
        const json_t *step = json_array_get(value_at(json_array_get(rules, i), "match.paths"), 0);
        if (step != NULL || i >= tested) {
            add_rival(kube, rivals, text_at(step, "match"));
        }
    }
}

const json_t *ingress_find_reentry(struct source *source, json_t *host, const json_t *rules,
                                   size_t index, const char **ret_rivals)
{
    struct kube *kube = source->kube;
    const json_t *rule = json_array_get(rules, index);
    const char *target = text_at(rule, "rewrite.replacePath");
    const char *known = kube_prefix(kube, target, strcspn(target, "$"));
    const json_t *chosen = choose_path(ingress_paths(source), known, text_is(known, target));
    const char *rivals = "";
    for (const struct source *other = kube->sources; other < kube->sources + kube->source_count;
         other++) {
        if (!text_is(other->kind, "Ingress") || ingress_is_on(other, "canary") ||
            !text_is(kube_home(other, host), kube_home(source, host))) {
            continue;
        }
        const json_t *paths = ingress_paths(other);
        KUBE_EACH(path, paths)
        {
            /* The Prefix /a also takes /a/, and so competes with a path that is one byte longer. */
            const char *text = ingress_path_text(path);
            if (path == chosen ||
                strlen(text) + !text_is(text, "/") < strlen(ingress_path_text(chosen))) {
                continue;
            }
            if (value_at(kube_tenant(source, host), "regex") != NULL) {
                add_rival(kube, &rivals,
                          nginx_search_pattern(kube, kube_printf(kube, "^%s", text), true, true));
            } else {
                add_rival_path(kube, &rivals, path, known);
            }
        }
        KUBE_EACH(path, value_at(other->policy, "locations"))
        {
            add_rival_path(kube, &rivals, path, known);
        }
    }
    const json_t *own = value_at(source->policy, "pathRules");
    add_rival_rules(kube, &rivals, own, 0,
                    rules == own && value_at(rule, "rewrite.query") == NULL ? index : 0);
    if (rules != own && *text_at(rule, "flag") == '\0') {
        add_rival_rules(kube, &rivals, rules, index + 1, 0);
    }
    *ret_rivals = *rivals != '\0' ? kube_printf(kube, "(?%s)", rivals) : ""; /* (?| keeps groups */
    return strstr(rivals, "|(?:.*)") != NULL || regex_check(*ret_rivals, false, NULL) == UINT32_MAX
               ? NULL
               : chosen;
}
