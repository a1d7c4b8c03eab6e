/*
 * The rules of protection_table.c that depend on the meaning of a particular field.
 */
#include "node/control/impact/protection_rules.h"

#include "node/base/socket_path.h"
#include "node/base/work_count.h"
#include "node/control/compile/compile_tls.h"
#include "proto/header_names.h"
#include "proto/header_secrets.h"
#include "proto/validate/acme.h"
#include "proto/validate/acme_dns.h"
#include "proto/validate/port_route.h"
#include "proto/validate/rate_limit.h"
#include "proto/validate/route_auth.h"
#include "proto/validate/route_tls.h"
#include "proto/validate/route_waf.h"
#include "proto/validate/validate.h"
#include "proto/validate/waf_exclusion.h"

#include <string.h>
#include <strings.h>

#define LIST(message, field) ((struct text_list){(message)->field, (message)->n_##field})

static struct text_list list_before(const struct field_change *change)
{
    return (struct text_list){change->before.items, change->before.count};
}

static struct text_list list_after(const struct field_change *change)
{
    return (struct text_list){change->after.items, change->after.count};
}

static bool same_text(const char *a, const char *b)
{
    return a == b || (a != NULL && b != NULL && strcmp(a, b) == 0);
}

/* Whether an allow list, of which none means all, accepts more afterwards. */
static bool accepts_more(struct text_list before, struct text_list after)
{
    return before.count > 0 && (after.count == 0 || !text_list_is_within(after, before));
}

static const Skein__SettingsTls *tls_settings(const struct field_change *change)
{
    return change->query->settings != NULL ? change->query->settings->tls : NULL;
}

/* ---- headers ---- */

/* Whether the edit applies to every request that matches `when`, which is NULL for all requests. */
static bool edit_covers(const Skein__HeaderAction *edit, const Skein__RequestMatch *when)
{
    return edit->when == NULL || !messages_differ(edit->when, when);
}

static bool is_replacement(const Skein__HeaderAction *edit)
{
    return edit->action == SKEIN__HEADER_ACTION__ACTION__Set ||
           edit->action == SKEIN__HEADER_ACTION__ACTION__Delete;
}

static bool has_conditional_edit(Skein__HeaderAction *const *edits, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++) {
        if (edits[i]->when != NULL && header_edit_applies_to(edits[i], name)) {
            return true;
        }
    }
    return false;
}

/* Whether an edit deletes or overwrites the header in those requests. */
static bool replaces_header(Skein__HeaderAction *const *edits, size_t count,
                            const Skein__HeaderAction *former)
{
    for (size_t i = 0; i < count; i++) {
        if (header_edit_applies_to(edits[i], header_edit_name(former)) &&
            is_replacement(edits[i]) &&
            (former->name_pattern == NULL || edits[i]->name_pattern != NULL) &&
            edit_covers(edits[i], former->when)) {
            return true;
        }
    }
    return false;
}

/* The edits of Settings, which may take over those of a route. */
static const Skein__HeaderActions *shared_edits(const struct field_change *change)
{
    static const Skein__HeaderActions none = SKEIN__HEADER_ACTIONS__INIT;
    const Skein__SettingsSpec *settings = change->query->settings;
    return settings != NULL && settings->headers != NULL ? settings->headers : &none;
}

static bool is_missing_secret(const Skein__HeaderAction *edit)
{
    return same_text(edit->secret_value, HEADER_SECRET_HIDDEN);
}

static bool loses_secret(const Skein__HeaderAction *edit, struct field_values after)
{
    Skein__HeaderAction *const *edits = after.items;
    for (size_t i = 0; edit->secret_value != NULL && i < after.count; i++) {
        if (header_edits_overlap(edits[i], edit) && is_missing_secret(edits[i])) {
            return !is_missing_secret(edit);
        }
    }
    return false;
}

const char *rule_request_edits(const struct field_change *change)
{
    Skein__HeaderAction *const *edits = change->before.items;
    const Skein__HeaderActions *shared = shared_edits(change);
    for (size_t i = 0; i < change->before.count; i++) {
        const Skein__HeaderAction *edit = edits[i];
        const char *name = header_edit_name(edit);
        if (loses_secret(edit, change->after)) {
            return "would lose the secret value of a header";
        }
        if (!is_replacement(edit) ||
            replaces_header(change->after.items, change->after.count, edit) ||
            replaces_header(shared->request, shared->n_request, edit)) {
            continue;
        }
        if (has_conditional_edit(change->after.items, change->after.count, name)) {
            return "would replace a header that clients send only under a new condition";
        }
        if (edit->action == SKEIN__HEADER_ACTION__ACTION__Delete) {
            return "would no longer delete a header that clients send";
        }
    }
    return NULL;
}

static bool sends_header(Skein__HeaderAction *const *edits, size_t count, const char *name,
                         const Skein__RequestMatch *when)
{
    for (size_t i = 0; i < count; i++) {
        if (header_edit_applies_to(edits[i], name) && edit_covers(edits[i], when) &&
            edits[i]->action != SKEIN__HEADER_ACTION__ACTION__Delete && edits[i]->match == NULL) {
            return true;
        }
    }
    return false;
}

/* Whether the last edit of the header deletes it, at least from some responses. */
static bool deletes_header(struct field_values list, const char *name)
{
    Skein__HeaderAction *const *edits = list.items;
    for (size_t i = list.count; i > 0; i--) {
        if (header_edit_applies_to(edits[i - 1], name)) {
            return edits[i - 1]->action == SKEIN__HEADER_ACTION__ACTION__Delete;
        }
    }
    return false;
}

const char *rule_response_edits(const struct field_change *change)
{
    static const char *const names[] = {
        "Content-Security-Policy",
        "Cross-Origin-Embedder-Policy",
        "Cross-Origin-Opener-Policy",
        "Cross-Origin-Resource-Policy",
        "Permissions-Policy",
        "Referrer-Policy",
        "Strict-Transport-Security",
        "X-Content-Type-Options",
        "X-Frame-Options",
    };
    const Skein__HeaderActions *shared = shared_edits(change);
    Skein__HeaderAction *const *edits = change->before.items;
    for (size_t i = 0; i < change->before.count; i++) {
        const Skein__RequestMatch *when = edits[i]->when;
        for (size_t j = 0; j < ARRAY_LEN(names); j++) {
            if (!sends_header(&edits[i], 1, names[j], when)) {
                continue;
            }
            if (deletes_header(change->after, names[j]) &&
                !deletes_header(change->before, names[j]) &&
                sends_header(change->after.items, change->after.count, names[j], when)) {
                return "would delete a security header that an earlier edit sets";
            }
            if (!sends_header(change->after.items, change->after.count, names[j], when) &&
                !sends_header(shared->response, shared->n_response, names[j], when)) {
                return has_conditional_edit(change->after.items, change->after.count, names[j])
                           ? "would set a security header only under a new condition"
                           : "would no longer set a security header";
            }
        }
    }
    return NULL;
}

static int same_site_rank(const Skein__CookieAttributes *rule)
{
    return (rule->same_site != SKEIN__STICKY__SAME_SITE__None) +
           (rule->same_site == SKEIN__STICKY__SAME_SITE__Strict);
}

static bool has_weaker_attributes(const Skein__CookieAttributes *a,
                                  const Skein__CookieAttributes *b)
{
    return a->secure < b->secure || a->http_only < b->http_only ||
           same_site_rank(a) < same_site_rank(b);
}

/* Adds what the rules do to the cookies of a name or pattern. A rule for only some of them counts
 * only where it weakens. */
static void add_cookie_rules(Skein__CookieAttributes *sum, Skein__CookieAttributes *const *rules,
                             size_t count)
{
    const char *name = sum->name != NULL ? sum->name : "*";
    for (size_t i = 0; i < count; i++) {
        const Skein__CookieAttributes *rule = rules[i];
        bool covers = cookie_pattern_matches(rule->name, name, strlen(name));
        if (!cookie_patterns_overlap(rule->name, name)) {
            continue;
        }
        if (rule->has_secure && (covers || !rule->secure)) {
            sum->secure = rule->secure;
        }
        if (rule->has_http_only && (covers || !rule->http_only)) {
            sum->http_only = rule->http_only;
        }
        if (rule->has_same_site && (covers || same_site_rank(rule) < same_site_rank(sum))) {
            sum->same_site = rule->same_site;
        }
    }
}

const char *rule_cookie_attributes(const struct field_change *change)
{
    Skein__CookieAttributes *const *rules = change->before.items;
    const Skein__HeaderActions *shared = shared_edits(change);
    for (size_t i = 0; i < change->before.count; i++) {
        Skein__CookieAttributes before = {.name = rules[i]->name,
                                          .same_site = SKEIN__STICKY__SAME_SITE__None};
        Skein__CookieAttributes after = before;
        add_cookie_rules(&before, rules, change->before.count);
        add_cookie_rules(&after, change->after.items, change->after.count);
        bool is_weaker = has_weaker_attributes(&after, &before);
        add_cookie_rules(&after, shared->cookies, shared->n_cookies);
        if (is_weaker && has_weaker_attributes(&after, &before)) {
            return "would weaken Secure, HttpOnly or SameSite of a cookie";
        }
    }
    return NULL;
}

/* ---- authentication ---- */

static bool guards_header(const Skein__RouteSpec *spec, const char *name)
{
    for (size_t i = 0; route_identity_header(spec->auth, i) != NULL; i++) {
        if (strcasecmp(route_identity_header(spec->auth, i), name) == 0) {
            return true;
        }
    }
    return spec->headers != NULL &&
           replaces_header(spec->headers->request, spec->headers->n_request,
                           &(Skein__HeaderAction){.name = unconst(name)});
}

const char *rule_auth(const struct field_change *change)
{
    const Skein__RouteAuth *before = field_pointer(&change->before);
    const char *words = rule_kept(change);
    if (words != NULL || change->query->access_only) {
        return words;
    }
    for (size_t i = 0; route_identity_header(before, i) != NULL; i++) {
        if (!guards_header(change->after.message, route_identity_header(before, i))) {
            return "would drop an identity header, which clients could then forge";
        }
    }
    return NULL;
}

/* Services such as oauth2-proxy take the required groups from the query. */
const char *rule_auth_query(const struct field_change *change)
{
    const char *before = field_pointer(&change->before);
    const char *after = field_pointer(&change->after);
    bool had_query = before != NULL && strchr(before, '?') != NULL;
    return had_query && (after == NULL || strchr(after, '?') == NULL) ? "would lose its query"
                                                                      : NULL;
}

struct accepted_issuer {
    const char *name; /* NULL: any */
    struct text_list audiences;
};

static struct accepted_issuer issuer_at(const Skein__JwtAuth *jwt, size_t index)
{
    const Skein__JwtIssuer issuer = route_jwt_issuer(jwt, index);
    return (struct accepted_issuer){issuer.issuer, LIST(&issuer, audiences)};
}

/* The row's `number` is 1 for the audiences, and 0 for the issuers themselves. */
const char *rule_issuers(const struct field_change *change)
{
    const Skein__JwtAuth *before = change->before.message;
    const Skein__JwtAuth *after = change->after.message;
    for (size_t i = 0; i < MAX(after->n_issuers, (size_t)1); i++) {
        struct accepted_issuer next = issuer_at(after, i);
        bool is_known = false;
        for (size_t j = 0; j < MAX(before->n_issuers, (size_t)1); j++) {
            struct accepted_issuer old = issuer_at(before, j);
            if (old.name != NULL && !same_text(old.name, next.name)) {
                continue;
            }
            is_known = true;
            if (change->row->number == 1 && accepts_more(old.audiences, next.audiences)) {
                return next.audiences.count == 0 && after->n_audiences == 0 ? REMOVED_TEXT
                                                                            : "would accept more";
            }
        }
        if (change->row->number == 0 && !is_known) {
            return next.name == NULL ? REMOVED_TEXT : "would accept another issuer";
        }
    }
    return NULL;
}

const char *rule_oidc_issuer(const struct field_change *change)
{
    return same_text(field_pointer(&change->before), field_pointer(&change->after))
               ? NULL
               : "would accept another issuer";
}

const char *rule_required_claims(const struct field_change *change)
{
    Skein__ClaimRequirement *const *before = change->before.items;
    Skein__ClaimRequirement *const *after = change->after.items;
    for (size_t i = 0; i < change->before.count; i++) {
        bool holds = false;
        for (size_t j = 0; !holds && j < change->after.count; j++) {
            holds = same_text(before[i]->claim, after[j]->claim) &&
                    text_list_is_within(LIST(after[j], values), LIST(before[i], values));
        }
        if (!holds) {
            return change->after.count == 0 ? REMOVED_TEXT : WEAKER_TEXT;
        }
    }
    return NULL;
}

const char *rule_denial(const struct field_change *change)
{
    return route_action_of(change->before.message) == ROUTE_REFUSES &&
                   route_serves_content(change->after.message)
               ? "would no longer refuse the requests"
               : NULL;
}

/* ---- TLS ---- */

/* Compares two PEM blocks from their BEGIN lines to their END lines, without white space. */
static bool same_block(const char *a, const char *b)
{
    for (;; a++, b++) {
        work_count(8);
        a += strspn(a, " \t\r\n");
        b += strspn(b, " \t\r\n");
        if (*a != *b || *a == '\0' || strncmp(a, "-----END", strlen("-----END")) == 0) {
            return *a == *b;
        }
    }
}

const char *rule_ca_bundle(const struct field_change *change)
{
    static const char begin[] = "-----BEGIN";
    const char *before = field_pointer(&change->before);
    const char *after = field_pointer(&change->after);
    if (before == NULL || after == NULL || strcmp(before, after) == 0) {
        return before != NULL && after == NULL ? REMOVED_TEXT : NULL;
    }
    for (const char *at = strstr(after, begin); at != NULL; at = strstr(at + 1, begin)) {
        work_count(strlen(before) / 8);
        const char *known = strstr(before, begin);
        while (known != NULL && !same_block(known, at)) {
            known = strstr(known + 1, begin);
        }
        if (known == NULL) {
            return "would trust another CA";
        }
    }
    return NULL;
}

static bool verifies_clients(const Skein__ClientAuth *auth)
{
    return auth != NULL && auth->policy != SKEIN__CLIENT_AUTH__POLICY__Off;
}

const char *rule_client_auth(const struct field_change *change)
{
    const Skein__ClientAuth *before = field_pointer(&change->before);
    protection_check_lockout(change);
    if (!verifies_clients(before) ||
        (change->query->access_only && before->policy != SKEIN__CLIENT_AUTH__POLICY__Required)) {
        return NULL;
    }
    if (!verifies_clients(field_pointer(&change->after))) {
        return change->after.count == 0 ? REMOVED_TEXT : "would be turned off";
    }
    protection_compare_crls(change);
    const char *pattern =
        ((const Skein__ClientAuth *)field_pointer(&change->after))->subject_pattern;
    if (before->subject_pattern != NULL && pattern != NULL &&
        strcmp(before->subject_pattern, pattern) != 0) {
        (void)rule_nested(change);
        return "would have another subjectPattern, which may accept more clients";
    }
    return rule_nested(change);
}

/* A shallow copy with the values that the route inherits from Settings. */
static Skein__RouteTls effective_tls(const Skein__RouteTls *tls, const Skein__SettingsTls *settings)
{
    Skein__RouteTls copy = *tls;
    if (settings == NULL || !route_tls_terminates(tls)) {
        return copy;
    }
    copy.client_auth = unconst(compile_client_auth(tls, settings));
    if (!tls->has_profile) {
        copy.profile = settings->profile;
        copy.min_version = settings->min_version;
        copy.ciphers = settings->ciphers;
        copy.n_ciphers = settings->n_ciphers;
        copy.ciphersuites = settings->ciphersuites;
        copy.n_ciphersuites = settings->n_ciphersuites;
        copy.groups = settings->groups;
        copy.n_groups = settings->n_groups;
    }
    return copy;
}

const char *rule_route_tls(const struct field_change *change)
{
    const Skein__RouteTls *before = field_pointer(&change->before);
    const Skein__RouteTls *after = field_pointer(&change->after);
    if (before == NULL || before->termination == SKEIN__ROUTE_TLS__TERMINATION__None) {
        return NULL;
    }
    Skein__RouteTls old = effective_tls(before, tls_settings(change));
    Skein__RouteTls next = old;
    if (after != NULL && after->termination != SKEIN__ROUTE_TLS__TERMINATION__None) {
        next = effective_tls(after, tls_settings(change));
    } else if (change->row->type == &skein__tcp_route_spec__descriptor) {
        next.client_auth = NULL; /* its loss is another kind of warning */
        protection_descend(change, &old, &next);
        return REMOVED_TEXT;
    } else {
        next.client_auth = NULL; /* impact.c reports that HTTPS stops */
    }
    if (next.termination != SKEIN__ROUTE_TLS__TERMINATION__Reencrypt) {
        next.destination_ca = old.destination_ca; /* rule_termination reports it */
    } else if (old.termination != SKEIN__ROUTE_TLS__TERMINATION__Reencrypt) {
        next.has_verify = false; /* any encryption is more than before */
    }
    protection_descend(change, &old, &next);
    return NULL;
}

static bool encrypts_to_endpoints(const Skein__RouteTls *tls)
{
    return tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt ||
           tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Passthrough;
}

const char *rule_termination(const struct field_change *change)
{
    return encrypts_to_endpoints(change->before.message) &&
                   !encrypts_to_endpoints(change->after.message) && !change->query->backends_use_tls
               ? "would send plaintext to the endpoints"
               : NULL;
}

const char *rule_backend_tls(const struct field_change *change)
{
    const Skein__BackendTls *before = field_pointer(&change->before);
    return before != NULL && (!before->has_enabled || before->enabled) ? rule_kept(change) : NULL;
}

struct profile_terms {
    Skein__TlsProfile profile;
    const char *min_version;
    struct text_list ciphers;
    struct text_list ciphersuites;
    struct text_list groups;
};

#define TERMS(tls)                                                                                 \
    ((struct profile_terms){(tls)->profile, (tls)->min_version, LIST(tls, ciphers),                \
                            LIST(tls, ciphersuites), LIST(tls, groups)})

static struct profile_terms terms_of(const ProtobufCMessage *message)
{
    struct profile_terms terms = message->descriptor == &skein__route_tls__descriptor
                                     ? TERMS((const Skein__RouteTls *)message)
                                     : TERMS((const Skein__SettingsTls *)message);
    if (terms.min_version == NULL) {
        terms.min_version = terms.profile == SKEIN__TLS_PROFILE__Modern ? "1.3"
                            : terms.profile == SKEIN__TLS_PROFILE__Old  ? "1.0"
                                                                        : "1.2";
    }
    return terms;
}

const char *rule_tls_profile(const struct field_change *change)
{
    struct profile_terms before = terms_of(change->before.message);
    struct profile_terms after = terms_of(change->after.message);
    int order = strcmp(after.min_version, before.min_version);
    if (order != 0) {
        return order < 0 ? "would accept older TLS versions" : NULL;
    }
    return accepts_more(before.ciphers, after.ciphers) ||
                   accepts_more(before.ciphersuites, after.ciphersuites) ||
                   accepts_more(before.groups, after.groups)
               ? "would accept more ciphers or groups"
               : NULL;
}

const char *rule_strict_sni(const struct field_change *change)
{
    const Skein__ListenerSpec *before = change->before.message;
    const Skein__ListenerSpec *after = change->after.message;
    bool by_default = tls_settings(change) != NULL && tls_settings(change)->strict_sni;
    return (before->has_strict_sni ? before->strict_sni : by_default) &&
                   !(after->has_strict_sni ? after->strict_sni : by_default)
               ? "would be turned off"
               : NULL;
}

const char *rule_acme_renewal(const struct field_change *change)
{
    const Skein__RouteTls *after = change->after.message;
    if (rule_stays_on(change) == NULL || after->certificate != NULL || after->acme) {
        return NULL;
    }
    return after->cluster_ca ? "would be turned off, so clients would have to trust the cluster CA"
                             : "would be turned off, so the certificate would expire";
}

const char *rule_cluster_ca_names(const struct field_change *change)
{
    if (rule_allow_list(change) == NULL) {
        return NULL;
    }
    return ((const Skein__ClusterCa *)change->after.message)->n_intermediates != 0
               ? "would have new names, which may need a new intermediate (skeinctl ca --request)"
               : "would have new names, for which clients must replace their root (skeinctl ca)";
}

const char *rule_cluster_ca_root(const struct field_change *change)
{
    const Skein__ClusterCa *before = change->before.message;
    uint32_t root = MAX(((const Skein__ClusterCa *)change->after.message)->root, 1U);
    return root != MAX(before->root, 1U) && root != before->next_root
               ? "would replace every certificate by one that clients do not trust yet; set "
                 "nextRoot first"
               : NULL;
}

static bool is_staging(const char *directory)
{
    const struct acme_ca *ca = directory != NULL ? acme_ca_find(directory) : NULL;
    return ca != NULL && ca->is_staging;
}

const char *rule_acme_directory(const struct field_change *change)
{
    const char *before = field_pointer(&change->before);
    return before != NULL && !is_staging(before) && is_staging(field_pointer(&change->after))
               ? "would replace every certificate by one that clients do not trust"
               : NULL;
}

const char *rule_hsts_age(const struct field_change *change)
{
    return duration_ms(field_pointer(&change->after), 0) <
                   duration_ms(field_pointer(&change->before), 0)
               ? "would be shorter"
               : NULL;
}

/* ---- domains and origins ---- */

/* "a.test" covers itself and its subdomains, and "*.a.test" only the subdomains. */
static bool domains_cover(struct text_list domains, const char *name)
{
    for (size_t i = 0; i < domains.count; i++) {
        const char *domain = domains.items[i];
        const char *suffix = domain[0] == '*' ? domain + 2 : domain;
        size_t extra = strlen(name) > strlen(suffix) ? strlen(name) - strlen(suffix) : 0;
        if (strcasecmp(domain, name) == 0 ||
            (extra > 0 && name[extra - 1] == '.' && strcasecmp(name + extra, suffix) == 0)) {
            return true;
        }
    }
    return false;
}

static bool domains_are_within(struct text_list part, struct text_list whole)
{
    for (size_t i = 0; i < part.count; i++) {
        if (!domains_cover(whole, part.items[i])) {
            return false;
        }
    }
    return true;
}

const char *rule_allowed_domains(const struct field_change *change)
{
    if (change->before.count == 0 || change->after.count == 0) {
        return change->before.count > 0 ? REMOVED_TEXT : NULL;
    }
    return domains_are_within(list_after(change), list_before(change)) ? NULL : "would accept more";
}

const char *rule_denied_domains(const struct field_change *change)
{
    if (domains_are_within(list_before(change), list_after(change))) {
        return NULL;
    }
    return change->after.count == 0 ? REMOVED_TEXT : "would no longer cover some domains";
}

static bool requires_as_much(const Skein__RequiredHsts *rule, const Skein__RequiredHsts *old)
{
    return duration_ms(rule->min_max_age, 0) >= duration_ms(old->min_max_age, 0) &&
           (rule->include_subdomains || !old->include_subdomains) &&
           (rule->preload || !old->preload);
}

static const Skein__RequiredHsts *find_hsts_rule(const struct field_values *values,
                                                 const char *domain)
{
    Skein__RequiredHsts *const *rules = values->items;
    for (size_t i = 0; i < values->count; i++) {
        if (domains_cover(LIST(rules[i], domains), domain)) {
            return rules[i];
        }
    }
    return NULL;
}

const char *rule_required_hsts(const struct field_change *change)
{
    Skein__RequiredHsts *const *rules = change->before.items;
    for (size_t i = 0; i < change->before.count; i++) {
        for (size_t j = 0; j < rules[i]->n_domains; j++) {
            const Skein__RequiredHsts *old = find_hsts_rule(&change->before, rules[i]->domains[j]);
            const Skein__RequiredHsts *next = find_hsts_rule(&change->after, rules[i]->domains[j]);
            if (next == NULL || !requires_as_much(next, old)) {
                return change->after.count == 0 ? REMOVED_TEXT : WEAKER_TEXT;
            }
        }
    }
    return NULL;
}

/* `pattern` has at most one run of stars. */
static bool origin_covers(const char *pattern, const char *origin)
{
    size_t head = strcspn(pattern, "*");
    const char *tail = pattern + head + strspn(pattern + head, "*");
    size_t len = strlen(origin);
    if (pattern[head] == '\0') {
        return strcasecmp(pattern, origin) == 0;
    }
    bool is_deeper = strstr(origin, "**") != NULL && head > 0 && pattern[head + 1] != '*';
    return !is_deeper && len >= head + strlen(tail) && strncasecmp(pattern, origin, head) == 0 &&
           strcasecmp(origin + len - strlen(tail), tail) == 0;
}

const char *rule_cors_origins(const struct field_change *change)
{
    struct text_list before = list_before(change);
    struct text_list after = list_after(change);
    for (size_t i = 0; i < after.count; i++) {
        bool is_covered = false;
        for (size_t j = 0; !is_covered && j < before.count; j++) {
            is_covered = strcmp(before.items[j], after.items[i]) == 0 ||
                         origin_covers(before.items[j], after.items[i]);
        }
        if (!is_covered) {
            return "would accept more";
        }
    }
    return NULL;
}

/* ---- rate limits ---- */

struct rate_limit_list {
    const Skein__RateLimit *first; /* may be NULL */
    Skein__RateLimit *const *more;
    size_t count; /* of both */
};

#define RATE_LIMITS(spec)                                                                          \
    ((struct rate_limit_list){(spec)->rate_limit, (spec)->rate_limits,                             \
                              (spec)->n_rate_limits + ((spec)->rate_limit != NULL)})

static struct rate_limit_list rate_limits_of(const ProtobufCMessage *message)
{
    if (message->descriptor == &skein__route_spec__descriptor) {
        return RATE_LIMITS((const Skein__RouteSpec *)message);
    }
    const Skein__TcpRouteSpec *spec = PORT_SPEC(message);
    return RATE_LIMITS(spec);
}

static const Skein__RateLimit *rate_limit_at(struct rate_limit_list list, size_t index)
{
    return list.first != NULL && index == list.count - 1 ? list.first : list.more[index];
}

static double request_rate(const Skein__RateLimit *limit)
{
    return (double)limit->requests / (double)MAX(duration_ms(limit->window, 1000), UINT64_C(1));
}

static bool limits_requests(const Skein__RateLimit *limit, const Skein__RateLimit *old)
{
    bool loses_scope = old->has_scope && old->scope == SKEIN__RATE_LIMIT__SCOPE__Cluster &&
                       !(limit->has_scope && limit->scope == old->scope);
    return limit->requests > 0 && !loses_scope && (limit->count_rejected || !old->count_rejected) &&
           request_rate(limit) < request_rate(old) * (LIMIT_FACTOR - 1e-6) &&
           (limit->burst - MIN(limit->reserve, limit->burst)) / LIMIT_FACTOR <
               MAX(old->burst - MIN(old->reserve, old->burst), old->requests);
}

/* Limits may move between rateLimit and rateLimits. */
const char *rule_rate_limits(const struct field_change *change)
{
    struct rate_limit_list after = rate_limits_of(change->after.message);
    bool has_fewer = after.count < rate_limits_of(change->before.message).count;
    for (size_t i = 0; i < change->before.count; i++) {
        const Skein__RateLimit *old = ((Skein__RateLimit *const *)change->before.items)[i];
        bool has_requests = old->requests == 0;
        bool has_connections = old->connections == 0;
        for (size_t j = 0; j < after.count; j++) {
            const Skein__RateLimit *limit = rate_limit_at(after, j);
            if ((has_fewer && limit->key != old->key) ||
                networks_grow(change, LIST(old, exempt), LIST(limit, exempt))) {
                continue;
            }
            has_requests |= limits_requests(limit, old);
            has_connections |=
                limit->connections > 0 &&
                rate_limit_connections(limit) / LIMIT_FACTOR < rate_limit_connections(old);
        }
        if (!has_requests || !has_connections) {
            return change->after.count == 0 ? REMOVED_TEXT : WEAKER_TEXT;
        }
    }
    return NULL;
}

/* ---- who can connect, and who is believed ---- */

const char *rule_trusted_proxies(const struct field_change *change)
{
    struct text_list after = list_after(change);
    if (change->before.count == 0) { /* the first list is the purpose of its write */
        return networks_cover_family(change->query->ids[1], after) ? "would cover every address"
                                                                   : NULL;
    }
    return after.count == 0 ? REMOVED_TEXT : rule_exempt_nets(change);
}

const char *rule_listen_addresses(const struct field_change *change)
{
    struct text_list before = list_before(change);
    struct text_list after = list_after(change);
    if (before.count == 0 || text_list_has(before, "0.0.0.0") || text_list_has(before, "::")) {
        return NULL;
    }
    /* An edit that named no new address has no typo, so undoing it would only reopen the port. */
    if (change->query->ignores_addresses && !text_list_is_within(before, after)) {
        return NULL;
    }
    if (after.count == 0) {
        return change->row->loss == LOSS_TRAFFIC ? NULL : REMOVED_TEXT;
    }
    if (change->query->trades_addresses) {
        return NULL;
    }
    if (change->row->loss == LOSS_TRAFFIC) {
        return text_list_is_within(before, after) ? NULL : "would lose an address";
    }
    return text_list_is_within(after, before) ? NULL : "would gain an address";
}

const char *rule_port_range(const struct field_change *change)
{
    struct port_span before = port_route_ports(PORT_SPEC(change->before.message));
    struct port_span after = port_route_ports(PORT_SPEC(change->after.message));
    return port_span_is_range(before) && !port_span_covers(after, before)
               ? "and spec.port would leave out ports of the range"
               : NULL;
}

const char *rule_client_ports(const struct field_change *change)
{
    struct port_span before = backend_client_ports(change->before.message);
    struct port_span after = backend_client_ports(change->after.message);
    return after.first != 0 && !port_span_covers(before, after) ? "would permit more ports" : NULL;
}

static bool uses_node_listeners(struct text_list names)
{
    return names.count == 0 || text_list_has(names, "http") || text_list_has(names, "https");
}

const char *rule_client_address(const struct field_change *change)
{
    const Skein__SettingsSpec *settings = change->query->settings;
    if (settings == NULL) {
        return rule_nested(change);
    }
    Skein__ClientAddress inherited = SKEIN__CLIENT_ADDRESS__INIT;
    inherited.trusted_proxies = settings->trusted_proxies;
    inherited.n_trusted_proxies = settings->n_trusted_proxies;
    protection_descend(change,
                       change->before.count != 0 ? field_pointer(&change->before) : &inherited,
                       change->after.count != 0 ? field_pointer(&change->after) : &inherited);
    return NULL;
}

const char *rule_listeners(const struct field_change *change)
{
    return !uses_node_listeners(list_before(change)) && uses_node_listeners(list_after(change))
               ? "would put the route on the nodes' own HTTP or HTTPS port"
               : NULL;
}

const char *rule_email_domains(const struct field_change *change)
{
    if (change->before.count == 0 || text_list_has(list_before(change), "*")) {
        return NULL;
    }
    if (change->after.count == 0) {
        return REMOVED_TEXT;
    }
    return text_list_is_within(list_after(change), list_before(change)) ? NULL : WEAKER_TEXT;
}

/* Naming a namespace is the purpose of its write, like adding a user. */
const char *rule_grants(const struct field_change *change)
{
    return text_list_has(list_after(change), "*") && !text_list_has(list_before(change), "*")
               ? "would allow every namespace"
               : NULL;
}

const char *rule_further_grants(const struct field_change *change)
{
    return text_list_is_within(list_after(change), list_before(change)) ? NULL : "would grant more";
}

const char *rule_socket_grants(const struct field_change *change)
{
    struct text_list before = list_before(change);
    struct text_list after = list_after(change);
    for (size_t i = 0; i < after.count; i++) {
        bool was_granted = false;
        for (size_t j = 0; j < before.count; j++) {
            was_granted |=
                socket_path_is_within(after.items[i], before.items[j], strlen(before.items[j]));
        }
        if (!was_granted) {
            return "would allow more sockets";
        }
    }
    return NULL;
}

const char *rule_token_namespace(const struct field_change *change)
{
    const char *before = field_pointer(&change->before);
    const char *after = field_pointer(&change->after);
    if (before == NULL || same_text(before, after)) {
        return NULL;
    }
    return after == NULL ? REMOVED_TEXT : "would be another namespace";
}

/* ---- DNS providers of ACME ---- */

/* Neither version can list these, so they stand for all unlisted names. */
static const char other_domain[] = "-";
static const char other_namespace[] = "";

static Skein__Acme providers_of(const struct field_values *values)
{
    Skein__Acme acme = SKEIN__ACME__INIT;
    acme.dns = unconst(values->items);
    acme.n_dns = values->count;
    return acme;
}

/* Whether some namespace may validate `domain` under `wide` but not under `narrow`. With
 * `only_covered`, a domain that `narrow` does not cover at all is ignored. */
static bool grants_more(const Skein__Acme *wide, const Skein__Acme *narrow, const char *domain,
                        bool only_covered)
{
    const Skein__AcmeDns *granting[ACME_DNS_PROVIDERS_MAX];
    const Skein__AcmeDns *others[ACME_DNS_PROVIDERS_MAX];
    size_t count = acme_dns_candidates(wide, domain, granting);
    size_t other_count = acme_dns_candidates(narrow, domain, others);
    for (size_t i = 0; i < count && (other_count > 0 || !only_covered); i++) {
        const Skein__AcmeDns *provider = granting[i];
        for (size_t j = 0; j < MAX(provider->n_namespaces, (size_t)1); j++) {
            const char *name =
                provider->n_namespaces > 0 ? provider->namespaces[j] : other_namespace;
            if (acme_dns_first_for(others, other_count, name) == NULL) {
                return true;
            }
        }
    }
    return false;
}

static bool grants_more_anywhere(const struct field_values *wide_values,
                                 const struct field_values *narrow_values, bool only_covered)
{
    const Skein__Acme both[] = {providers_of(wide_values), providers_of(narrow_values)};
    bool found = grants_more(&both[0], &both[1], other_domain, only_covered);
    for (size_t side = 0; side < ARRAY_LEN(both); side++) {
        for (size_t i = 0; i < both[side].n_dns; i++) {
            const Skein__AcmeDns *provider = both[side].dns[i];
            for (size_t j = 0; j < provider->n_domains && !found; j++) {
                found = grants_more(&both[0], &both[1], provider->domains[j], only_covered);
            }
        }
    }
    return found;
}

/* A provider for a new domain is the purpose of its write. */
const char *rule_acme_dns_grants(const struct field_change *change)
{
    if (grants_more_anywhere(&change->after, &change->before, true)) {
        return "would let more namespaces obtain certificates for a domain";
    }
    const Skein__Acme before = providers_of(&change->before);
    Skein__AcmeDns *const *after = change->after.items;
    for (size_t i = 0; i < change->after.count; i++) {
        const Skein__AcmeDns *old = acme_dns_find(&before, after[i]->name);
        if (old != NULL && old->n_domains > 0 && after[i]->n_domains == 0) {
            return "would no longer limit a provider to its domains";
        }
    }
    return NULL;
}

static bool lacks_secret_of(const Skein__AcmeDns *provider, const Skein__AcmeDns *old)
{
    if (provider->rfc2136 != NULL) {
        return provider->rfc2136->secret == NULL && old->rfc2136 != NULL &&
               old->rfc2136->secret != NULL;
    }
    return provider->webhook != NULL && provider->webhook->authorization == NULL &&
           old->webhook != NULL && old->webhook->authorization != NULL &&
           old->webhook->authorization[0] != '\0';
}

/* A provider with a new name counts as the successor of every one whose name is gone. */
static bool discards_secret(const struct field_change *change)
{
    const Skein__Acme before = providers_of(&change->before);
    const Skein__Acme after = providers_of(&change->after);
    for (size_t i = 0; i < before.n_dns; i++) {
        const Skein__AcmeDns *successor = acme_dns_find(&after, before.dns[i]->name);
        for (size_t j = 0; j < after.n_dns; j++) {
            bool succeeds = successor != NULL ? after.dns[j] == successor
                                              : acme_dns_find(&before, after.dns[j]->name) == NULL;
            if (succeeds && lacks_secret_of(after.dns[j], before.dns[i])) {
                return true;
            }
        }
    }
    return false;
}

const char *rule_acme_dns_renewals(const struct field_change *change)
{
    if (discards_secret(change)) {
        return "would lose the secret of a provider whose name, server, keyName or url changes, so "
               "certificates that need DNS-01 would expire; give the secret again";
    }
    return grants_more_anywhere(&change->before, &change->after, false)
               ? "would cover fewer domains or namespaces, so certificates that need DNS-01 "
                 "would expire"
               : NULL;
}

/* ---- the response cache ---- */

/* Whether `list` has a name that `other` lacks. */
static bool has_more_names(const struct field_values *list, const struct field_values *other,
                           int (*compare)(const char *, const char *))
{
    char *const *names = list->items;
    char *const *others = other->items;
    for (size_t i = 0; i < list->count; i++) {
        bool found = false;
        for (size_t j = 0; j < other->count && !found; j++) {
            found = compare(names[i], others[j]) == 0;
        }
        if (!found) {
            return true;
        }
    }
    return false;
}

static bool lists_method(struct text_list methods, const char *method)
{
    work_count(4 * methods.count);
    for (size_t i = 0; i < methods.count; i++) {
        if (strcasecmp(methods.items[i], method) == 0) {
            return true;
        }
    }
    return false;
}

static bool matches_method(const Skein__RouteSpec *spec, const char *method)
{
    return spec->match == NULL || spec->match->n_methods == 0 ||
           lists_method(LIST(spec->match, methods), method);
}

const char *rule_denied_methods(const struct field_change *change)
{
    for (size_t i = 0; i < change->before.count; i++) {
        const char *method = list_before(change).items[i];
        bool can_move = matches_method(change->before.message, method) &&
                        matches_method(change->after.message, method);
        if (!lists_method(list_after(change), method) &&
            (can_move || !change->query->access_only)) {
            return change->after.count == 0 ? REMOVED_TEXT : "would lose a method";
        }
    }
    return NULL;
}

#define SHARING_TEXT ", so clients could get each other's responses"

const char *rule_key_headers(const struct field_change *change)
{
    return has_more_names(&change->before, &change->after, strcasecmp)
               ? "would lose a header" SHARING_TEXT
               : NULL;
}

const char *rule_key_cookies(const struct field_change *change)
{
    return has_more_names(&change->before, &change->after, strcmp)
               ? "would lose a cookie" SHARING_TEXT
               : NULL;
}

const char *rule_ignored_headers(const struct field_change *change)
{
    return has_more_names(&change->after, &change->before, strcasecmp)
               ? "would take a header out of the key" SHARING_TEXT
               : NULL;
}

/* Unlike in rule_limit, 0 is the strictest value. */
const char *rule_cache_quota(const struct field_change *change)
{
    if (change->before.count == 0 || change->after.count == 0) {
        return change->before.count != 0 ? REMOVED_TEXT : NULL;
    }
    uint64_t before = *(const uint64_t *)change->before.items;
    uint64_t after = *(const uint64_t *)change->after.items;
    return before != 0 && after / LIMIT_FACTOR >= before ? "would grow tenfold or more" : NULL;
}

/* ---- the WAF ---- */

#define LIST(message, field) ((struct text_list){(message)->field, (message)->n_##field})

/* A WAF that only detects has no protection to lose, and one that stops blocking loses all. */
const char *rule_waf(const struct field_change *change)
{
    const Skein__Waf *after = field_pointer(&change->after);
    if (!waf_blocks(field_pointer(&change->before))) {
        return NULL;
    }
    return after != NULL && !waf_blocks(after) ? "would only detect, and no longer block"
                                               : rule_kept(change);
}

static uint64_t number_of(const struct field_change *change, const struct field_values *values)
{
    return values->count > 0 ? *(const uint32_t *)values->items : change->row->number;
}

const char *rule_not_lower(const struct field_change *change)
{
    return number_of(change, &change->after) < number_of(change, &change->before) ? "would be lower"
                                                                                  : NULL;
}

const char *rule_not_higher(const struct field_change *change)
{
    return number_of(change, &change->after) > number_of(change, &change->before)
               ? "would be higher"
               : NULL;
}

/* With Reject, a lower limit refuses more. With Partial, it inspects less. */
const char *rule_waf_body(const struct field_change *change)
{
    const Skein__Waf *after = change->after.message;
    return after->oversize == SKEIN__WAF__OVERSIZE__Partial ? rule_not_lower(change) : NULL;
}

const char *rule_waf_streams(const struct field_change *change)
{
    const Skein__Waf *before = change->before.message;
    const Skein__Waf *after = change->after.message;
    return text_list_is_within(LIST(after, stream_types), LIST(before, stream_types))
               ? NULL
               : "would leave more bodies uninspected";
}

static bool is_unparsed(const Skein__Waf *waf, const char *type)
{
    for (size_t i = 0; i < waf->n_allow_content_types; i++) {
        const Skein__WafContentType *item = waf->allow_content_types[i];
        if (item->type != NULL && strcmp(item->type, type) == 0) {
            return item->parser == SKEIN__WAF_CONTENT_TYPE__PARSER__None;
        }
    }
    return false;
}

const char *rule_waf_parsers(const struct field_change *change)
{
    const Skein__Waf *after = change->after.message;
    for (size_t i = 0; i < after->n_allow_content_types; i++) {
        const char *type = after->allow_content_types[i]->type;
        if (type != NULL && is_unparsed(after, type) &&
            !is_unparsed(change->before.message, type)) {
            return "would leave more bodies uninspected";
        }
    }
    return NULL;
}

/* Whether `wide` applies to every path and variable of `narrow`. */
static bool has_scope_of(const Skein__WafExclusion *wide, const Skein__WafExclusion *narrow)
{
    char outer[PATH_MAX_BYTES + 1], inner[PATH_MAX_BYTES + 1];
    if (wide->n_variables != 0 &&
        (narrow->n_variables == 0 ||
         !text_list_is_within(LIST(narrow, variables), LIST(wide, variables)))) {
        return false;
    }
    if (wide->path == NULL || narrow->path == NULL) {
        return wide->path == NULL;
    }
    if (path_canonical(wide->path, false, outer, NULL) != RC_OK ||
        path_canonical(narrow->path, false, inner, NULL) != RC_OK) {
        return false;
    }
    size_t len = strlen(outer);
    return strncmp(inner, outer, len) == 0 && (len == 1 || inner[len] == '\0' || inner[len] == '/');
}

static bool has_rules(const Skein__WafExclusion *exclusion, const char *range)
{
    uint32_t first, last, from, to;
    bool found = false;
    for (size_t i = 0; i < exclusion->n_rules && !found; i++) {
        work_count(30);
        found = waf_rule_range(range, &first, &last) &&
                waf_rule_range(exclusion->rules[i], &from, &to) && from <= first && last <= to;
    }
    return found;
}

static bool is_excluded(const Skein__Waf *waf, const Skein__WafExclusion *exclusion)
{
    bool covered[WAF_EXCLUSION_RULES_MAX + WAF_EXCLUSION_TAGS_MAX] = {false};
    size_t count = MIN(exclusion->n_rules + exclusion->n_tags, ARRAY_LEN(covered));
    for (size_t i = 0; i < waf->n_exclusions; i++) {
        const Skein__WafExclusion *old = waf->exclusions[i];
        work_count(10);
        bool applies = has_scope_of(old, exclusion);
        for (size_t j = 0; applies && j < count; j++) {
            covered[j] =
                covered[j] ||
                (j < exclusion->n_rules
                     ? has_rules(old, exclusion->rules[j])
                     : text_list_has(LIST(old, tags), exclusion->tags[j - exclusion->n_rules]));
        }
    }
    return memchr(covered, false, count) == NULL;
}

const char *rule_waf_exclusions(const struct field_change *change)
{
    const Skein__Waf *after = change->after.message;
    for (size_t i = 0; i < after->n_exclusions; i++) {
        if (!is_excluded(change->before.message, after->exclusions[i])) {
            return "would exclude more";
        }
    }
    return NULL;
}
