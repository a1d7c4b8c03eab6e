/*
 * The rules for fields that have no effect, by the type of their message.
 */
#include "proto/validate/no_effect.h"

#include "node/base/mem.h"
#include "node/base/template.h"
#include "proto/check_secrets.h"
#include "proto/codec/json.h"
#include "proto/managed.h"
#include "proto/selector.h"
#include "proto/validate/ineffective.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

enum { QUOTED_MAX = 60 };

#define report(walk, field, ...) spec_walk_report(walk, field, NULL, __VA_ARGS__)

static void report_if(struct spec_walk *walk, bool is_so, const char *field, const char *cause)
{
    if (is_so) {
        report(walk, field, "has no effect %s", cause);
    }
}

/* ---- the variables of other proxies ---- */

/* A name that ends in '_' is a prefix. Other words after a '$' may be meant as text. */
static const struct {
    const char *name;
    const char *own;
} nginx_variables[] = {
    {"host", "host"},
    {"server_name", "host"},
    {"remote_addr", "client.address"},
    {"binary_remote_addr", "client.address"},
    {"remote_port", "client.port"},
    {"server_port", "listener.port"},
    {"scheme", "scheme"},
    {"uri", "path"},
    {"request_uri", "request.target"},
    {"args", "query"},
    {"query_string", "query"},
    {"request_method", "method"},
    {"request_id", "request.id"},
    {"remote_user", "auth.user"},
    {"hostname", "node"},
    {"upstream_addr", "endpoint"},
    {"msec", "time:seconds"},
    {"proxy_add_x_forwarded_for", "forwardedFor"},
    {"ssl_server_name", "tls.serverName"},
    {"ssl_client_", "cert.NAME"},
    {"http_", "request.header.NAME"},
    {"upstream_http_", "response.header.NAME"},
    {"cookie_", "request.cookie.NAME"},
    {"arg_", "request.query.NAME"},
};

static const char *own_variable(const char *name, size_t len)
{
    for (size_t i = 0; i < ARRAY_LEN(nginx_variables); i++) {
        const char *known = nginx_variables[i].name;
        size_t known_len = strlen(known);
        if ((known[known_len - 1] == '_' ? len > known_len : len == known_len) &&
            strncmp(name, known, known_len) == 0) {
            return nginx_variables[i].own;
        }
    }
    return NULL;
}

/* "$1" as a word of its own, unlike "$15", "$1.50" and the "$2y$" of a password hash. */
static bool is_group(const char *at, size_t len)
{
    return len == 1 && at[0] >= '1' && at[0] <= '9' && at[1] != '$' &&
           !((at[1] == '.' || at[1] == ',') && isdigit((unsigned char)at[2]));
}

/* For a text in which '$' is an ordinary character. Returns whether it has reported the text. */
static bool check_foreign_variables(struct spec_walk *walk, const char *field, const char *text)
{
    for (const char *at = text != NULL ? strchr(text, '$') : NULL; at != NULL;
         at = strchr(at + 1, '$')) {
        const char *name = at + 1 + (at[1] == '{');
        size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_");
        const char *own = own_variable(name, len);
        if (own != NULL) {
            report(walk, field, "has $%.*s, which is plain text here; write %%{%s}",
                   (int)MIN(len, (size_t)QUOTED_MAX), name, own);
            return true;
        }
        if (is_group(name, len)) {
            report(walk, field,
                   "has $%c, which is plain text here; a group of a Regex condition in "
                   "match.values is %%{match.0.%c}",
                   name[0], name[0]);
            return true;
        }
    }
    if (text != NULL && strstr(text, "{http.") != NULL) {
        report(walk, field,
               "has {http...}, which is plain text here; variables look like %%{host}");
        return true;
    }
    return false;
}

static void check_literal(struct spec_walk *walk, const char *field, const char *text)
{
    if (text != NULL && strstr(text, "%{") != NULL && template_variables(strstr(text, "%{")) != 0) {
        report(walk, field, "is sent as it is, so its variables are not replaced");
    }
}

/* ---- the rules ---- */

/* The timeouts that only an endpoint can exceed. */
static const char *const endpoint_timeouts[] = {"connect", "queue", "server", "serverFin",
                                                "tunnel"};

static void check_local_route(struct spec_walk *walk, const Skein__RouteSpec *spec,
                              const char *cause)
{
    const Skein__Retries *retries = spec->retries;
    report_if(walk, spec->sticky != NULL, "sticky", cause);
    report_if(walk, retries != NULL && !(retries->has_attempts && retries->attempts == 0),
              "retries", cause);
    for (size_t i = 0; spec->timeouts != NULL && i < ARRAY_LEN(endpoint_timeouts); i++) {
        const char *name = endpoint_timeouts[i];
        size_t count = 0;
        (void)message_field_values(
            &spec->timeouts->base,
            json_find_field(&skein__timeouts__descriptor, name, strlen(name)), &count);
        char field[32];
        (void)snprintf(field, sizeof(field), "timeouts.%s", name);
        report_if(walk, count != 0, field, cause);
    }
}

static void check_route(struct spec_walk *walk, const void *message)
{
    const Skein__RouteSpec *spec = message;
    const uint64_t constants = TEMPLATE_BIT(TEMPLATE_LITERAL) | TEMPLATE_BIT(TEMPLATE_ROUTE) |
                               TEMPLATE_BIT(TEMPLATE_NAMESPACE) | TEMPLATE_BIT(TEMPLATE_BACKEND);
    if (spec->hash_key != NULL && spec->hash_key[0] != '\0' &&
        (template_variables(spec->hash_key) & ~constants) == 0) {
        report(walk, "hashKey",
               "is the same for every request, so one endpoint gets them all; use a variable such "
               "as %%{path} or %%{request.cookie.NAME}");
    }
    (void)check_foreign_variables(walk, "hashKey", spec->hash_key);
}

static void check_header(struct spec_walk *walk, const void *message)
{
    const Skein__HeaderAction *edit = message;
    if (edit->match == NULL) {
        (void)check_foreign_variables(walk, "value", edit->value);
    }
}

static void check_unique_id(struct spec_walk *walk, const void *message)
{
    const char *format = ((const Skein__UniqueId *)message)->format;
    if (format != NULL && !check_foreign_variables(walk, "format", format) &&
        (template_variables(format) & ~TEMPLATE_BIT(TEMPLATE_LITERAL)) == 0) {
        report(walk, "format", "is the same for every request; use %%{random}");
    }
}

static void check_response(struct spec_walk *walk, const void *message)
{
    check_literal(walk, "body", ((const Skein__FixedResponse *)message)->body);
}

static void check_page(struct spec_walk *walk, const void *message)
{
    check_literal(walk, "body", ((const Skein__ErrorPage *)message)->body);
}

static void check_hash(struct spec_walk *walk, const void *message)
{
    const char *name = ((const Skein__Hash *)message)->name;
    if (name != NULL && (name[0] == '$' || strstr(name, "%{") != NULL)) {
        report(walk, "name", "is the plain name of a header, cookie or parameter, not a variable");
    }
}

static void check_probe_secrets(struct spec_walk *walk, const void *message)
{
    const char *name = check_secrets_find_missing(message);
    if (name != NULL) {
        spec_walk_report(walk, "headers", NULL,
                         "lacks the value of %.80s, so probes may fail; exports omit secrets",
                         name);
    }
}

static void check_backend(struct spec_walk *walk, const void *message)
{
    const Skein__BackendSpec *spec = message;
    const Skein__BackendLimits *limits = spec->limits;
    const Skein__HealthCheck *check = spec->health_check;
    bool is_udp = spec->has_protocol && spec->protocol == SKEIN__BACKEND_SPEC__PROTOCOL__Udp;
    report_if(walk, is_udp && spec->lenient_responses && check == NULL, "lenientResponses",
              "with protocol: Udp");
    report_if(walk, is_udp && spec->send_continue, "sendContinue", "with protocol: Udp");
    report_if(walk,
              limits != NULL && limits->overflow_to_backups &&
                  !limits->has_connections_per_endpoint && !limits->has_requests_per_endpoint,
              "limits.overflowToBackups", "without connectionsPerEndpoint or requestsPerEndpoint");
    report_if(walk,
              limits != NULL && limits->queue_timeout != NULL && limits->has_queue &&
                  limits->queue == 0,
              "limits.queueTimeout", "with queue: 0");
    report_if(walk,
              spec->pool != NULL && spec->pool->idle_timeout != NULL &&
                  spec->pool->has_idle_per_endpoint && spec->pool->idle_per_endpoint == 0,
              "pool.idleTimeout", "with idlePerEndpoint: 0");
    report_if(walk,
              check != NULL && check->has_type && check->type == SKEIN__HEALTH_CHECK__TYPE__None &&
                  (check->interval != NULL || check->timeout != NULL || check->has_rise ||
                   check->has_fall),
              "healthCheck", "with type: None, whatever its times and counts are");
}

static void check_retries(struct spec_walk *walk, const void *message)
{
    const Skein__Retries *retries = message;
    bool is_off = retries->has_attempts && retries->attempts == 0;
    report_if(walk, is_off && retries->backoff != NULL, "backoff", "with attempts: 0");
    report_if(walk, is_off && retries->within != NULL, "within", "with attempts: 0");
}

static const struct spec_rule rules[] = {
    {&skein__route_spec__descriptor, check_route},
    {&skein__header_action__descriptor, check_header},
    {&skein__unique_id__descriptor, check_unique_id},
    {&skein__fixed_response__descriptor, check_response},
    {&skein__error_page__descriptor, check_page},
    {&skein__hash__descriptor, check_hash},
    {&skein__backend_spec__descriptor, check_backend},
    {&skein__health_check__descriptor, check_probe_secrets},
    {&skein__retries__descriptor, check_retries},
    {0},
};

struct receiver {
    const struct object *object;
    void (*warn)(const struct object *object, char *text);
    size_t count;
};

static void on_finding(void *context, const struct spec_finding *finding)
{
    struct receiver *receiver = context;
    if (receiver->count++ < NO_EFFECT_WARNINGS_MAX) {
        receiver->warn(receiver->object, mem_printf("%s %s", finding->path, finding->text));
    }
}

void no_effect_warnings(const struct object *object,
                        void (*warn)(const struct object *object, char *text))
{
    struct receiver receiver = {object, warn, 0};
    ineffective_find(object->message, on_finding, &receiver);
    spec_walk_run(&(struct spec_walk){rules, on_finding, &receiver, "spec"}, object->message->spec);
}

void no_effect_route_warnings(const struct object *route, const Skein__RouteSpec *spec,
                              void (*warn)(const struct object *object, char *text))
{
    struct spec_walk walk = {rules, on_finding, &(struct receiver){route, warn, 0}, "spec"};
    /* A translator gives the same defaults to all its Routes, and its user cannot remove them. */
    const Skein__Metadata *metadata = route->message->metadata;
    bool is_translated =
        labels_find(metadata->labels, metadata->n_labels, OWNER_LABEL) != NULL ||
        labels_find(metadata->annotations, metadata->n_annotations, SOURCE_ANNOTATION) != NULL;
    if (!is_translated && (spec->respond != NULL || spec->redirect != NULL)) {
        check_local_route(&walk, spec, spec->respond != NULL ? "with respond" : "with redirect");
    }
}
