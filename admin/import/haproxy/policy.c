/*
 * Translates userlists, and adds authentication and rate limits to the policies of a route.
 */
#include "admin/import/haproxy/rules.h"

#include "admin/import/haproxy/backend.h"
#include "node/base/buf.h"

static bool is_listed(struct config *config, const char *list, const char *name)
{
    return strstr(hap_printf(config, ",%s,", list), hap_printf(config, ",%s,", name)) != NULL;
}

/* The users of a userlist as htpasswd text. With groups, only their members. */
static json_t *read_users(struct config *config, struct section *userlist,
                          const struct list *groups)
{
    struct buf text;
    buf_init(&text, IMPORT_BYTES_MAX);
    bool complete = true;
    userlist->used = true;
    for (size_t i = 0; i < userlist->lines.count && hap_spend(config, 256); i++) {
        struct line *line = userlist->lines.items[i];
        line->used = true;
        const char *related =
            hap_take_option(line, 2, same(word(line, 0), "user") ? "groups" : "users");
        bool member = groups->count == 0;
        for (size_t j = 0; j < groups->count && config->draft.budget > 0; j++) {
            const char *name = groups->items[j];
            const struct line *group =
                hap_find(userlist->settings, hap_printf(config, "group %s", name));
            member |= is_listed(config, related, name) ||
                      is_listed(config, hap_option(group, 2, "users"), word(line, 1));
        }
        size_t at = hap_position(line, 2, "password insecure-password");
        const char *password = hap_take_option(line, 2, "password insecure-password");
        if (member && same(word(line, 0), "user")) {
            const char *entry =
                hap_printf(config, "%s:%s%s", word(line, 1),
                           same(word(line, at), "password") ? "" : "{PLAIN}", password);
            complete &= !line->variable && at < line->words.count &&
                        strpbrk(entry, "\r\n") == NULL && strchr(word(line, 1), ':') == NULL;
            (void)buf_printf(&text, "%s\n", entry);
        }
    }
    json_t *users =
        complete && text.len > 0 && !text.full ? json_stringn(text.data, text.len) : NULL;
    buf_deinit(&text);
    return users;
}

bool hap_read_policy(struct config *config, const struct line *line, size_t at, size_t end,
                     struct test *test)
{
    char *rest = hap_printf(config, "%s", word(line, at));
    const char *fetch = strsep(&rest, "(");
    const char *argument = rest != NULL ? hap_between(config, rest, "", ")") : "";
    if (argument == NULL || line->variable || at >= end) {
        return false;
    }
    struct section *userlist = hap_section(config, "userlist", argument);
    struct list groups = {line->words.items + at + 1, end - at - 1};
    if (userlist == NULL || !same(fetch, groups.count > 0 ? "http_auth_group" : "http_auth")) {
        return hap_read_counter(config, line, at, end, test);
    }
    *test = (struct test){
        .subject = POLICY,
        .name = "auth",
        .value = word(line, at),
        .negated = true,
        .policy = json_pack("{s{so sb}}", "basic", "users", read_users(config, userlist, &groups),
                            "keepAuthorization", true),
    };
    return test->policy != NULL && hap_keep(config, test->policy) != NULL;
}

static bool add_auth(struct config *config, json_t *policies, const struct rule *rule, json_t *auth)
{
    if (rule->action != DENY || !same(word(rule->line, 1), "auth")) {
        return false;
    }
    if (same(word(rule->line, 2), "realm") &&
        hap_matches(config, "[^\"\\\\[:cntrl:]]{0,256}", word(rule->line, 3)) <= 0) {
        REPORT(config, rule->line, IMPORT_HEADERS,
               "the realm is left out: it has more than 256 bytes, a quote or a backslash");
    } else if (same(word(rule->line, 2), "realm")) {
        put(hap_object(auth, "basic"), "realm", json_string(word(rule->line, 3)));
    }
    json_t *earlier = json_object_get(policies, "auth");
    if (earlier == NULL) {
        put(policies, "auth", json_incref(auth));
        return true;
    }
    /* A second rule changes nothing if it admits the same users and the first exempts no client. */
    return json_equal(earlier, auth) ||
           (json_object_get(earlier, "exempt") == NULL &&
            json_equal(value_at(earlier, "basic.users"), value_at(auth, "basic.users")));
}

static bool add_limit(struct config *config, json_t *policies, const struct rule *rule,
                      json_t *limit)
{
    json_int_t status = integer_at(rule->value, "respond.status");
    if (rule->action != DENY && (rule->action != ANSWER || status < 400)) {
        return false;
    }
    if (value_at(rule->value, "respond.body") != NULL || json_object_size(rule->value) > 1) {
        json_t *page = hap_page_of(config, rule);
        json_t *pages = json_object_get(policies, "errorPages");
        if (page == NULL) {
            REPORT(config, rule->line, IMPORT_STATUS,
                   "clients above the limit get Skein's page; see errorPages");
        } else {
            put(policies, "errorPages", pages != NULL ? json_copy(pages) : json_array());
            (void)json_array_append(json_object_get(policies, "errorPages"), page);
        }
    }
    if (json_object_get(limit, "requests") != NULL) {
        REPORT(config, rule->line, IMPORT_APPROXIMATION,
               "the limit becomes a token bucket, which does not count the requests "
               "that an earlier rule has ended");
    }
    json_t *earlier = json_object_get(policies, "rateLimits");
    for (size_t i = 0; i < json_array_size(earlier); i++) {
        json_t *other = json_array_get(earlier, i);
        if (draft_same_fields(&config->draft, other, limit,
                              "requests window connections key header group")) {
            return json_object_get(other, "exempt") == NULL || json_equal(other, limit);
        }
    }
    put(policies, "rateLimits", earlier != NULL ? json_copy(earlier) : json_array());
    (void)json_array_append(json_object_get(policies, "rateLimits"), limit);
    return true;
}

bool hap_apply_policy(struct config *config, json_t **policies, const struct rule *rule,
                      const struct test *test, json_t *exempt)
{
    json_t *policy = hap_keep(config, json_deep_copy(test->policy));
    json_t *all = hap_keep(config, *policies != NULL ? json_copy(*policies) : json_object());
    if (json_array_size(exempt) > 0) {
        (void)json_array_extend(hap_array(policy, "exempt"), exempt);
    }
    (void)hap_spend(config, 64 * json_array_size(json_object_get(policy, "exempt")));
    if (test->negated || !(same(test->name, "auth") ? add_auth(config, all, rule, policy)
                                                    : add_limit(config, all, rule, policy))) {
        return false;
    }
    *policies = all;
    return true;
}

/*
 * Checks authentication, rate limits and hashes against the rules that run before them.
 *
 * In HAProxy they read the changed request, and in Skein the received one. A header that a rule has
 * set to the client's address becomes that address. Every other change is an error.
 */

static bool sets_address(const struct rule *edit)
{
    return edit != NULL && same(text_at(edit->value, "action"), "Set") &&
           same(edit->text, "%{client.address}");
}

bool hap_sees(const struct test *test, const struct line *line)
{
    for (size_t i = 0; test->unseen != NULL && i < test->unseen->count; i++) {
        if (test->unseen->items[i] == line) {
            return false;
        }
    }
    return true;
}

struct test hap_resolve_policy(const struct view *view, struct test test)
{
    struct config *config = view->config;
    bool is_auth = same(test.name, "auth");
    const char *header = is_auth ? "Authorization" : text_at(test.policy, "header");
    const struct rule *edit = *header != '\0' ? hap_last_edit(view, header) : NULL;
    if (edit == NULL) {
        return test;
    }
    if (is_auth || !sets_address(edit)) {
        return (struct test){.name =
                                 hap_printf(config, "the %s header after line %zu has changed it",
                                            header, edit->line->number)};
    }
    test.policy = hap_keep(config, json_copy(test.policy));
    (void)json_object_del(test.policy, "key");
    (void)json_object_del(test.policy, "header");
    return test;
}

/* The last rule that changes what the hash reads, or NULL. */
static const struct rule *last_change(const struct view *view, const json_t *hash)
{
    const char *on = text_at(hash, "on");
    if (among(on, "Header Cookie")) {
        return hap_last_edit(view, same(on, "Cookie") ? "cookie" : text_at(hash, "name"));
    }
    bool reads_query = same(on, "Query") || has_member(hash, "text");
    for (size_t i = view->count; among(on, "Path Query") && i-- > 0;) {
        const struct rule *effect = view->effects[i];
        if (effect->action == REWRITE && ((same(on, "Path") && effect->pattern != NULL) ||
                                          (reads_query && effect->value != NULL))) {
            return effect;
        }
    }
    return NULL;
}

void hap_put_hash_key(json_t *spec, const struct section *backend)
{
    const json_t *hash = json_object_get(hap_route_fields(backend), "hash");
    put(spec, "hashKey", json_incref(json_object_get(hash, "text")));
    if (has_member(hash, "pattern")) { /* the condition always holds, and only supplies the group */
        put(spec, "hashKey",
            json_sprintf("%%{match.%zu.1}", json_array_size(value_at(spec, "match.values"))));
        (void)match_add_value(hap_object(spec, "match"), "values", text_at(hash, "text"), "Regex",
                              text_at(hash, "pattern"), false);
    }
}

bool hap_check_hash(const struct view *view, const struct section *backend)
{
    const json_t *fields = hap_route_fields(backend);
    const struct rule *cookies = hap_last_edit(view, "cookie");
    if (cookies != NULL && has_member(fields, "sticky")) {
        REPORT(view->config, cookies->line, IMPORT_APPROXIMATION,
               "Skein reads its persistence cookie before this edit");
    }
    const json_t *hash = json_object_get(fields, "hash");
    const struct rule *change = last_change(view, hash);
    if (has_member(hash, "isAddress") ? sets_address(change) : change == NULL) {
        return true;
    }
    LOST(view->config, change != NULL ? change->line : backend->head,
         "%s chooses its server by a value that %s, but Skein hashes the request as it was "
         "received; this traffic is refused",
         word(backend->head, 1),
         change != NULL ? "this rule changes" : "a rule sets for only some requests");
    return false;
}
