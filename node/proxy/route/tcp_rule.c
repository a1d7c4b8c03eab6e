/*
 * Rules for TCP connections; see tcp_rule.h.
 */
#include "node/proxy/route/tcp_rule.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/proxy/route/catalog.h"

#include <string.h>

void tcp_rule_ref(struct tcp_rule *rule)
{
    refcnt_get(&rule->refs);
}

static void rule_release(struct qsbr_node *node)
{
    struct tcp_rule *rule = CONTAINER_OF(node, struct tcp_rule, retired);
    rules_deinit(&rule->rules, rule->catalog);
    catalog_route_put(rule->catalog, rule->route);
    mem_free(rule);
}

void tcp_rule_unref(struct tcp_rule *rule)
{
    if (rule != NULL && refcnt_put(&rule->refs)) {
        qsbr_post_mt(&rule->catalog->qsbr, &rule->retired, rule_release);
    }
}

uint64_t proxy_route_identity(const char *route, bool is_tcp_route)
{
    uint64_t identity = hash_sip64(0, 0, route, strlen(route));
    return is_tcp_route ? tcp_route_identity(identity) : identity;
}

int tcp_rule_new(struct catalog *catalog, const struct proxy_tcp *tcp, struct tcp_rule **ret_rule,
                 struct err_info *err)
{
    /* Limits go by the name, and an HTTP route may have the same one. */
    char *name = mem_printf("tcp %s", tcp->route);
    const struct proxy_rule from = {
        .route = name,
        .path = "",
        .path_type = PATH_PREFIX,
        .targets = tcp->targets,
        .target_count = tcp->target_count,
        .timeouts = tcp->timeouts,
        .policy = tcp->policy,
        .forward = tcp->forward,
        .forward_refuse = tcp->forward_refuse,
    };
    struct tcp_rule *rule = mem_new(sizeof(*rule));
    int rc = rules_init(&rule->rules, catalog, &from, 1, err);
    mem_free(name);
    if (rc != RC_OK) {
        mem_free(rule);
        return rc;
    }
    rule->catalog = catalog;
    rule->route = catalog_route(catalog, tcp->route);
    if (tcp->policy != NULL) {
        rule->log_off = tcp->policy->access_log_off;
        rule->retries_set = tcp->policy->retries.set;
        rule->retries = tcp->policy->retries.attempts;
    }
    refcnt_init(&rule->refs);
    *ret_rule = rule;
    return RC_OK;
}
