/*
 * Rules of a host: checking, compiling, matching; see rules.h.
 */
#include "node/proxy/route/rules.h"

#include "node/base/crash_config.h"
#include "node/base/mem.h"
#include "node/base/regex.h"
#include "node/http/fwd_chain.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/forwarding.h"
#include "node/proxy/route/matchers.h"
#include "node/proxy/route/policy.h"

#include <stdio.h>

/* A place in the trie. Children are sorted by segment, so that a look-up is a binary search. */
struct rule_node {
    const char *segment; /* inside a rule's path */
    size_t segment_len;
    struct rule *rule; /* the prefix that ends here, or NULL */
    struct rule_node **children;
    uint32_t child_count;
    uint32_t child_size;
};

struct rule_index {
    struct rule_node root;
    struct matchers matchers;
    uint32_t exact_count;
    struct rule *exact[]; /* sorted by path */
};

/* Lengths first: cheap, and the order is only for searching. */
static int compare_bytes(const char *a, size_t a_len, const char *b, size_t b_len)
{
    if (a_len != b_len) {
        return a_len < b_len ? -1 : 1;
    }
    return a_len == 0 ? 0 : memcmp(a, b, a_len);
}

/* Where the child with this segment is, or would be; true: it is there. */
static bool child_find(const struct rule_node *node, const char *segment, size_t len,
                       uint32_t *ret_idx)
{
    uint32_t low = 0;
    uint32_t high = node->child_count;
    while (low < high) {
        uint32_t mid = low + (high - low) / 2;
        const struct rule_node *child = node->children[mid];
        int order = compare_bytes(segment, len, child->segment, child->segment_len);
        if (order == 0) {
            *ret_idx = mid;
            return true;
        }
        if (order < 0) {
            high = mid;
        } else {
            low = mid + 1;
        }
    }
    *ret_idx = low;
    return false;
}

static struct rule_node *child_get(struct rule_node *node, const char *segment, size_t len)
{
    uint32_t idx;
    if (child_find(node, segment, len, &idx)) {
        return node->children[idx];
    }
    if (node->child_count == node->child_size) {
        node->child_size = MAX(node->child_size * 2, 4U);
        node->children = mem_grow(node->children, node->child_size, sizeof(struct rule_node *));
    }
    memmove(node->children + idx + 1, node->children + idx,
            (node->child_count - idx) * sizeof(struct rule_node *));
    struct rule_node *child = mem_new(sizeof(*child));
    child->segment = segment;
    child->segment_len = len;
    node->children[idx] = child;
    node->child_count++;
    return child;
}

/* Recursion: RULE_SEGMENTS_MAX deep at most. */
static void children_free(struct rule_node *node)
{
    for (uint32_t i = 0; i < node->child_count; i++) {
        children_free(node->children[i]);
        mem_free(node->children[i]);
    }
    mem_free(node->children);
}

/* The next segment of path at *pos, which stands on a '/'; false: no more. */
static bool segment_next(const char *path, size_t len, size_t *pos, const char **ret_segment,
                         size_t *ret_len)
{
    if (*pos >= len) {
        return false;
    }
    size_t start = *pos + 1;
    const char *slash = start < len ? memchr(path + start, '/', len - start) : NULL;
    size_t end = slash != NULL ? (size_t)(slash - path) : len;
    *ret_segment = path + start;
    *ret_len = end - start;
    *pos = end;
    return true;
}

/* "/a/" and "/a" are one prefix, "/" and "" too. */
static size_t prefix_len(const struct rule *rule)
{
    size_t len = rule->path_len;
    return len != 0 && rule->path[len - 1] == '/' ? len - 1 : len;
}

static void trie_add(struct rule_node *root, struct rule *rule)
{
    size_t len = prefix_len(rule);
    struct rule_node *node = root;
    const char *segment;
    size_t segment_len;
    size_t pos = 0;
    while (segment_next(rule->path, len, &pos, &segment, &segment_len)) {
        node = child_get(node, segment, segment_len);
    }
    if (node->rule == NULL) {
        node->rule = rule;
    }
}

static int compare_exact(const void *left, const void *right)
{
    const struct rule *a = *(struct rule *const *)left;
    const struct rule *b = *(struct rule *const *)right;
    int order = compare_bytes(a->path, a->path_len, b->path, b->path_len);
    if (order != 0) {
        return order;
    }
    return a < b ? -1 : a > b; /* position in the array is the given order */
}

/* NULL when there is nothing to search. */
static struct rule_index *index_new(const struct rules *rules, const struct proxy_rule *from)
{
    uint32_t exact_count = 0;
    bool deep = false;
    for (uint32_t i = 0; i < rules->count; i++) {
        const struct rule *rule = &rules->rules[i];
        exact_count += rule->path_type == PATH_EXACT;
        deep = deep || prefix_len(rule) != 0;
    }
    if (exact_count == 0 && !deep && rules->matcher_count == 0) {
        return NULL;
    }
    struct rule_index *index = mem_new(sizeof(*index) + exact_count * sizeof(struct rule *));
    for (uint32_t i = 0; i < rules->count; i++) {
        struct rule *rule = &rules->rules[i];
        if (from[i].match != NULL) {
            continue;
        }
        if (rule->path_type == PATH_EXACT) {
            index->exact[index->exact_count++] = rule;
        } else {
            trie_add(&index->root, rule);
        }
    }
    if (rules->matcher_count != 0) {
        matchers_init(&index->matchers, rules, from);
    }
    qsort(index->exact, index->exact_count, sizeof(struct rule *), compare_exact);
    return index;
}

static int check_rule(const struct proxy_rule *from, struct err_info *err)
{
    size_t len = strlen(from->path);
    if (len != 0 && from->path[0] != '/' && from->path_type != PATH_REGEX) {
        return err_set(err, RC_INVALID, "route %s: path \"%s\" does not begin with /", from->route,
                       from->path);
    }
    if (len > RULE_PATH_MAX) {
        return err_set(err, RC_TOO_BIG, "route %s: path of %zu bytes is above %d", from->route, len,
                       RULE_PATH_MAX);
    }
    size_t segments = 0;
    for (size_t i = 0; i < len; i++) {
        segments += from->path[i] == '/';
    }
    if (segments > RULE_SEGMENTS_MAX) {
        return err_set(err, RC_TOO_BIG, "route %s: path of %zu segments is above %d", from->route,
                       segments, RULE_SEGMENTS_MAX);
    }
    if (from->target_count > PROXY_TARGETS_MAX) {
        return err_set(err, RC_TOO_BIG, "route %s: %zu backends is above %d", from->route,
                       from->target_count, PROXY_TARGETS_MAX);
    }
    if (from->forward != NULL && (from->target_count != 1 || from->policy != NULL)) {
        return err_set(err, RC_INVALID,
                       "route %s: forwards, but not to one backend, or by a policy", from->route);
    }
    for (size_t i = 0; i < from->target_count; i++) {
        if (from->targets[i].weight > PROXY_WEIGHT_MAX) {
            return err_set(err, RC_TOO_BIG, "route %s: weight %u is above %d", from->route,
                           from->targets[i].weight, PROXY_WEIGHT_MAX);
        }
    }
    return RC_OK;
}

static struct client_cert *client_cert_new(const struct proxy_client_cert *from)
{
    if (from == NULL) {
        return NULL;
    }
    struct client_cert *cert = mem_new(sizeof(*cert));
    cert->required = from->required;
    cert->tell = from->tell;
    cert->has_pattern = from->subject_pattern != NULL;
    cert->pattern = cert->has_pattern ? regex_new_unanchored(from->subject_pattern, NULL) : NULL;
    cert->subject_count = from->subject_count;
    cert->subjects = mem_array(from->subject_count, sizeof(*cert->subjects));
    for (size_t i = 0; i < from->subject_count; i++) {
        cert->subjects[i] = mem_strdup(from->subjects[i]);
    }
    return cert;
}

static void client_cert_free(struct client_cert *cert)
{
    for (size_t i = 0; cert != NULL && i < cert->subject_count; i++) {
        mem_free(cert->subjects[i]);
    }
    if (cert != NULL) {
        regex_free(cert->pattern);
        mem_free(cert->subjects);
        mem_free(cert);
    }
}

static bool has_timeouts(const struct proxy_rule *from)
{
    static const struct proxy_timeouts none;
    return memcmp(&from->timeouts, &none, sizeof(none)) != 0;
}

/* What is left of the block behind the rules, by kind. */
struct room {
    struct rule_target *targets;
    struct proxy_timeouts *timeouts;
    char *paths;
};

/* Zeroed rules, and room for what they point to. */
static struct rule *block_new(const struct proxy_rule *from, size_t count, struct room *ret_room)
{
    size_t targets = 0;
    size_t timeouts = 0;
    size_t path_bytes = 0;
    for (size_t i = 0; i < count; i++) {
        targets += from[i].target_count;
        timeouts += has_timeouts(&from[i]);
        path_bytes += strlen(from[i].path) + 1;
    }
    struct rule *rules = mem_new(count * sizeof(*rules) + targets * sizeof(struct rule_target) +
                                 timeouts * sizeof(struct proxy_timeouts) + path_bytes);
    ret_room->targets = (struct rule_target *)(void *)(rules + count);
    ret_room->timeouts = (struct proxy_timeouts *)(void *)(ret_room->targets + targets);
    ret_room->paths = (char *)(ret_room->timeouts + timeouts);
    return rules;
}

/* Whether FWD_KEEP_CHAIN does all that the policy does, as for most routes of a Gateway. */
static bool only_extends_chain(const struct proxy_rule *from, const struct policy *policy)
{
    if (policy == NULL || __builtin_popcountll(policy->chain.rows) != 1 || !from->forwarded_set ||
        from->forwarded != FORWARDED_REPLACE) {
        return false;
    }
    const Skein__RouteSpec *spec = from->policy->spec;
    if (spec == NULL || spec->client_address != NULL || spec->headers == NULL ||
        spec->headers->n_request != 1) {
        return false;
    }
    const Skein__HeaderAction *edit = spec->headers->request[0];
    Skein__HeaderAction rest = *edit;
    rest.name = rest.value = NULL;
    rest.has_action = edit->action != SKEIN__HEADER_ACTION__ACTION__Set;
    return edit->name != NULL && strcmp(edit->name, FWD_CHAIN_HEADER) == 0 && edit->value != NULL &&
           strcmp(edit->value, FWD_CHAIN_VALUE) == 0 &&
           skein__header_action__get_packed_size(&rest) == 0;
}

static void rule_init(struct rule *rule, struct catalog *catalog, const struct proxy_rule *from,
                      struct policy *policy, struct room *room)
{
    size_t path_len = strlen(from->path);
    rule->route = catalog_route(catalog, from->route);
    rule->generation = catalog_next_generation(catalog);
    rule->path = memcpy(room->paths, from->path, path_len);
    rule->path_len = (uint16_t)path_len;
    room->paths += path_len + 1;
    rule->path_type = from->path_type;
    rule->has_matcher = from->match != NULL;
    if (from->match != NULL) {
        rule->path_form = from->match->path_form;
        rule->has_groups = from->path_type == PATH_REGEX || from->match->step_count != 0;
    }
    if (has_timeouts(from)) {
        *room->timeouts = from->timeouts;
        rule->timeouts = room->timeouts++;
    }
    rule->forwarded_set = from->forwarded_set;
    rule->appends_for_proxies = from->forwarded == FORWARDED_TRUSTED;
    rule->forwarded = rule->appends_for_proxies ? FORWARDED_REPLACE : from->forwarded;
    if (only_extends_chain(from, policy)) {
        rule->forwarded = (enum forwarded_policy)FWD_KEEP_CHAIN;
        policy_free(policy);
        policy = NULL;
    }
    rule->targets = room->targets;
    room->targets += from->target_count;
    rule->policy = from->forward != NULL ? policy_new_forwarding(&from->forward_identity) : policy;
    rule->termination = from->tls.termination;
    rule->insecure = from->tls.insecure;
    rule->is_offloaded = from->tls.is_offloaded;
    rule->redirect_status = from->tls.redirect_status != 0 ? from->tls.redirect_status : 308;
    rule->redirect_port = from->tls.redirect_port;
    rule->misdirected = from->tls.misdirected;
    rule->exposure = from->exposure;
    rule->client_cert = client_cert_new(from->tls.client_cert);
    if (from->forward != NULL) {
        rule->termination = PROXY_PASSTHROUGH;
        rule->forward = from->forward;
        rule->forward_refuse = from->forward_refuse;
        forwarding_ref(rule->forward);
    }
    if (from->tls.termination == PROXY_REENCRYPT && from->tls.target != NULL) {
        rule->target = from->tls.target;
        tls_target_ref(rule->target);
    }
    if (from->policy != NULL) {
        const struct proxy_retries *retries = &from->policy->retries;
        rule->sticky = sticky_new(from->route, from->policy);
        rule->retries = retries->set ? mem_dup(retries, sizeof(*retries)) : NULL;
    }
    uint32_t sum = 0;
    for (size_t i = 0; i < from->target_count; i++) {
        backend_ref(from->targets[i].backend);
        sum += from->targets[i].weight;
        rule->targets[rule->target_count++] =
            (struct rule_target){.backend = from->targets[i].backend,
                                 .weight_end = sum,
                                 .keeps_share = from->targets[i].keeps_share};
    }
}

bool rule_has_target(const struct rule *rule, const struct backend *backend)
{
    for (uint32_t i = 0; i < rule->target_count; i++) {
        if (rule->targets[i].backend == backend) {
            return true;
        }
    }
    return false;
}

bool rule_needs_credentials(const struct rule *rule)
{
    return rule->policy != NULL ? rule->policy->auth_id != 0 : rule->target_count == 0;
}

bool rules_have_credential(const struct rules *rules, enum route_name_kind kind, const char *name,
                           size_t len)
{
    if (!credential_name_may_be_used(kind, name, len)) {
        return false;
    }
    bool found = rules == NULL;
    for (uint32_t i = 0; !found && i < rules->count; i++) {
        const struct rule *rule = &rules->rules[i];
        found = rule->policy != NULL
                    ? guarded_has_credential(&rule->policy->guarded, kind, name, len)
                    : rule_needs_credentials(rule); /* a refused route's names are unknown */
    }
    return found;
}

static bool is_guarded(const struct rule *rule)
{
    const struct policy *policy = rule->policy;
    return rule_needs_credentials(rule) || rule->client_cert != NULL ||
           (policy != NULL && policy->restrictions != 0);
}

static void mark_guarded_siblings(struct rules *rules)
{
    uint32_t guarded = 0;
    bool has_capitals = false;
    for (uint32_t i = 0; i < rules->count; i++) {
        struct rule *rule = &rules->rules[i];
        if (is_guarded(rule) || rule->exposure != PROXY_EXPOSED) {
            guarded++;
            rule->guards_capitals = rule->path_type != PATH_REGEX &&
                                    strpbrk(rule->path, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != NULL;
            has_capitals |= rule->guards_capitals;
        }
    }
    for (uint32_t i = 0; i < rules->count; i++) {
        rules->rules[i].host_guards_capitals = has_capitals;
        rules->rules[i].has_guarded_sibling = guarded > (is_guarded(&rules->rules[i]) ? 1U : 0U);
        rules->rules[i].has_guarded_sibling |= rules->rules[i].exposure != PROXY_EXPOSED;
    }
}

static bool in_same_namespace(const struct rule *a, const struct rule *b)
{
    return strncmp(a->route->name, b->route->name, strcspn(a->route->name, "/") + 1) == 0;
}

/* A rule without a policy and without targets stands for a refused route. */
static bool inherits_identity(const struct rule *rule)
{
    return rule->termination != PROXY_PASSTHROUGH &&
           (rule->policy != NULL || rule->target_count != 0);
}

/* The routes of a site may reach one application at different addresses, so each removes the
 * identity headers of all. The first rule of a namespace owns the shared set. */
static void inherit_identity(struct rules *rules, uint32_t first, bool *is_done)
{
    const struct rule *owner = &rules->rules[first];
    struct guarded_headers names = {0};
    for (uint32_t i = 0; i < rules->count; i++) {
        const struct rule *rule = &rules->rules[i];
        bool is_sibling = in_same_namespace(owner, rule);
        is_done[i] |= is_sibling;
        if (is_sibling && rule->policy != NULL) {
            guarded_headers_add_identities(&names, &rule->policy->guarded);
        }
    }
    struct guarded_headers *shared = names.count != 0 ? mem_dup(&names, sizeof(names)) : NULL;
    for (uint32_t i = first; shared != NULL && i < rules->count; i++) {
        struct rule *rule = &rules->rules[i];
        if (inherits_identity(rule) && in_same_namespace(owner, rule)) {
            rule->policy = rule->policy != NULL ? rule->policy : mem_new(sizeof(*rule->policy));
            rule->policy->guarded.inherited = shared;
            rule->policy->guarded.owns_inherited = i == first;
            rule->policy->guarded.has_identity = true;
        }
    }
}

static void inherit_identities(struct rules *rules)
{
    bool *is_done = rules->count > 1 ? mem_array(rules->count, sizeof(*is_done)) : NULL;
    for (uint32_t i = 0; is_done != NULL && i < rules->count; i++) {
        const struct rule *rule = &rules->rules[i];
        if (!is_done[i] && rule->has_guarded_sibling && inherits_identity(rule)) {
            inherit_identity(rules, i, is_done);
        }
    }
    mem_free(is_done);
}

/* A browser sends the cookies of auth.oidc to every path of the host, whoever owns it. */
static void hide_sessions(struct rules *rules)
{
    bool has_sessions = false;
    for (uint32_t i = 0; i < rules->count; i++) {
        const struct rule *rule = &rules->rules[i];
        /* A refused route has no policy, and may have had sessions. */
        has_sessions |=
            rule->policy != NULL ? rule->policy->oidc_id != NULL : rule_needs_credentials(rule);
    }
    for (uint32_t i = 0; has_sessions && i < rules->count; i++) {
        struct rule *rule = &rules->rules[i];
        if (rule->termination != PROXY_PASSTHROUGH &&
            (rule->policy != NULL || rule->target_count != 0)) {
            rule->policy = rule->policy != NULL ? rule->policy : mem_new(sizeof(*rule->policy));
            rule->policy->guarded.hides_sessions = rule->policy->guarded.has_identity = true;
        }
    }
}

/* A failure leaves the host forwarded. Its owners report the error. */
static void add_selectors(struct rule *rule, struct catalog *catalog,
                          const struct proxy_names *from)
{
    struct rules selectors;
    if (from->selector_count == 0 ||
        rules_init(&selectors, catalog, from->selectors, from->selector_count, NULL) != RC_OK) {
        return;
    }
    if (rule->policy == NULL) {
        rule->policy = mem_new(sizeof(*rule->policy));
    }
    rule->policy->selectors = mem_dup(&selectors, sizeof(selectors));
}

int rules_init(struct rules *rules, struct catalog *catalog, const struct proxy_rule *from,
               size_t count, struct err_info *err)
{
    ASSERT(count != 0);
    for (size_t i = 0; i < count; i++) {
        CRASH_SCOPE(from[i].crash_subject);
        int rc = check_rule(&from[i], err);
        if (rc != RC_OK) {
            return rc;
        }
    }
    struct room room;
    *rules = (struct rules){.rules = block_new(from, count, &room)};
    for (size_t i = 0; i < count; i++) {
        CRASH_SCOPE(from[i].crash_subject);
        struct policy *policy = NULL;
        int rc = policy_new(catalog, from[i].route, from[i].policy, &policy, err);
        if (rc != RC_OK) {
            rules_deinit(rules, catalog);
            return rc;
        }
        rule_init(&rules->rules[rules->count++], catalog, &from[i], policy, &room);
        add_selectors(&rules->rules[i], catalog, &from[i].forward_identity);
        rules->matcher_count += from[i].match != NULL;
    }
    mark_guarded_siblings(rules);
    inherit_identities(rules);
    hide_sessions(rules);
    rules->index = index_new(rules, from);
    return RC_OK;
}

void rules_deinit(struct rules *rules, struct catalog *catalog)
{
    if (rules->index != NULL) {
        children_free(&rules->index->root);
        matchers_deinit(&rules->index->matchers);
        MEM_FREE(rules->index);
    }
    for (uint32_t i = 0; i < rules->count; i++) {
        struct rule *rule = &rules->rules[i];
        for (uint32_t j = 0; j < rule->target_count; j++) {
            backend_put(rule->targets[j].backend);
        }
        if (rule->policy != NULL && rule->policy->selectors != NULL) {
            rules_deinit(rule->policy->selectors, catalog);
            mem_free(rule->policy->selectors);
        }
        policy_free(rule->policy);
        tls_target_unref(rule->target);
        client_cert_free(rule->client_cert);
        sticky_free(rule->sticky);
        mem_free(rule->retries);
        forwarding_unref(rule->forward);
        catalog_route_put(catalog, rule->route);
    }
    MEM_FREE(rules->rules);
}

static __attribute__((noinline)) const struct rule *index_match(const struct rules *rules,
                                                                const char *path, size_t len)
{
    const struct rule_index *index = rules->index;
    /* The paths follow the rules in their block; load them while the index is on its way. */
    __builtin_prefetch(rules->rules + rules->count);
    uint32_t low = 0;
    uint32_t high = index->exact_count;
    while (low < high) {
        uint32_t mid = low + (high - low) / 2;
        const struct rule *rule = index->exact[mid];
        if (compare_bytes(rule->path, rule->path_len, path, len) < 0) {
            low = mid + 1;
        } else {
            high = mid;
        }
    }
    if (low < index->exact_count) {
        const struct rule *rule = index->exact[low];
        if (compare_bytes(rule->path, rule->path_len, path, len) == 0) {
            return rule;
        }
    }
    const struct rule_node *node = &index->root;
    const struct rule *best = node->rule;
    const char *segment;
    size_t segment_len;
    size_t pos = 0;
    while (node->child_count != 0 && segment_next(path, len, &pos, &segment, &segment_len)) {
        uint32_t idx;
        if (!child_find(node, segment, segment_len, &idx)) {
            break;
        }
        node = node->children[idx];
        if (node->rule != NULL) {
            best = node->rule;
        }
    }
    return best;
}

const struct rule *rules_match(const struct rules *rules, const char *path, size_t len)
{
    return LIKELY(rules->index == NULL) ? &rules->rules[0] : index_match(rules, path, len);
}

const struct matchers *rules_matchers(const struct rules *rules)
{
    return &rules->index->matchers;
}

struct backend *rule_draw(const struct rule *rule, struct rng *rng)
{
    uint32_t total = rule->target_count != 0 ? rule->targets[rule->target_count - 1].weight_end : 0;
    if (total == 0) {
        return NULL;
    }
    if (rule->target_count == 1) {
        return rule->targets[0].backend;
    }
    uint32_t point = (uint32_t)rng_below(rng, total);
    uint32_t i = 0;
    while (rule->targets[i].weight_end <= point) {
        i++;
    }
    return rule->targets[i].backend;
}
