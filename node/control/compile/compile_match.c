/*
 * Request matching of Routes; see compile_match.h.
 */
#include "node/control/compile/compile_match.h"

#include "node/base/cidr.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/regex.h"
#include "proto/validate/route_path.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

static const Skein__RequestMatch *match_of(const Skein__RouteSpec *spec)
{
    static const Skein__RequestMatch none = SKEIN__REQUEST_MATCH__INIT;
    return spec != NULL && spec->match != NULL ? spec->match : &none;
}

static enum path_form path_form_of(const Skein__RouteSpec *spec)
{
    static const enum path_form forms[] = {
        [SKEIN__ROUTE_SPEC__PATH_FORM__Normalized] = PATH_FORM_NORMALIZED,
        [SKEIN__ROUTE_SPEC__PATH_FORM__Raw] = PATH_FORM_RAW,
        [SKEIN__ROUTE_SPEC__PATH_FORM__Decoded] = PATH_FORM_DECODED,
    };
    bool known = spec != NULL && (size_t)spec->path_form < ARRAY_LEN(forms);
    return known ? forms[spec->path_form] : PATH_FORM_NORMALIZED;
}

enum path_type compile_path_type(const Skein__RouteSpec *spec)
{
    static const enum path_type types[] = {
        [SKEIN__ROUTE_SPEC__PATH_TYPE__Prefix] = PATH_PREFIX,
        [SKEIN__ROUTE_SPEC__PATH_TYPE__Exact] = PATH_EXACT,
        [SKEIN__ROUTE_SPEC__PATH_TYPE__StringPrefix] = PATH_STRING_PREFIX,
        [SKEIN__ROUTE_SPEC__PATH_TYPE__Regex] = PATH_REGEX,
    };
    return (size_t)spec->path_type < ARRAY_LEN(types) ? types[spec->path_type] : PATH_PREFIX;
}

bool route_needs_matcher(const Skein__RouteSpec *spec)
{
    enum path_type type = compile_path_type(spec);
    return type == PATH_STRING_PREFIX || type == PATH_REGEX ||
           route_compare_conditions(spec, NULL) != 0;
}

struct proxy_match *compile_match(const Skein__RouteSpec *spec, struct compile_store *store)
{
    if (!route_needs_matcher(spec) && spec->client_address == NULL) {
        return NULL;
    }
    const Skein__RequestMatch *from = match_of(spec);
    size_t count = proxy_condition_count(from);
    struct proxy_condition *conditions = compile_make(store, count, sizeof(*conditions));
    for (size_t i = 0; i < count; i++) {
        conditions[i] = proxy_condition_at(from, i);
    }
    struct proxy_path_step *steps = compile_make(store, from->n_paths, sizeof(*steps));
    for (size_t i = 0; i < from->n_paths; i++) {
        steps[i] = proxy_step_of(from->paths[i]);
    }
    struct proxy_match *match = compile_make(store, 1, sizeof(*match));
    *match = (struct proxy_match){
        .path_form = path_form_of(spec),
        .steps = steps,
        .step_count = from->n_paths,
        .clients = compile_texts(from->clients, from->n_clients),
        .client_address = spec->client_address,
        .methods = compile_texts(from->methods, from->n_methods),
        .exact_methods = from->exact_methods,
        .conditions = conditions,
        .condition_count = count,
        .priority = spec->priority,
    };
    return match;
}

static bool has_known_path(const Skein__RouteSpec *spec)
{
    char path[PATH_MAX_BYTES + 1];
    if (protobuf_c_enum_descriptor_get_value(&skein__route_spec__path_type__descriptor,
                                             (int)spec->path_type) == NULL ||
        protobuf_c_enum_descriptor_get_value(&skein__route_spec__path_form__descriptor,
                                             (int)spec->path_form) == NULL) {
        return false;
    }
    if (spec->path == NULL) {
        return true;
    }
    if (compile_path_type(spec) == PATH_REGEX) {
        return regex_check(spec->path, false, NULL) != UINT32_MAX;
    }
    return route_path_canonical(spec, path, NULL) == RC_OK;
}

enum match_extent route_refusal_extent(const Skein__RouteSpec *spec)
{
    char host[NAME_LONG_MAX_BYTES + 1];
    if (!has_known_path(spec) ||
        (spec->host != NULL && route_host_canonical(spec->host, host, NULL) != RC_OK)) {
        return EXTENT_HOST;
    }
    bool is_known = spec->match == NULL ||
                    (!message_has_unknown(&spec->match->base) && match_is_valid(spec->match));
    return is_known ? EXTENT_EXACT : EXTENT_PATH;
}

void compile_widen_rule(const Skein__RouteSpec *spec, enum match_extent extent,
                        struct proxy_rule *rule, struct compile_store *store)
{
    struct proxy_match *match = compile_make(store, 1, sizeof(*match));
    match->priority = spec->priority;
    match->outranks_conditions = true;
    match->path_form = extent == EXTENT_HOST ? PATH_FORM_NORMALIZED : path_form_of(spec);
    rule->match = match;
    if (extent == EXTENT_HOST) {
        rule->path = "/";
        rule->path_type = PATH_PREFIX;
        match->priority += match->priority < UINT32_MAX;
    }
}

bool route_covering_wildcard(const char *host, char *out)
{
    char wildcard[NAME_LONG_MAX_BYTES + 2];
    const char *parent = host != NULL ? strchr(host, '.') : NULL;
    if (parent == NULL || strlen(parent) >= NAME_LONG_MAX_BYTES) {
        return false;
    }
    (void)snprintf(wildcard, sizeof(wildcard), "*%s", parent);
    return route_host_canonical(wildcard, out, NULL) == RC_OK;
}

/* An earlier difference decides; otherwise these two numbers do. */
static int then_by(int order, uint64_t a, uint64_t b)
{
    return order != 0 ? order : (a > b) - (a < b);
}

static int compare_conditions(struct proxy_condition a, struct proxy_condition b)
{
    int order = then_by(strcmp(a.value, b.value), a.source, b.source);
    order = then_by(order, a.comparison, b.comparison);
    order = then_by(order, a.ignore_case, b.ignore_case);
    order = then_by(order, a.invert, b.invert);
    if (order != 0) {
        return order;
    }
    return a.source == PROXY_IN_HEADER ? strcasecmp(a.name, b.name) : strcmp(a.name, b.name);
}

static int compare_steps(struct proxy_path_step a, struct proxy_path_step b)
{
    int order = then_by(strcmp(a.match, b.match), a.replace != NULL, b.replace != NULL);
    return order == 0 && a.replace != NULL && b.replace != NULL ? strcmp(a.replace, b.replace)
                                                                : order;
}

int route_compare_conditions(const Skein__RouteSpec *a, const Skein__RouteSpec *b)
{
    const Skein__RequestMatch *left = match_of(a);
    const Skein__RequestMatch *right = match_of(b);
    int order = then_by(0, a != NULL ? a->priority : 0, b != NULL ? b->priority : 0);
    order = then_by(order, left->n_clients != 0, right->n_clients != 0);
    order = then_by(order, left->n_methods, right->n_methods);
    order = then_by(order, left->exact_methods != 0, right->exact_methods != 0);
    order = then_by(order, proxy_condition_count(left), proxy_condition_count(right));
    order = then_by(order, path_form_of(a), path_form_of(b));
    order = then_by(order, left->n_paths, right->n_paths);
    for (size_t i = 0; order == 0 && i < left->n_paths; i++) {
        order = compare_steps(proxy_step_of(left->paths[i]), proxy_step_of(right->paths[i]));
    }
    for (size_t i = 0; order == 0 && i < left->n_methods; i++) {
        order = (left->exact_methods ? strcmp : strcasecmp)(left->methods[i], right->methods[i]);
    }
    for (size_t i = 0; order == 0 && i < proxy_condition_count(left); i++) {
        order = compare_conditions(proxy_condition_at(left, i), proxy_condition_at(right, i));
    }
    return order;
}

/* An address list counts by its name, so that an edit of the list changes no claim. */
uint64_t route_clients_digest(const Skein__RouteSpec *spec)
{
    const Skein__RequestMatch *match = match_of(spec);
    if (match->n_clients == 0) {
        return 0;
    }
    const char **networks = mem_array(match->n_clients, sizeof(*networks));
    size_t count = 0;
    uint64_t digest = 0;
    for (size_t i = 0; i < match->n_clients; i++) {
        const char *text = match->clients[i];
        if (cidr_is_list(text)) {
            digest += hash_sip64(0, 0, text, strlen(text));
        } else {
            networks[count++] = text;
        }
    }
    struct cidr_set *set = NULL;
    digest = cidr_set_new(networks, count, &set, NULL) == RC_OK ? digest + cidr_set_digest(set) : 0;
    cidr_set_free(set);
    mem_free(networks);
    return digest;
}

int route_compare_match(const Skein__RouteSpec *a, const Skein__RouteSpec *b)
{
    return then_by(route_compare_conditions(a, b), route_clients_digest(a),
                   route_clients_digest(b));
}
