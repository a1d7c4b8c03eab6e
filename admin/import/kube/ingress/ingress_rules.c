/*
 * Translates the directives of a snippet that decide on a request: return, rewrite, if and
 * location.
 *
 * Each becomes a rule, which is a part of a Route's spec with optional "edits". The policy has them
 * in "pathRules" for a configuration-snippet, and in "hostRules" and "locations" for a
 * server-snippet.
 */
#include "admin/import/kube/ingress/ingress.h"

const char *nginx_search_pattern(struct kube *kube, const char *text, bool ignore_case, bool lines)
{
    struct draft draft;
    draft_init(&draft, 0);
    const char *whole = nginx_whole_pattern(&draft, text, ignore_case, lines);
    whole = whole != NULL ? kube_printf(kube, "%s", whole) : NULL;
    draft_release(&draft);
    return whole;
}

static bool add_path_condition(const char *pattern, json_t *rule)
{
    if (pattern != NULL) {
        kube_set_text(rule, "pathForm", "Decoded");
        kube_append(rule, "match.paths", json_pack("{ss}", "match", pattern));
    }
    return pattern != NULL;
}

static bool read_return(struct source *source, const struct nginx_directive *line, json_t *rule)
{
    const char *code = nginx_word(line, 1);
    const char *text = nginx_word(line, 2);
    if (line->words.count == 2 && nginx_is_absolute(code)) {
        text = code;
        code = "302";
    }
    if (line->words.count > 3 || line->has_block) {
        return false;
    }
    if (kube_is_listed("30[12378]", code, "")) {
        kube_set(rule, "redirect", json_incref(nginx_redirect(source, text, code, false)));
        return value_at(rule, "redirect") != NULL;
    }
    if (text_is(code, "444") && *text == '\0') {
        kube_set(rule, "respond", json_pack("{sb}", "close", true));
        return true;
    }
    kube_set_text(rule, "respond.status", code);
    kube_set_text(rule, "respond.body", text);
    kube_set_text(rule, "respond.contentType", *text != '\0' ? "text/html" : "");
    return kube_is_listed("[245][0-9][0-9]", code, "") && strchr(text, '$') == NULL;
}

/* Without a flag, or with last, nginx would search for a location again. */
static bool read_rewrite(struct source *source, const struct nginx_directive *line,
                         bool in_location, json_t *rule)
{
    const char *url = nginx_word(line, 2);
    const char *flag = nginx_word(line, 3);
    bool permanent = text_is(flag, "permanent");
    if (line->words.count < 3 || line->words.count > 4 || line->has_block ||
        draft_index(text_or(flag, "last"), "last break redirect permanent") < 0 ||
        !add_path_condition(nginx_search_pattern(source->kube, nginx_word(line, 1), false, true),
                            rule)) {
        return false;
    }
    bool redirects = permanent || text_is(flag, "redirect") || nginx_is_absolute(url);
    json_t *target = redirects ? nginx_redirect(source, url, permanent ? "301" : "302", true)
                     : in_location && text_is(flag, "break") ? nginx_target(source, url)
                                                             : NULL;
    kube_set(rule, redirects ? "redirect" : "rewrite", json_incref(target));
    return target != NULL;
}

/* Returns the words of an if without its parentheses, or NULL. */
static const json_t *condition_words(struct kube *kube, const struct nginx_directive *line)
{
    json_t *words = kube_keep(kube, json_array());
    size_t last = line->words.count - 1;
    for (size_t i = 1; i <= last; i++) {
        const char *text = nginx_word(line, i);
        size_t len = strlen(text);
        if ((i == 1 && *text != '(') || (i == last && (len == 0 || text[len - 1] != ')'))) {
            return NULL;
        }
        len -= (size_t)(i == 1) + (i == last);
        if (len > 0 || (i > 1 && i < last)) {
            (void)json_array_append_new(words, json_stringn(text + (i == 1), len));
        }
    }
    return words;
}

/* Reads "$VARIABLE", or "$VARIABLE OPERATOR TEXT". */
static bool read_condition(struct source *source, const json_t *words, json_t *rule)
{
    struct kube *kube = source->kube;
    const char *variable = text_of(json_array_get(words, 0));
    bool is_bare = json_array_size(words) == 1;
    const char *operator_ = is_bare ? "!~" : text_of(json_array_get(words, 1));
    const char *value = is_bare ? "^0?$" : text_of(json_array_get(words, 2));
    const char *rest = variable;
    bool is_regex = strchr(operator_, '~') != NULL;
    if (*variable != '$' || *nginx_read_variable(kube, &rest) == '\0' || *rest != '\0' ||
        (!is_bare && json_array_size(words) != 3) ||
        draft_index(operator_, "= != ~ ~* !~ !~*") < 0 ||
        (!is_regex && strpbrk(value, "$\\") != NULL)) {
        return false;
    }
    const char *pattern =
        is_regex ? nginx_search_pattern(kube, value, strchr(operator_, '*') != NULL, true)
                 : kube_printf(kube, "\\Q%s\\E", value);
    bool inverts = *operator_ == '!';
    if (pattern != NULL && text_is(variable, "$uri")) {
        return add_path_condition(inverts ? kube_printf(kube, "(?!%s$).*", pattern) : pattern,
                                  rule);
    }
    /* nginx does not decode $arg_NAME, and the node matches before it verifies a certificate. */
    const char *name = nginx_expand(source, NULL, variable, NGINX_REQUEST_VARIABLES);
    if (pattern == NULL || name == NULL || *name != '%' ||
        kube_is_listed("$arg_* ${arg_* *ssl_*", variable, "")) {
        return false;
    }
    kube_append(rule, "match.values",
                json_pack("{ss ss ss so*}", "name", name, "type", "Regex", "value", pattern,
                          "invert", inverts ? json_true() : NULL));
    return true;
}

/* Reads a block that responds by itself: headers, and one return, deny all or redirect. */
static bool read_response(struct source *source, const struct nginx_directive *block,
                          bool allows_headers, json_t *rule)
{
    bool is_location = text_is(nginx_word(block, 0), "location");
    bool denies = false;
    bool expires = false; /* applies only to successful responses */
    const char *type = "";
    for (size_t i = 0; i < block->children.count; i++) {
        const struct nginx_directive *line = block->children.items[i];
        const char *name = nginx_word(line, 0);
        const char *first = nginx_word(line, 1);
        bool adds = allows_headers && text_is(name, "add_header") && line->words.count == 3;
        bool known = !line->has_block;
        if (text_is(name, "return")) {
            known = !ingress_is_local(rule) && read_return(source, line, rule);
        } else if (text_is(name, "rewrite")) {
            known =
                !ingress_is_local(rule) && !is_location && read_rewrite(source, line, false, rule);
        } else if (is_location && text_is(name, "deny")) {
            denies = line->words.count == 2 && text_is(first, "all");
            known &= denies;
        } else if (is_location && text_is(name, "expires")) {
            expires = true;
        } else if (is_location && text_is(name, "default_type") && line->words.count == 2) {
            type = first;
        } else if (adds && strcasecmp(first, "Content-Type") == 0) {
            type = nginx_word(line, 2);
        } else if (!(adds && strcasecmp(first, "Content-Length") == 0) && !nginx_is_tuning(line)) {
            known &= allows_headers && nginx_read_header(source, line, false, rule);
        }
        if (!known) {
            return false;
        }
    }
    if (expires && ingress_is_local(rule)) {
        return false;
    }
    if (is_location && !ingress_is_local(rule)) {
        kube_set(rule, "respond.status", json_integer(denies ? 403 : 404));
        if (!denies) {
            kube_report(source, KUBE_NOTE, kube_annotation(source, NGINX "server-snippet"),
                        "server-snippet: as in ingress-nginx, location %s has no backend and "
                        "responds with 404",
                        nginx_word(block, block->words.count - 1));
        }
    }
    kube_set_text(rule, "respond.contentType", value_at(rule, "respond.body") != NULL ? type : "");
    return ingress_is_local(rule);
}

static bool read_if(struct source *source, const struct nginx_directive *line, bool in_location,
                    json_t *rule)
{
    if (!line->has_block || !read_condition(source, condition_words(source->kube, line), rule) ||
        !read_response(source, line, in_location, rule)) {
        return false;
    }
    /* Only the groups of an expression for the path reach a redirect. */
    return value_at(rule, "match.paths") != NULL ||
           !kube_is_listed("*$[1-9]*", text_at(rule, "redirect.url"), "");
}

static bool read_location(struct source *source, const struct nginx_directive *line, json_t *rule)
{
    size_t count = line->words.count;
    const char *modifier = count == 3 ? nginx_word(line, 1) : "";
    const char *path = nginx_word(line, count - 1);
    bool is_regex = text_is(modifier, "~") || text_is(modifier, "~*");
    if (is_regex) {
        path = nginx_search_pattern(source->kube, path, modifier[1] == '*', true);
    } else if (*path != '/' || text_is(path, "/") ||
               (count == 3 && draft_index(modifier, "= ^~") < 0)) {
        return false;
    }
    if (path == NULL || count > 3 || !line->has_block) {
        return false;
    }
    kube_set_text(rule, "path", path);
    kube_set_text(rule, "pathType",
                  is_regex           ? "Regex"
                  : *modifier == '=' ? "Exact"
                                     : "StringPrefix");
    kube_set_text(rule, "pathForm", "Decoded");
    kube_set(rule, "beatsRegex", *modifier == '^' ? json_true() : NULL);
    return read_response(source, line, true, rule);
}

/* A rule whose conditions are invalid would match nothing, and so leave its requests open. */
static bool has_valid_conditions(struct source *source, const json_t *rule)
{
    static const char *const fields[] = {"path", "pathType", "pathForm", "match"};
    json_t *trial = kube_keep(source->kube, json_pack("{ss s{}}", "host", "*", "respond"));
    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        kube_set(trial, fields[i], json_deep_copy(value_at(rule, fields[i])));
    }
    return kube_validate(source,
                         kube_document(source->kube, "Route", source->namespace_, "rule", trial));
}

bool nginx_read_rule(struct source *source, const struct nginx_directive *line, bool in_location)
{
    json_t *policy = source->policy;
    json_t *rule = kube_keep(source->kube, json_object());
    const char *name = nginx_word(line, 0);
    bool is_location = text_is(name, "location") && !in_location;
    bool known = text_is(name, "return")    ? read_return(source, line, rule)
                 : text_is(name, "rewrite") ? read_rewrite(source, line, in_location, rule)
                 : text_is(name, "if")      ? read_if(source, line, in_location, rule)
                                            : is_location && read_location(source, line, rule);
    known = known && has_valid_conditions(source, rule);
    if (!known || (in_location && value_at(policy, "returns") != NULL)) {
        return known;
    }
    if (in_location && value_at(rule, "match") == NULL) {
        /* It comes before the redirect of an annotation, and nothing after it runs. */
        (void)json_object_del(value_at(policy, "route"), "redirect");
        (void)json_object_update(value_at(policy, "route"), rule);
        kube_set(policy, "returns", json_true());
        return true;
    }
    const char *list = in_location ? "pathRules" : is_location ? "locations" : "hostRules";
    kube_append(policy, list, json_incref(rule));
    kube_set(policy, "refusesOnHost",
             !in_location && value_at(rule, "respond") != NULL ? json_true() : NULL);
    return json_array_size(value_at(policy, list)) <=
           (in_location ? INGRESS_PATH_RULES_MAX : INGRESS_HOST_RULES_MAX);
}

void nginx_apply_rule(const struct source *source, const json_t *rule, json_t *spec)
{
    static const char *const fields[] = {"path",  "pathType", "pathForm",
                                         "match", "redirect", "respond"};
    /* nginx runs return and rewrite before its access checks and limits. */
    static const char *const later[] = {"allowFrom", "denyFrom", "rateLimit", "rateLimits"};
    (void)json_object_del(spec, "redirect");
    (void)json_object_del(spec, "respond");
    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        kube_set(spec, fields[i], json_deep_copy(value_at(rule, fields[i])));
    }
    if (value_at(rule, "rewrite") != NULL) {
        json_t *rewrite = kube_child(spec, "rewrite");
        (void)json_object_del(rewrite, "replacePath");
        (void)json_object_del(rewrite, "query");
        (void)json_object_del(rewrite, "mergeSlashes");
        (void)json_object_update_new(rewrite, json_deep_copy(value_at(rule, "rewrite")));
    } else {
        ingress_remove_auth(spec);
        for (size_t i = 0; i < ARRAY_LEN(later); i++) {
            (void)json_object_del(spec, later[i]);
        }
        nginx_apply_rule_edits(source, rule, spec);
        ingress_trim_local(spec);
    }
    nginx_remove_absent_groups(spec);
}
