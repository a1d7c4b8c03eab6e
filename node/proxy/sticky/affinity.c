/*
 * Sticky cookies and hash keys; see affinity.h.
 */
#include "node/proxy/sticky/affinity.h"

#include "node/base/base64.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/http/cookie.h"
#include "node/http/h1_edit.h"
#include "node/proxy/route/balance.h"
#include "node/proxy/route/rules.h"

#include <stdio.h>

enum { TOKEN_TEXT_LEN = PROXY_TOKEN_BYTES * 4 / 3 };

/* ---- tokens as text: base64url without padding (RFC 4648 5) ---- */

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

static void token_format(const uint8_t token[PROXY_TOKEN_BYTES], char out[TOKEN_TEXT_LEN])
{
    for (size_t i = 0; i < PROXY_TOKEN_BYTES / 3; i++) {
        uint32_t bits =
            (uint32_t)token[3 * i] << 16 | (uint32_t)token[3 * i + 1] << 8 | token[3 * i + 2];
        for (size_t j = 0; j < 4; j++) {
            out[4 * i + j] = digits[bits >> (18 - 6 * j) & 63];
        }
    }
}

static bool token_parse(struct template_value text, uint8_t ret_token[PROXY_TOKEN_BYTES])
{
    size_t len = 0;
    return text.len == TOKEN_TEXT_LEN &&
           base64url_decode(text.at, text.len, ret_token, PROXY_TOKEN_BYTES, &len);
}

/* ---- cookies of a request (RFC 6265 4.2.1) ---- */

static bool is_named(const struct cookie *cookie, const char *name, size_t len)
{
    return cookie->name.len == len && memcmp(cookie->name.at, name, len) == 0;
}

static struct template_value field_value(const struct h1_field *field, const char *bytes)
{
    return (struct template_value){.at = bytes + field->value.off, .len = field->value.len};
}

/* The first cookie of this name. */
static struct template_value find_cookie(const struct exchange_request *request, const char *name,
                                         size_t len)
{
    return cookie_find(request->message.head, request->message.bytes, name, len);
}

bool affinity_read_cookie(const struct exchange_request *request, const char *name, struct buf *out)
{
    struct template_value value = find_cookie(request, name, strlen(name));
    if (value.at != NULL) {
        (void)buf_put(out, value.at, value.len);
    }
    return value.at != NULL;
}

static struct template_value find_header(const struct exchange_request *request, const char *name)
{
    const struct h1_head *head = request->message.head;
    size_t len = strlen(name);
    for (uint32_t i = 0; i < head->field_count; i++) {
        const struct h1_field *field = &head->fields[i];
        if (h1_field_is(field, request->message.bytes, name, len)) {
            return field_value(field, request->message.bytes);
        }
    }
    return (struct template_value){0};
}

/* ---- the sticky cookie or header ---- */

/* The endpoint that the client's cookie stands for, among all backends of the rule. */
static struct backend *find_holder(struct exchange *exchange,
                                   const struct exchange_request *request)
{
    const struct rule *rule = exchange->rule;
    const struct sticky *sticky = rule->sticky;
    struct template_value text = sticky->is_header
                                     ? find_header(request, sticky->cookie)
                                     : find_cookie(request, sticky->cookie, sticky->cookie_len);
    uint8_t token[PROXY_TOKEN_BYTES];
    if (text.at == NULL || !token_parse(text, token)) {
        return NULL;
    }
    for (uint32_t i = 0; i < rule->target_count; i++) {
        struct backend *backend = rule->targets[i].backend;
        struct endpoint *endpoint = set_find_token(backend_endpoints(backend), token);
        if (endpoint != NULL) {
            uint8_t current[PROXY_TOKEN_BYTES];
            endpoint_token(endpoint, current);
            exchange->token_is_old = memcmp(token, current, sizeof(token)) != 0;
            endpoint_ref(endpoint);
            exchange->wanted = endpoint;
            return backend;
        }
    }
    return NULL;
}

static bool has_nobody(const struct backend *backend)
{
    return backend_endpoints(backend)->usable_count == 0;
}

/* Instead of one that has nobody: by weight among those that have somebody. */
static struct backend *draw_other(const struct rule *rule, struct rng *rng)
{
    uint32_t total = 0;
    uint32_t before = 0;
    struct backend *drawn = NULL;
    for (uint32_t i = 0; i < rule->target_count; i++) {
        const struct rule_target *target = &rule->targets[i];
        uint32_t weight = target->weight_end - before;
        before = target->weight_end;
        if (weight == 0 || has_nobody(target->backend)) {
            continue;
        }
        total += weight;
        if (rng_below(rng, total) < weight) {
            drawn = target->backend;
        }
    }
    return drawn;
}

struct backend *affinity_backend(struct exchange *exchange, const struct exchange_request *request)
{
    struct worker *worker = exchange->worker;
    const struct rule *rule = exchange->rule;
    worker_online(worker);
    if (rule->sticky != NULL) {
        exchange->secure = exchange->secure || request->peer->secure;
        struct backend *held = find_holder(exchange, request);
        if (held != NULL) {
            return held;
        }
    }
    struct backend *backend = rule_draw(rule, &worker->io.rng);
    if (backend != NULL && rule->target_count > 1 && UNLIKELY(has_nobody(backend))) {
        struct backend *other = draw_other(rule, &worker->io.rng);
        return other != NULL ? other : backend;
    }
    return backend;
}

void affinity_hide_cookie(struct exchange *exchange, const struct exchange_request *request,
                          struct buf *lines)
{
    const struct sticky *sticky = exchange->rule->sticky;
    struct h1_head *head = request->message.head;
    if (sticky->is_header) {
        h1_drop_named(head, request->message.bytes, sticky->cookie, sticky->cookie_len);
        return;
    }
    for (uint32_t i = 0; (head->present & H1_BIT(H1_COOKIE)) != 0 && i < head->field_count; i++) {
        struct h1_field *field = &head->fields[i];
        if (field->id != H1_COOKIE || field->drop || field->hop) {
            continue; /* none, or it does not go out anyway */
        }
        struct template_value text = field_value(field, request->message.bytes);
        struct cookie cookie;
        size_t cursor = 0;
        while (!field->drop && cookie_next(text, &cursor, &cookie)) {
            field->drop = is_named(&cookie, sticky->cookie, sticky->cookie_len);
        }
        if (!field->drop) {
            continue;
        }
        size_t mark = SIZE_MAX;
        for (cursor = 0; cookie_next(text, &cursor, &cookie);) {
            if (!is_named(&cookie, sticky->cookie, sticky->cookie_len)) {
                if (mark == SIZE_MAX) {
                    mark = http_fields_open(lines, "Cookie");
                } else {
                    (void)buf_puts(lines, "; ");
                }
                (void)buf_put(lines, cookie.pair.at, cookie.pair.len);
            }
        }
        if (mark != SIZE_MAX) {
            http_fields_close(lines, mark);
        }
    }
}

/* A response from the cache has no endpoint. A new client of a route with several backends still
 * has to stay with the one whose response it gets. */
static struct endpoint *endpoint_to_hold(const struct exchange *exchange)
{
    if (exchange->endpoint != NULL || !exchange->has_source || exchange->wanted != NULL ||
        exchange->rule->target_count < 2) {
        return exchange->endpoint;
    }
    worker_online(exchange->worker);
    const struct endpoint_set *set = backend_endpoints(exchange->backend);
    uint64_t drawn = rng_below(&exchange->worker->io.rng, MAX(set->weight_total, 1U));
    for (uint32_t i = 0; i < set->usable_count; i++) {
        if (drawn < set->entries[i].weight_end) {
            return set->entries[i].endpoint;
        }
    }
    return NULL;
}

void affinity_set_cookie(const struct exchange *exchange, struct buf *lines)
{
    static const uint8_t none[PROXY_TOKEN_BYTES];
    const struct sticky *sticky = exchange->rule->sticky;
    uint8_t token[PROXY_TOKEN_BYTES];
    struct endpoint *endpoint = endpoint_to_hold(exchange);
    bool held = endpoint == exchange->wanted && !exchange->token_is_old;
    if (endpoint == NULL || held) {
        return;
    }
    endpoint_token(endpoint, token);
    if (memcmp(token, none, sizeof(token)) == 0) {
        return;
    }
    char text[TOKEN_TEXT_LEN];
    token_format(token, text);
    bool secure = sticky->secure_by_scheme && exchange->secure;
    size_t mark = http_fields_open(lines, sticky->is_header ? sticky->cookie : "Set-Cookie");
    if (sticky->is_header) {
        (void)buf_put(lines, text, TOKEN_TEXT_LEN);
    } else {
        (void)buf_printf(lines, "%s=%.*s%s%s", sticky->cookie, (int)TOKEN_TEXT_LEN, text,
                         sticky->attributes, secure ? "; Secure" : "");
    }
    http_fields_close(lines, mark);
    /* A shared cache must not give one client's token to another. */
    http_fields_add(lines, "Cache-Control", "private");
}

/* ---- hash keys ---- */

/* The kind is a part of the key: a path is not a host. Fixed: all nodes have to agree. */
static uint64_t key_of(enum proxy_hash_on on, const void *bytes, size_t len)
{
    return hash_sip64((uint64_t)on, UINT64_C(0x736b65696e6b6579), bytes, len);
}

uint64_t affinity_client_key(const struct addr *client)
{
    return client->sa.sa_family == AF_INET6
               ? key_of(PROXY_HASH_CLIENT, &client->in6.sin6_addr, sizeof(struct in6_addr))
               : key_of(PROXY_HASH_CLIENT, &client->in4.sin_addr, sizeof(struct in_addr));
}

static struct template_value find_parameter(const struct exchange_request *request,
                                            const char *name)
{
    const struct h1_head *head = request->message.head;
    const char *query = request->message.bytes + head->query.off;
    size_t cursor = 0;
    size_t len = strlen(name);
    struct uri_param param;
    while (head->has_query && uri_query_next(query, head->query.len, &cursor, &param)) {
        if (param.name_len == len && memcmp(param.name, name, len) == 0) {
            return (struct template_value){.at = param.value, .len = param.value_len};
        }
    }
    return (struct template_value){0};
}

/* Empty: the client's address is the key. */
static struct template_value find_key(const struct proxy_backend *policy,
                                      const struct exchange_request *request,
                                      struct template_value path)
{
    const char *name = policy->hash_name != NULL ? policy->hash_name : "";
    switch (policy->hash_on) {
    case PROXY_HASH_CLIENT:
        break;
    case PROXY_HASH_HEADER:
        return find_header(request, name);
    case PROXY_HASH_COOKIE:
        return find_cookie(request, name, strlen(name));
    case PROXY_HASH_QUERY:
        return find_parameter(request, name);
    case PROXY_HASH_PATH:
        return path;
    case PROXY_HASH_HOST:
        return (struct template_value){.at = request->message.head->host_name,
                                       .len = request->message.head->host_name_len};
    }
    return (struct template_value){0};
}

static __attribute__((noinline)) void hash_request(struct exchange *exchange,
                                                   const struct exchange_request *request,
                                                   const struct uri_path *path,
                                                   const struct proxy_backend *policy)
{
    struct template_value key =
        find_key(policy, request, (struct template_value){.at = path->at, .len = path->len});
    exchange->hash = key.len == 0 ? affinity_client_key(&exchange->client_addr)
                                  : key_of(policy->hash_on, key.at, key.len);
}

void affinity_key(struct exchange *exchange, const struct exchange_request *request,
                  const struct uri_path *path)
{
    const struct proxy_backend *policy = &backend_endpoints(exchange->backend)->policy;
    if (UNLIKELY(policy->balance == BALANCE_HASH)) {
        hash_request(exchange, request, path, policy);
    }
}

/* ---- the same, asked by people ---- */

enum proxy_bound backend_bound(const struct backend *backend, const struct proxy_binding *binding,
                               struct endpoint_addr *ret_addr)
{
    const struct endpoint_set *set = backend_endpoints(backend);
    const struct exchange_request request = {
        .message = {.head = unconst(binding->head), .bytes = binding->bytes}};
    uint64_t turn = 0;
    struct balance_ask ask = {.turn = &turn, .now_ms = time_mono_ms()};
    if (binding->cookie != NULL) {
        struct template_value text =
            binding->is_header ? find_header(&request, binding->cookie)
                               : find_cookie(&request, binding->cookie, strlen(binding->cookie));
        uint8_t token[PROXY_TOKEN_BYTES];
        struct endpoint *endpoint =
            text.at != NULL && token_parse(text, token) ? set_find_token(set, token) : NULL;
        if (endpoint != NULL && balance_can_hold(set, endpoint, &ask)) {
            *ret_addr = endpoint_addr_of(endpoint);
            return PROXY_BOUND_COOKIE;
        }
    }
    bool full = false;
    const struct endpoint *first =
        set->policy.balance == BALANCE_FIRST ? balance_pick(set, &ask, &full) : NULL;
    if (first != NULL) {
        *ret_addr = endpoint_addr_of(first);
        return PROXY_BOUND_FIRST;
    }
    if (set->policy.balance != BALANCE_HASH) {
        return PROXY_UNBOUND;
    }
    struct template_value path = {.at = binding->path, .len = strlen(binding->path)};
    struct template_value key = find_key(&set->policy, &request, path);
    if (key.len == 0 && binding->client == NULL) {
        return PROXY_UNBOUND;
    }
    ask.hash = key.len == 0 ? affinity_client_key(binding->client)
                            : key_of(set->policy.hash_on, key.at, key.len);
    set = balance_tier(set, &ask);
    if (backend_panics(backend) && backend->available != 0) {
        ask.scope = BALANCE_SERVING; /* as in balance_in_panic, apart from its trials */
    }
    const struct set_entry *entry =
        set->ordered ? balance_first(set, &ask) : balance_by_hash(set, &ask);
    if (entry == NULL) {
        return PROXY_UNBOUND;
    }
    *ret_addr = endpoint_addr_of(entry->endpoint);
    return PROXY_BOUND_HASH;
}
