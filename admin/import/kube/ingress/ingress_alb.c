/*
 * The annotations of the AWS Load Balancer Controller. ingress_foreign.c describes the policy.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "proto/codec/json.h"
#include "proto/codec/manifest.h"

#include <stdlib.h>

#define ALB "alb.ingress.kubernetes.io/"

static const struct annotation_rule check_rules[] = {
    {ALB "healthcheck-path", AS_TEXT, "path"},
    {ALB "healthcheck-interval-seconds", AS_SECONDS, "interval"},
    {ALB "healthcheck-timeout-seconds", AS_SECONDS, "timeout"},
    {ALB "healthy-threshold-count", AS_LIMIT, "rise"},
    {ALB "unhealthy-threshold-count", AS_LIMIT, "fall"},
    {ALB "success-codes", AS_LIST, "statuses"},
    {0},
};

static const char *group_key(const struct source *source)
{
    const char *name = kube_annotation_text(source, ALB "group.name");
    return kube_printf(source->kube, "alb group %s", text_or(name, source->id));
}

void ingress_join_alb_group(struct source *source)
{
    KUBE_EACH_MEMBER(name, value, value_at(source->object, "metadata.annotations"))
    {
        if (source->controller == CONTROLLER_ALB && after(name, ALB) != NULL &&
            kube_is_listed("scheme ssl-redirect load-balancer-attributes inbound-cidrs waf* "
                           "web-acl-id security-group* ssl-policy mutual-authentication",
                           name + strlen(ALB), "")) {
            (void)json_object_set(graph_publish(source->kube->graph, group_key(source)), name,
                                  value);
        }
    }
}

/* The annotations of the load balancer and its listeners apply to all Ingresses of the group. */
static void inherit_from_group(struct source *source)
{
    json_t *facts = graph_facts(source->kube->graph, group_key(source));
    source->inherited = kube_keep(source->kube, json_object());
    KUBE_EACH_MEMBER(id, fact, facts)
    {
        KUBE_EACH_MEMBER(name, value, fact)
        {
            if (*kube_annotation_text(source, name) == '\0') {
                (void)json_object_set(source->inherited, name, value);
                (void)json_object_set(source->unread, name, value);
            }
        }
    }
}

bool ingress_shares_alb(const struct source *left, const struct source *right)
{
    return text_is(group_key(left), group_key(right));
}

int ingress_compare_alb(const void *left, const void *right)
{
    const struct source *a = left;
    const struct source *b = right;
    long a_order = strtol(kube_annotation_text(a, ALB "group.order"), NULL, 10);
    long b_order = strtol(kube_annotation_text(b, ALB "group.order"), NULL, 10);
    return a_order == b_order ? strcmp(a->id, b->id) : a_order < b_order ? -1 : 1;
}

void ingress_sort_alb(struct kube *kube)
{
    size_t count = 0;
    while (count < kube->source_count && kube->sources[count].controller == CONTROLLER_ALB) {
        count++;
    }
    if (count < 2 || count < kube->source_count) {
        return;
    }
    qsort(kube->sources, count, sizeof(*kube->sources), ingress_compare_alb);
    /* A redirect of all paths also comes before the rules of later Ingresses. */
    const struct source *first = NULL;
    for (struct source *source = kube->sources; source < kube->sources + count; source++) {
        if (first != NULL && ingress_shares_alb(first, source)) {
            kube_set_text(source->policy, "redirects", "always");
            kube_set(source->policy, "redirectStatus",
                     json_incref(value_at(first->policy, "redirectStatus")));
        } else if (text_at_is(source->policy, "redirects", "always") &&
                   !ingress_is_on(source, "noHttp")) {
            first = source;
        }
    }
}

/* Returns the JSON text of an annotation in the form of source objects, or NULL. */
static json_t *parse_json(struct kube *kube, const json_t *value)
{
    struct err_info err = {0};
    json_t *parsed = NULL;
    if (json_parse(text_of(value), strlen(text_of(value)), &parsed, &err) != RC_OK) {
        return NULL;
    }
    return kube_keep(kube, kube_normalise(kube_keep(kube, parsed)));
}

static void read_ports(struct source *source)
{
    const json_t *value = kube_annotation(source, ALB "listen-ports");
    const json_t *ports = parse_json(source->kube, value);
    bool https = value == NULL && kube_annotation(source, ALB "certificate-arn") != NULL;
    bool http = value == NULL && !https;
    bool valid = value == NULL || json_array_size(ports) > 0;
    KUBE_EACH(port, ports)
    {
        bool is_http = text_at_is(port, "HTTP", "80");
        bool is_https = text_at_is(port, "HTTPS", "443");
        valid &= (is_http || is_https) && json_object_size(port) == (size_t)is_http + is_https;
        http |= is_http;
        https |= is_https;
    }
    const json_t *redirect = kube_annotation(source, ALB "ssl-redirect");
    if (!valid || (redirect != NULL && !text_is(text_of(redirect), "443"))) {
        kube_report(source, KUBE_BLOCK, valid ? redirect : value,
                    "%s: only HTTP on port 80 and HTTPS on port 443 can be translated",
                    valid ? "ssl-redirect" : "listen-ports");
    }
    https |= value == NULL && *kube_annotation_text(source, ALB "ssl-redirect") != '\0';
    kube_set(source->policy, "noHttp", json_boolean(!http));
    kube_set(source->policy, "noHttps", json_boolean(!https));
    kube_set_text(source->policy, "redirects", redirect != NULL ? "always" : "");
}

static void read_attribute(struct source *source, const json_t *at, const char *item)
{
    static const char harmless[] =
        "access_logs.* connection_logs.* deletion_protection.enabled deregistration_delay.* "
        "load_balancing.cross_zone.enabled routing.http2.enabled client_keep_alive.seconds "
        "stickiness.enabled=false stickiness.type=lb_cookie slow_start.duration_seconds=0 "
        "load_balancing.algorithm.type=round_robin routing.http.preserve_host_header.enabled";
    const char *equals = strchrnul(item, '=');
    const char *key = kube_prefix(source->kube, item, equals - item);
    const char *value = equals + (*equals == '=');
    const char *seconds = kube_printf(source->kube, "%ss", value);
    json_t *policy = source->policy;
    if (text_is(key, "idle_timeout.timeout_seconds")) {
        kube_set_text(policy, "route.timeouts.server", seconds);
        kube_set_text(policy, "route.timeouts.tunnel", seconds);
    } else if (text_is(item, "stickiness.enabled=true")) {
        kube_set_text(policy, "route.sticky.cookie", "AWSALB");
    } else if (text_is(key, "stickiness.lb_cookie.duration_seconds")) {
        kube_set_text(policy, "cookieAge", seconds);
    } else if (text_is(item, "load_balancing.algorithm.type=least_outstanding_requests")) {
        kube_set_text(policy, "backend.balance", "LeastConn");
    } else if (text_is(item, "routing.http.drop_invalid_header_fields.enabled=true")) {
        kube_set(policy, "route.dropUnusualHeaders", json_true());
    } else if (!kube_is_listed(harmless, key, value)) {
        kube_report(source, KUBE_BLOCK, at, "the attribute %s cannot be translated", item);
    }
}

static void read_attributes(struct source *source, const char *name)
{
    const json_t *value = kube_annotation(source, name);
    const json_t *items = kube_list(source->kube, text_of(value));
    KUBE_EACH(item, items)
    {
        read_attribute(source, value, text_of(item));
    }
}

static void read_target_group(struct source *source)
{
    json_t *backend = value_at(source->policy, "backend");
    json_t *check = json_pack("{ss ss s[s] ss si si}", "type", "Http", "path", "/", "statuses",
                              "200", "interval", "15s", "rise", 2, "fall", 2);
    kube_set(backend, "healthCheck", check);
    kube_set(backend, "panicPercent", json_integer(1)); /* an ALB uses all targets if all fail */
    kube_map_annotations(source, check_rules, check);
    const char *protocol =
        text_or(text_of(kube_annotation(source, ALB "backend-protocol")), "HTTP");
    const char *probe =
        text_or(text_of(kube_annotation(source, ALB "healthcheck-protocol")), protocol);
    const char *port = text_of(kube_annotation(source, ALB "healthcheck-port"));
    const json_t *version = kube_annotation(source, ALB "backend-protocol-version");
    kube_set_text(backend, "tls.verify", text_is(protocol, "HTTPS") ? "Skip" : "");
    kube_set_text(backend, "protocol", text_is(text_of(version), "HTTP2") ? "Http2" : "");
    if (!kube_is_listed("HTTP HTTPS", protocol, "") || !text_is(probe, protocol) ||
        !kube_is_listed("HTTP1 HTTP2", text_or(text_of(version), "HTTP1"), "")) {
        kube_report(source, KUBE_BLOCK, version,
                    "backend-protocol, backend-protocol-version and healthcheck-protocol: only "
                    "HTTP or HTTPS for both requests and checks can be translated");
    }
    if (!text_is(text_or(port, "traffic-port"), "traffic-port")) {
        kube_set_text(check, "port", port);
    }
}

static json_t *action_of(struct source *source, const json_t *backend)
{
    struct service_ref service = ingress_service(source, backend);
    if (source->controller != CONTROLLER_ALB || !text_is(service.port, "use-annotation")) {
        return NULL;
    }
    json_t *action = parse_json(
        source->kube,
        kube_annotation(source, kube_printf(source->kube, ALB "actions.%s", service.name)));
    return action != NULL ? action : kube_keep(source->kube, json_object());
}

/* The keys of an action may start in either case. */
static const json_t *member(const json_t *object, const char *key)
{
    KUBE_EACH_MEMBER(name, value, unconst(object))
    {
        if (strcasecmp(name, key) == 0) {
            return value;
        }
    }
    return NULL;
}

bool ingress_is_alb_redirect(struct source *source, const json_t *path)
{
    const json_t *config = member(action_of(source, value_at(path, "backend")), "redirectConfig");
    const char *text = text_or(text_at(path, "path"), "/*");
    return json_object_size(config) == 3 && text_is(text_of(member(config, "protocol")), "HTTPS") &&
           text_is(text_of(member(config, "port")), "443") &&
           kube_is_listed("HTTP_30[12]", text_of(member(config, "statusCode")), "") &&
           (text_is(text, "/*") || (text_is(text, "/") && text_at_is(path, "pathType", "Prefix")));
}

void ingress_apply_alb_action(struct source *source, const json_t *backend, json_t *spec)
{
    const json_t *action = action_of(source, backend);
    const json_t *fixed = member(action, "fixedResponseConfig");
    if (action != NULL && fixed == NULL) {
        kube_report(source, KUBE_BLOCK, backend,
                    "action %s cannot be translated: expected a fixed response, or a redirect to "
                    "HTTPS in the first path",
                    ingress_service(source, backend).name);
    } else if (fixed != NULL) {
        kube_set_text(spec, "respond.status", text_or(text_of(member(fixed, "statusCode")), "?"));
        kube_set_text(spec, "respond.contentType", text_of(member(fixed, "contentType")));
        kube_set_text(spec, "respond.body", text_of(member(fixed, "messageBody")));
    }
}

static void read_actions(struct source *source)
{
    json_t *rules = unconst(ingress_rules(source));
    json_t *leading = json_array_get(ingress_all_rules(source), 0);
    if (*text_at(leading, "host") == '\0') {
        (void)json_array_append(rules, leading); /* it comes before the rules of every host */
    }
    KUBE_EACH(rule, rules)
    {
        const json_t *first = json_array_get(value_at(rule, "http.paths"), 0);
        if (ingress_is_alb_redirect(source, first)) {
            const json_t *action = action_of(source, value_at(first, "backend"));
            const char *code = text_of(member(member(action, "redirectConfig"), "statusCode"));
            kube_set_text(source->policy, "redirects", "always");
            kube_set_text(source->policy, "redirectStatus", code + strlen("HTTP_"));
        }
    }
    KUBE_EACH_MEMBER(name, value, value_at(source->object, "metadata.annotations"))
    {
        if (kube_is_listed(ALB "actions.*", name, "")) {
            (void)kube_annotation(source, name); /* it takes effect only through a path */
        }
    }
}

void ingress_read_alb(struct source *source)
{
    inherit_from_group(source);
    const json_t *scheme = kube_annotation(source, ALB "scheme");
    if (!text_is(text_of(scheme), "internet-facing")) {
        kube_report(source, KUBE_BLOCK, scheme,
                    "the load balancer is internal; if only internal clients can reach the nodes, "
                    "set " ALB "scheme to internet-facing in the input");
    }
    (void)kube_annotation(source, ALB "group.name"); /* these two are read elsewhere */
    (void)kube_annotation(source, ALB "group.order");
    read_ports(source);
    read_actions(source);
    read_target_group(source);
    read_attributes(source, ALB "load-balancer-attributes");
    read_attributes(source, ALB "target-group-attributes");
    if (value_at(source->policy, "route.sticky") != NULL) {
        kube_set_text(source->policy, "route.sticky.maxAge",
                      text_or(text_at(source->policy, "cookieAge"), "1d"));
    }
}
