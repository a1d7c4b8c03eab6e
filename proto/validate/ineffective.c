/*
 * The rules that protect nothing or refuse everyone, by the type of their message.
 */
#include "proto/validate/ineffective.h"

#include "node/base/cidr.h"
#include "node/base/htpasswd.h"
#include "node/base/mem.h"
#include "node/base/pem.h"
#include "proto/route_access.h"
#include "proto/validate/route_path.h"
#include "proto/validate/waf_exclusion.h"

#include <stdio.h>
#include <string.h>

enum { FIELD_SIZE = 64, DES_HASH_LEN = 13 };

/* ---- addresses ---- */

struct networks {
    struct cidr_set *set;
    bool is_complete; /* no entry names an AddressList */
    bool has_all_ipv4;
    bool has_ipv6;
};

static struct networks parse_networks(char *const *texts, size_t count)
{
    struct networks parsed = {0};
    struct cidr *networks = mem_array(count + 1, sizeof(*networks));
    size_t used = 0;
    for (size_t i = 0; i < count; i++) {
        if (cidr_parse(texts[i], &networks[used], NULL) == RC_OK) {
            parsed.has_all_ipv4 |= networks[used].len == 4 && networks[used].bits == 0;
            parsed.has_ipv6 |= networks[used].len != 4;
            used++;
        }
    }
    parsed.set = cidr_set_from(networks, used);
    parsed.is_complete = used == count;
    mem_free(networks);
    return parsed;
}

static void check_access(struct spec_walk *walk, char *const *allow, size_t allow_count,
                         char *const *deny, size_t deny_count)
{
    if (deny_count == 0) {
        return;
    }
    struct networks allowed = parse_networks(allow, allow_count);
    struct networks denied = parse_networks(deny, deny_count);
    const struct cidr_query admitted = {.in = {allowed.set}, .out = {denied.set}};
    if (allow_count > 0 && allowed.is_complete && !cidr_query_has_match(&admitted, SIZE_MAX)) {
        spec_walk_report(walk, "allowFrom", NULL,
                         "admits nobody: denyFrom is checked first, and covers all of it; "
                         "allowFrom alone refuses all other clients");
    } else if (allow_count == 0 && denied.is_complete && denied.has_all_ipv4 && !denied.has_ipv6) {
        spec_walk_report(walk, "denyFrom", NULL,
                         "has 0.0.0.0/0, which lets every IPv6 client in; add ::/0");
    }
    cidr_set_free(allowed.set);
    cidr_set_free(denied.set);
}

#define CHECK_ACCESS(walk, spec)                                                                   \
    check_access(walk, (spec)->allow_from, (spec)->n_allow_from, (spec)->deny_from,                \
                 (spec)->n_deny_from)

static void check_senders(struct spec_walk *walk, bool has_proxy_protocol, size_t peer_count)
{
    if (has_proxy_protocol && peer_count == 0) {
        spec_walk_report(
            walk, "proxyProtocol", NULL,
            "lets every peer claim any client address; list your load balancers in "
            "allowPeers, or write allowPeers: [0.0.0.0/0, \"::/0\"] if only they can connect");
    }
}

static void check_listener(struct spec_walk *walk, const void *message)
{
    const Skein__ListenerSpec *spec = message;
    check_senders(walk, spec->has_proxy_protocol && spec->proxy_protocol, spec->n_allow_peers);
}

static void check_tcp_route(struct spec_walk *walk, const void *message)
{
    const Skein__TcpRouteSpec *spec = message;
    CHECK_ACCESS(walk, spec);
    check_senders(walk, spec->has_proxy_protocol && spec->proxy_protocol, spec->n_allow_peers);
}

static void check_udp_route(struct spec_walk *walk, const void *message)
{
    CHECK_ACCESS(walk, (const Skein__UdpRouteSpec *)message);
}

/* ---- requests ---- */

static void check_route(struct spec_walk *walk, const void *message)
{
    const Skein__RouteSpec *spec = message;
    CHECK_ACCESS(walk, spec);
    char *text = route_restrictions(&spec->base, NULL, 0) != 0 ? path_pattern_warning(spec) : NULL;
    if (text != NULL) {
        spec_walk_report(walk, "path", spec->path, "%s", text);
        mem_free(text);
    }
    for (size_t i = 0; i < spec->n_deny_methods; i++) {
        if (strpbrk(spec->deny_methods[i], "*|") != NULL) {
            spec_walk_report(walk, "denyMethods", NULL,
                             "has %.40s, which is no pattern here; list each method",
                             spec->deny_methods[i]);
        }
    }
}

static void check_condition(struct spec_walk *walk, const void *message)
{
    const Skein__ValueMatch *match = message;
    bool is_partial = match->type == SKEIN__VALUE_MATCH__TYPE__Prefix ||
                      match->type == SKEIN__VALUE_MATCH__TYPE__Suffix ||
                      match->type == SKEIN__VALUE_MATCH__TYPE__Contains;
    if (is_partial && match->value != NULL && match->value[0] == '\0') {
        spec_walk_report(walk, "value", match->name,
                         "is empty, so any value matches; give one, or use type: Present");
    }
}

static void check_header(struct spec_walk *walk, const void *message)
{
    const Skein__HeaderAction *edit = message;
    if (edit->name != NULL && strchr(edit->name, '*') != NULL) {
        spec_walk_report(walk, "name", NULL,
                         "is %.80s, but * is no wildcard here; use namePattern to delete headers "
                         "by pattern",
                         edit->name);
    }
}

static void check_waf_exclusion(struct spec_walk *walk, const void *message)
{
    const Skein__WafExclusion *exclusion = message;
    bool is_total = exclusion->n_variables == 0 &&
                    (exclusion->path == NULL || strcmp(exclusion->path, "/") == 0);
    for (size_t i = 0; is_total && i < exclusion->n_rules + exclusion->n_tags; i++) {
        bool is_rule = i < exclusion->n_rules;
        const char *text = is_rule ? exclusion->rules[i] : exclusion->tags[i - exclusion->n_rules];
        if (waf_covers_blocking_rule(text)) {
            spec_walk_report(walk, is_rule ? "rules" : "tags", NULL,
                             "has %.80s, which turns off the rule by which the Core Rule Set "
                             "blocks, so attacks pass; exclude the other rules that matched",
                             text);
        }
    }
}

/* ---- credentials ---- */

static void check_basic_auth(struct spec_walk *walk, const void *message)
{
    const Skein__BasicAuth *auth = message;
    struct htpasswd file = {0};
    struct err_info err = {0};
    bool is_valid = auth->users != NULL && htpasswd_init(&file, auth->users, &err) == RC_OK;
    for (size_t i = 0; is_valid && i < file.count; i++) {
        const char *hash = file.users[i].hash;
        if (strlen(hash) == DES_HASH_LEN && strpbrk(hash, "${") == NULL) {
            spec_walk_report(walk, "users", file.users[i].name,
                             "has an entry of 13 characters: a plain password, with which nobody "
                             "can sign in, or a DES hash, which checks only 8 characters; hash "
                             "the password with htpasswd -nB");
        }
    }
    htpasswd_deinit(&file);
}

static void check_jwt(struct spec_walk *walk, const void *message)
{
    const Skein__JwtAuth *jwt = message;
    if (jwt->secret != NULL && public_key_in_text(jwt->secret)) {
        spec_walk_report(walk, "secret", NULL,
                         "is a public key, with which anyone could sign tokens, so every request "
                         "gets 401; use jwks or jwksFrom");
    }
    if (jwt->n_audiences != 0) {
        return;
    }
    static const char no_audiences[] =
        "is missing, so tokens for other applications pass; list the values of the claim aud that "
        "name this one, or write [\"*\"] for any";
    if (jwt->n_issuers == 0) {
        spec_walk_report(walk, "audiences", NULL, no_audiences);
    }
    for (size_t i = 0; i < jwt->n_issuers; i++) {
        if (jwt->issuers[i]->n_audiences == 0) {
            spec_walk_report(walk, "audiences", jwt->issuers[i]->issuer, no_audiences);
        }
    }
}

/* Returns the character after the element of an expression at `at`: an escape, a class, a group or
 * a plain character. The nesting is bounded by the length of a valid pattern. */
static const char *skip_element(const char *at)
{
    if (at[0] == '\\' && at[1] == 'Q') {
        const char *end = strstr(at, "\\E");
        return end != NULL ? end + 2 : at + strlen(at);
    }
    if (at[0] == '\\') {
        return at + (at[1] != '\0' ? 2 : 1);
    }
    if (at[0] == '[') {
        at += at[1] == '^' ? 2 : 1;
        for (bool is_first = true; *at != '\0' && (is_first || *at != ']'); is_first = false) {
            at += at[0] == '\\' && at[1] != '\0' ? 2 : 1;
        }
    } else if (at[0] == '(') {
        for (at++; *at != '\0' && *at != ')';) {
            at = skip_element(at);
        }
    }
    return at + (*at != '\0');
}

/* A group such as (^|,) counts, because its author has thought of the boundary. */
static bool is_anchor(const char *at, const char *end, const char *sign, const char *escapes)
{
    if (*at != '(') {
        return *at == *sign || (at[0] == '\\' && end - at == 2 && strchr(escapes, at[1]) != NULL);
    }
    for (at++; at < end - 1; at = skip_element(at)) {
        if (is_anchor(at, skip_element(at), sign, escapes)) {
            return true;
        }
    }
    return false;
}

static bool is_options(const char *at)
{
    return strncmp(at, "(?", 2) == 0 && at[2 + strspn(at + 2, "imsxnU-")] == ')';
}

/* Whether each alternative starts and ends with an anchor. */
static bool is_anchored(const char *at)
{
    do {
        while (is_options(at)) {
            at = skip_element(at);
        }
        const char *first = at;
        const char *last = at;
        for (; *at != '\0' && *at != '|'; at = skip_element(at)) {
            last = at;
        }
        if (first == at || !is_anchor(first, skip_element(first), "^", "A") ||
            !is_anchor(last, at, "$", "zZ")) {
            return false;
        }
    } while (*at++ == '|');
    return true;
}

static void check_client_auth(struct spec_walk *walk, const void *message)
{
    const Skein__ClientAuth *auth = message;
    if (auth->subject_pattern != NULL && !is_anchored(auth->subject_pattern)) {
        spec_walk_report(walk, "subjectPattern", auth->subject_pattern,
                         "may match anywhere in a subject, so CN=app admits CN=app2; start each "
                         "alternative with ^, and end it with $");
    }
    bool verifies = !auth->has_policy || auth->policy == SKEIN__CLIENT_AUTH__POLICY__Required ||
                    auth->policy == SKEIN__CLIENT_AUTH__POLICY__Optional;
    if (!verifies && (auth->n_subjects > 0 || auth->subject_pattern != NULL)) {
        spec_walk_report(walk, "policy", NULL,
                         "admits clients without a valid certificate, so the rule for subjects "
                         "keeps nobody out; use Required");
    }
}

static void check_admin_rule(struct spec_walk *walk, const void *message)
{
    const Skein__AdminRule *rule = message;
    for (size_t i = 0; i < rule->n_require; i++) {
        for (size_t j = 0; j < rule->require[i]->n_values; j++) {
            if (strchr(rule->require[i]->values[j], '*') != NULL) {
                char field[FIELD_SIZE];
                snprintf(field, sizeof(field), "require[%zu].values[%zu]", i, j);
                spec_walk_report(walk, field, rule->require[i]->values[j],
                                 "has *, which is no wildcard here; list each whole value");
            }
        }
    }
}

static bool has_address_pattern(const Skein__ClaimRequirement *rule)
{
    bool is_email = rule->claim != NULL && strcmp(rule->claim, "email") == 0;
    for (size_t i = 0; i < rule->n_values; i++) {
        const char *value = rule->values[i];
        const char *at = strchr(value, '@');
        if (at != NULL && strchr(value, '*') != NULL) {
            return true;
        }
        if (is_email && (at == NULL || at == value)) {
            return true;
        }
    }
    return false;
}

static void check_oidc(struct spec_walk *walk, const void *message)
{
    const Skein__OidcAuth *oidc = message;
    bool has_rule = oidc->n_email_domains != 0;
    for (size_t i = 0; i < oidc->n_require; i++) {
        const char *claim = oidc->require[i]->claim;
        has_rule |= claim == NULL || strcmp(claim, "email_verified") != 0;
        if (has_address_pattern(oidc->require[i])) {
            char field[FIELD_SIZE];
            snprintf(field, sizeof(field), "require[%zu]", i);
            spec_walk_report(walk, field, NULL,
                             "compares whole values, so a pattern such as *@example.com matches "
                             "no user; use auth.oidc.emailDomains");
        }
    }
    if (!has_rule) {
        spec_walk_report(walk, "emailDomains", NULL,
                         "is missing, so every account of the provider gets in; list your domains, "
                         "name users or groups in require, or write [\"*\"] for anyone");
    }
}

void ineffective_find(const struct object_message *message,
                      void (*found)(void *context, const struct spec_finding *finding),
                      void *context)
{
    static const struct spec_rule rules[] = {
        {&skein__route_spec__descriptor, check_route},
        {&skein__listener_spec__descriptor, check_listener},
        {&skein__tcp_route_spec__descriptor, check_tcp_route},
        {&skein__udp_route_spec__descriptor, check_udp_route},
        {&skein__value_match__descriptor, check_condition},
        {&skein__header_action__descriptor, check_header},
        {&skein__waf_exclusion__descriptor, check_waf_exclusion},
        {&skein__basic_auth__descriptor, check_basic_auth},
        {&skein__jwt_auth__descriptor, check_jwt},
        {&skein__client_auth__descriptor, check_client_auth},
        {&skein__admin_rule__descriptor, check_admin_rule},
        {&skein__oidc_auth__descriptor, check_oidc},
        {0},
    };
    spec_walk_run(&(struct spec_walk){rules, found, context, "spec"}, message->spec);
}

/* ---- empty values ---- */

/* An empty list of what to refuse, such as denyFrom, means what it says, and is not here. */
const char *ineffective_if_empty(const ProtobufCMessageDescriptor *type,
                                 const ProtobufCFieldDescriptor *field)
{
    static const struct {
        const ProtobufCMessageDescriptor *type; /* NULL: any that has the field */
        const char *field;
        const char *meaning;
    } rows[] = {
        {NULL, "allow_from", "admits every client"},
        {NULL, "allow_peers", "admits every peer"},
        {NULL, "client_auth", "requires no client certificate"},
        {NULL, "audiences", "accepts tokens for any audience"},
        {NULL, "require", "requires no claim"},
        {NULL, "namespaces", "covers every namespace"},
        {NULL, "node_selector", "selects every node"},
        {&skein__route_spec__descriptor, "auth", "requires no authentication"},
        {&skein__route_spec__descriptor, "waf", "inspects no request"},
        {&skein__route_spec__descriptor, "tls", "serves plaintext"},
        {&skein__route_spec__descriptor, "listeners", "uses the nodes' own HTTP and HTTPS ports"},
        {&skein__tcp_route_spec__descriptor, "addresses", "opens the port on every address"},
        {&skein__udp_route_spec__descriptor, "addresses", "opens the port on every address"},
        {&skein__listener_spec__descriptor, "addresses", "opens the port on every address"},
        {&skein__client_auth__descriptor, "subjects", "admits every subject"},
        {&skein__client_auth__descriptor, "subject_pattern", "admits every subject"},
        {&skein__jwt_auth__descriptor, "issuer", "accepts tokens of any issuer"},
        {&skein__oidc_auth__descriptor, "email_domains", "admits every domain"},
        {&skein__waf_exclusion__descriptor, "variables", "turns the rules off for all variables"},
        {&skein__waf_exclusion__descriptor, "path", "turns the rules off for all paths"},
        {&skein__endpoint_policy__descriptor, "allow", "allows every address"},
        {&skein__admission__descriptor, "allowed_domains", "admits every host"},
        {&skein__acme_dns__descriptor, "domains", "covers every domain"},
        {&skein__policy_spec__descriptor, "hosts", "selects every host"},
        {&skein__policy_spec__descriptor, "selector", "selects Routes with any labels"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        if ((rows[i].type == NULL || rows[i].type == type) &&
            strcmp(rows[i].field, field->name) == 0) {
            return rows[i].meaning;
        }
    }
    return NULL;
}
