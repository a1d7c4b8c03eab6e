/*
 * The host table; see hosts.h.
 */
#include "node/proxy/route/hosts.h"

#include "node/base/crash_subject.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/tenant.h"
#include "node/http/uri.h"
#include "node/proxy/api/proxy_on_demand.h"
#include "node/proxy/api/proxy_reserved.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/local_copy.h"
#include "node/proxy/route/matchers.h"
#include "node/proxy/route/policy.h"
#include "node/proxy/tcp/tcp_rule.h"

enum {
    TABLE_SLOTS_MIN = 64,
    HOST_BYTES = 2 * CACHE_LINE, /* in the slab: names of up to 49 bytes */
};

struct host_change {
    uint64_t hash;
    struct host *host; /* NULL: a removal; once applied, the host that was replaced */
    const char *name;  /* that of the new host, or `removed` */
    char *removed;     /* owned */
    bool wildcard;
    bool is_new; /* it needs a further slot */
};

/* All that differs between the rules of hosts that other nodes own, but for identity headers. */
struct forwarding_key {
    const struct backend *owners;
    const struct proxy_forward *forward;
    struct proxy_timeouts timeouts;
    enum proxy_termination termination;
    enum proxy_exposure exposure;
    bool refuses;
};

struct shared_rules {
    UT_hash_handle hh;
    struct forwarding_key key;
    struct rules rules;
    struct host_tls *tls;
    size_t users;
};

/* One lookup, which reads one table. */
struct lookup {
    const struct hosts *hosts;
    const struct host_table *table;
    uint64_t id;
    bool tls;
};

static struct host_table *table_new(size_t slots)
{
    size_t slot_bytes = slots * sizeof(struct host_slot);
    size_t size = sizeof(struct host_table) + slot_bytes;
    void *memory = NULL;
    /* Lookups are random, so with small pages each one would also miss the TLB. */
    if (slot_bytes >= SLAB_LARGE_BYTES && posix_memalign(&memory, SLAB_LARGE_BYTES, size) == 0) {
        (void)madvise(memory, slot_bytes, MADV_HUGEPAGE);
        memset(memory, 0, size);
    }
    struct host_table *table = memory != NULL ? memory : mem_new(size);
    table->mask = slots - 1;
    return table;
}

static void table_release(struct qsbr_node *node)
{
    mem_free(CONTAINER_OF(node, struct host_table, retired));
}

void hosts_init(struct hosts *hosts, struct catalog *catalog)
{
    *hosts = (struct hosts){.catalog = catalog};
    slab_init(&hosts->slab, HOST_BYTES);
    hosts->key[0] = rng_secret_u64();
    hosts->key[1] = rng_secret_u64();
    atomic_init(&hosts->table, table_new(TABLE_SLOTS_MIN));
}

static size_t host_size(size_t name_len)
{
    return offsetof(struct host, name) + name_len + 1;
}

static struct host *host_new(struct hosts *hosts, size_t name_len)
{
    size_t size = host_size(name_len);
    return size <= HOST_BYTES ? slab_take(&hosts->slab) : mem_lines(size);
}

static void host_drop(struct hosts *hosts, struct host *host)
{
    if (host_size(host->name_len) <= HOST_BYTES) {
        slab_put(&hosts->slab, host);
    } else {
        mem_free(host);
    }
}

static void tls_drop(struct host_tls *tls, size_t rule_count)
{
    if (tls != NULL) {
        for (size_t i = 0; tls->passthroughs != NULL && i < rule_count; i++) {
            tcp_rule_unref(tls->passthroughs[i]);
        }
        mem_free(tls->passthroughs);
        tcp_rule_unref(tls->passthrough);
        tls_cert_unref(tls->cert);
        tls_policy_unref(tls->policy);
        mem_free(tls);
    }
}

static int passthrough_new(const struct host *host, const struct proxy_rule *from,
                           struct tcp_rule **ret_rule, struct err_info *err)
{
    /* The certificate and the policy are those of the host, and come with each connection. */
    const struct proxy_tcp_tls stream = {.alpn = from->tls.alpn,
                                         .alpn_count = from->tls.alpn_count,
                                         .client_cert = from->tls.client_cert};
    const struct proxy_tcp tcp = {.route = from->route,
                                  .targets = from->targets,
                                  .target_count = from->tls.misdirected ? 0 : from->target_count,
                                  .tls = from->tls.is_stream ? &stream : NULL,
                                  .timeouts = from->timeouts,
                                  .policy = from->policy,
                                  .forward = from->forward,
                                  .exposure = from->exposure,
                                  .forward_refuse = from->forward_refuse};
    return tcp_rule_new(host->catalog, &tcp, ret_rule, err);
}

struct tcp_rule *host_passthrough_for(const struct host *host, const struct addr *client)
{
    const struct rule *rule = matchers_find_passthrough(&host->rules, client);
    return rule != NULL ? host->tls->passthroughs[rule - host->rules.rules] : NULL;
}

static void join_connection_group(struct host *host, const struct proxy_rule *rules,
                                  const char *group)
{
    const uint64_t *key = host->catalog->hosts.key;
    host->tls->group_set = (uint32_t)hash_sip64(key[0], key[1], group, strcspn(group, "/")) | 1;
    host->tls->group_name = (uint32_t)hash_sip64(key[0], key[1], group, strlen(group));
    for (size_t i = 0; i < host->rules.count; i++) {
        const char *own = rules[i].tls.connection_group;
        host->rules.rules[i].in_connection_group = own != NULL && strcmp(own, group) == 0;
    }
}

/* NULL when no rule is for TLS clients. The first passthrough rule has the host, unless one of them
 * has a match. */
static int tls_make(struct host *host, const struct proxy_rule *rules, size_t count,
                    const struct proxy_host_tls *from, struct err_info *err)
{
    const struct proxy_rule *through = NULL;
    const struct proxy_rule *first = NULL;
    bool by_client = false;
    for (size_t i = 0; i < count; i++) {
        if (first == NULL && rules[i].tls.termination != PROXY_PLAIN) {
            first = &rules[i];
        }
        if (through == NULL && rules[i].tls.termination == PROXY_PASSTHROUGH) {
            through = &rules[i];
        }
        by_client |= rules[i].tls.termination == PROXY_PASSTHROUGH && rules[i].match != NULL;
    }
    if (first == NULL) {
        return RC_OK;
    }
    struct host_tls *tls = mem_new(sizeof(*tls));
    tls->crash_subject = crash_subject(proxy_route_identity(first->route, false), CRASH_HANDSHAKE);
    tls->tenant = tenant_of(first->route);
    int rc = through != NULL ? passthrough_new(host, through, &tls->passthrough, err) : RC_OK;
    tls->is_stream = through != NULL && through->tls.is_stream;
    tls->passthroughs = by_client ? mem_array(count, sizeof(struct tcp_rule *)) : NULL;
    for (size_t i = 0; by_client && rc == RC_OK && i < count; i++) {
        if (rules[i].tls.termination == PROXY_PASSTHROUGH) {
            rc = passthrough_new(host, &rules[i], &tls->passthroughs[i], err);
        }
    }
    if (rc != RC_OK) {
        tls_drop(tls, count);
        return rc;
    }
    if (from != NULL) {
        tls->tickets_off = from->tickets_off;
        tls->http2 = from->http2;
        tls->http3_off = from->http3_off;
        tls->cert = from->cert;
        tls->policy = from->policy;
        if (tls->cert != NULL) {
            tls_cert_ref(tls->cert);
        }
        if (tls->policy != NULL) {
            tls_policy_ref(tls->policy);
        }
    }
    host->tls = tls;
    if (from != NULL && from->connection_group != NULL) {
        join_connection_group(host, rules, from->connection_group);
    }
    return RC_OK;
}

static void host_free(struct qsbr_node *node)
{
    struct host *host = CONTAINER_OF(node, struct host, retired);
    struct hosts *hosts = &host->catalog->hosts;
    struct shared_rules *shared = host->shared;
    if (shared == NULL || --shared->users == 0) {
        tls_drop(host->tls, host->rules.count);
        rules_deinit(&host->rules, host->catalog);
    }
    if (shared != NULL && shared->users == 0) {
        HASH_DEL(hosts->shared, shared);
        mem_free(shared);
    }
    host_drop(hosts, host);
}

static int host_compile(struct host *host, const struct proxy_rule *rules, size_t count,
                        const struct proxy_host_tls *tls, struct err_info *err)
{
    int rc = rules_init(&host->rules, host->catalog, rules, count, err);
    if (rc == RC_OK) {
        rc = tls_make(host, rules, count, tls, err);
        if (rc != RC_OK) {
            rules_deinit(&host->rules, host->catalog);
        }
    }
    return rc;
}

static int host_share(struct host *host, const struct proxy_rule *rule, struct err_info *err)
{
    struct hosts *hosts = &host->catalog->hosts;
    struct forwarding_key key;
    memset(&key, 0, sizeof(key)); /* padding too */
    key.owners = rule->targets[0].backend;
    key.forward = rule->forward;
    key.timeouts = rule->timeouts;
    key.termination = rule->tls.termination;
    key.exposure = rule->exposure;
    key.refuses = rule->forward_refuse;
    struct shared_rules *shared = NULL;
    HASH_FIND(hh, hosts->shared, &key, sizeof(key), shared);
    if (shared == NULL) {
        int rc = host_compile(host, rule, 1, NULL, err);
        if (rc != RC_OK) {
            return rc;
        }
        shared = mem_new(sizeof(*shared));
        memcpy(&shared->key, &key, sizeof(key));
        shared->rules = host->rules;
        shared->tls = host->tls;
        HASH_ADD(hh, hosts->shared, key, sizeof(key), shared);
    }
    shared->users++;
    host->shared = shared;
    host->rules = shared->rules;
    host->tls = shared->tls;
    return RC_OK;
}

char *host_format(const struct host *host, char ret[PROXY_HOST_MAX + 1])
{
    size_t at = 0;
    if (host->wildcard) {
        ret[at++] = '*';
    }
    size_t len = MIN((size_t)host->name_len, PROXY_HOST_MAX - at);
    memcpy(ret + at, host->name, len);
    ret[at + len] = '\0';
    return ret;
}

void host_ref(struct host *host)
{
    refcnt_get(&host->refs);
}

void host_unref(struct host *host)
{
    if (host != NULL && refcnt_put(&host->refs)) {
        qsbr_post_mt(&host->catalog->qsbr, &host->retired, host_free);
    }
}

/* The table's reference goes when no worker can find the host any more. */
static void host_unpublished(struct qsbr_node *node)
{
    host_unref(CONTAINER_OF(node, struct host, retired));
}

void hosts_deinit(struct hosts *hosts)
{
    struct host_table *table = atomic_load_explicit(&hosts->table, memory_order_relaxed);
    for (size_t i = 0; i <= table->mask; i++) {
        host_unref(atomic_load_explicit(&table->slots[i].host, memory_order_relaxed));
    }
    mem_free(table);
    for (size_t i = 0; i < hosts->change_count; i++) { /* of a transaction that is still open */
        host_unref(hosts->changes[i].host);
        mem_free(hosts->changes[i].removed);
    }
    mem_free(hosts->changes);
}

/* Wildcards hash under another key, so that "*.x" needs no text of its own. 0 means "no entry". */
static uint64_t name_hash(const struct hosts *hosts, uint64_t id, bool wildcard, const char *name,
                          size_t len)
{
    uint64_t hash = hash_fold64(hosts->key, name, len) ^ id ^ (wildcard ? hosts->key[1] : 0);
    return hash != 0 ? hash : 1;
}

static bool is_host(const struct host *host, bool wildcard, const char *name, size_t len)
{
    return host->wildcard == wildcard && host->name_len == len &&
           memcmp(host->name, name, len) == 0;
}

static inline __attribute__((always_inline)) struct host *table_find(const struct hosts *hosts,
                                                                     const struct host_table *table,
                                                                     uint64_t id, bool wildcard,
                                                                     const char *name, size_t len)
{
    uint64_t hash = name_hash(hosts, id, wildcard, name, len);
    for (size_t i = hash & table->mask;; i = (i + 1) & table->mask) {
        const struct host_slot *slot = &table->slots[i];
        uint64_t slot_hash = atomic_load_explicit(&slot->hash, memory_order_acquire);
        if (slot_hash == 0) {
            return NULL;
        }
        if (slot_hash != hash) {
            continue;
        }
        struct host *host = atomic_load_explicit(&slot->host, memory_order_seq_cst);
        __builtin_prefetch(host); /* the rules are on another cache line than the name */
        if (host != NULL && is_host(host, wildcard, name, len)) {
            return host;
        }
    }
}

/* After a miss in the default table: a host that listen.http and listen.https serve differently. */
static struct host *find_split(const struct lookup *lookup, bool wildcard, const char *name,
                               size_t len)
{
    const struct hosts *hosts = lookup->hosts;
    if (lookup->id != PROXY_TABLE_DEFAULT || !atomic_load(&hosts->had_split)) {
        return NULL;
    }
    uint64_t id = lookup->tls ? PROXY_TABLE_HTTPS : PROXY_TABLE_HTTP;
    struct host *host = table_find(hosts, lookup->table, id, wildcard, name, len);
    /* The host may have moved to the default table between the two lookups. */
    return host != NULL ? host : table_find(hosts, lookup->table, lookup->id, wildcard, name, len);
}

static struct host *find_wildcard(const struct lookup *lookup, const char *name, size_t len)
{
    struct host *host = table_find(lookup->hosts, lookup->table, lookup->id, true, name, len);
    return host != NULL ? host : find_split(lookup, true, name, len);
}

/* The "**." wildcard with the longest suffix of the name. */
static struct host *find_deep_wildcard(const struct lookup *lookup, const char *name, size_t len)
{
    char key[PROXY_HOST_MAX];
    if (len > sizeof(key)) {
        return NULL;
    }
    memcpy(key, name, len);
    struct host *host = NULL;
    for (size_t i = 0; host == NULL && i + 1 < len; i++) {
        if (key[i + 1] == '.') {
            key[i] = '*';
            host = find_wildcard(lookup, key + i, len - i);
        }
    }
    return host;
}

static bool is_reserved(const struct lookup *lookup, const char *name, size_t len)
{
    const struct hosts *hosts = lookup->hosts;
    const struct lookup denied = {hosts, lookup->table, PROXY_TABLE_DENIED, false};
    return table_find(hosts, lookup->table, proxy_reserved_table(lookup->id), false, name, len) !=
               NULL ||
           table_find(hosts, lookup->table, denied.id, false, name, len) != NULL ||
           find_deep_wildcard(&denied, name, len) != NULL;
}

/* Not inlined, so that an exact match does not pay for its stack frame. */
__attribute__((noinline)) static struct host *find_after_miss(const struct hosts *hosts,
                                                              const struct host_table *table,
                                                              uint64_t id, bool tls,
                                                              const char *name, size_t len)
{
    const struct lookup lookup = {hosts, table, id, tls};
    const char *dot = memchr(name, '.', len);
    struct host *host = find_split(&lookup, false, name, len);
    if (host == NULL && atomic_load(&hosts->had_reserved) && is_reserved(&lookup, name, len)) {
        return NULL;
    }
    if (host == NULL && dot != NULL && dot != name) {
        host = find_wildcard(&lookup, dot, len - (size_t)(dot - name));
    }
    if (host == NULL && atomic_load_explicit(&hosts->had_deep_wildcard, memory_order_seq_cst)) {
        host = find_deep_wildcard(&lookup, name, len);
    }
    return host != NULL ? host : find_wildcard(&lookup, "", 0);
}

struct host *hosts_find_in(const struct hosts *hosts, uint64_t id, bool tls, const char *name,
                           size_t len)
{
    const struct host_table *table = atomic_load_explicit(&hosts->table, memory_order_seq_cst);
    struct host *host = table_find(hosts, table, id, false, name, len);
    return host != NULL || len == 0 ? host : find_after_miss(hosts, table, id, tls, name, len);
}

struct host *hosts_find_tls(const struct hosts *hosts, uint64_t id, const char *name)
{
    if (name[0] != '\0') {
        return hosts_find_in(hosts, id, true, name, strlen(name));
    }
    const struct lookup lookup = {hosts, atomic_load(&hosts->table), id, true};
    return find_wildcard(&lookup, "", 0);
}

bool host_has_usable_owner(const struct host *host, uint64_t now_ms)
{
    const struct endpoint_set *owners = backend_endpoints(host->rules.rules[0].targets[0].backend);
    for (uint32_t i = 0; i < owners->count; i++) {
        if (!endpoint_is_skipped(owners->entries[i].endpoint, now_ms)) {
            return true;
        }
    }
    return false;
}

struct host *host_local_copy(const struct host *host, uint64_t id, bool tls)
{
    const struct hosts *hosts = &host->catalog->hosts;
    const struct host_table *table = atomic_load(&hosts->table);
    uint64_t split = id;
    if (id == PROXY_TABLE_DEFAULT) {
        split = tls ? PROXY_TABLE_HTTPS : PROXY_TABLE_HTTP;
    }
    /* The last two apply if this node has become an owner since the host was found. */
    const uint64_t ids[] = {proxy_local_table(id), proxy_local_table(split), id, split};
    for (size_t i = 0; i < ARRAY_LEN(ids); i++) {
        struct host *copy =
            table_find(hosts, table, ids[i], host->wildcard, host->name, host->name_len);
        if (copy != NULL && !host_is_forwarded(copy)) {
            return copy;
        }
    }
    return NULL;
}

/* The slot that holds this host, or the one to put it into. There is always a free one. */
static struct host_slot *table_slot(struct host_table *table, uint64_t hash, bool wildcard,
                                    const char *name, size_t len)
{
    struct host_slot *vacant = NULL; /* its host was removed, and it has this very hash */
    for (size_t i = hash & table->mask;; i = (i + 1) & table->mask) {
        struct host_slot *slot = &table->slots[i];
        uint64_t slot_hash = atomic_load_explicit(&slot->hash, memory_order_relaxed);
        if (slot_hash == 0) {
            return vacant != NULL ? vacant : slot;
        }
        if (slot_hash != hash) {
            continue;
        }
        const struct host *host = atomic_load_explicit(&slot->host, memory_order_relaxed);
        if (host == NULL) {
            vacant = vacant != NULL ? vacant : slot;
        } else if (is_host(host, wildcard, name, len)) {
            return slot;
        }
    }
}

/* Copies what is live into a table that is at most half full with `count` hosts. */
static struct host_table *table_copy(struct hosts *hosts, size_t count)
{
    struct host_table *old = atomic_load_explicit(&hosts->table, memory_order_relaxed);
    size_t slots = TABLE_SLOTS_MIN;
    while (slots < count * 2) {
        slots *= 2;
    }
    struct host_table *table = table_new(slots);
    for (size_t i = 0; i <= old->mask; i++) {
        struct host *host = atomic_load_explicit(&old->slots[i].host, memory_order_relaxed);
        if (host == NULL) {
            continue;
        }
        uint64_t hash = atomic_load_explicit(&old->slots[i].hash, memory_order_relaxed);
        size_t at = hash & table->mask;
        while (atomic_load_explicit(&table->slots[at].hash, memory_order_relaxed) != 0) {
            at = (at + 1) & table->mask;
        }
        atomic_store_explicit(&table->slots[at].host, host, memory_order_relaxed);
        atomic_store_explicit(&table->slots[at].hash, hash, memory_order_relaxed);
    }
    hosts->used = hosts->live;
    return table;
}

/* Puts the change's host, or nothing, into its slot, and takes the previous host out. */
static void change_apply(struct hosts *hosts, struct host_table *table, struct host_change *change)
{
    struct host_slot *slot =
        table_slot(table, change->hash, change->wildcard, change->name, strlen(change->name));
    struct host *host = change->host;
    change->host = atomic_exchange_explicit(&slot->host, host, memory_order_seq_cst);
    if (host != NULL && atomic_load_explicit(&slot->hash, memory_order_relaxed) == 0) {
        atomic_store_explicit(&slot->hash, change->hash, memory_order_release);
        hosts->used++;
    }
    hosts->live += host != NULL;
    hosts->live -= change->host != NULL;
}

struct host_table *hosts_prepare(struct hosts *hosts, bool is_atomic)
{
    const struct host_table *old = atomic_load_explicit(&hosts->table, memory_order_relaxed);
    bool in_place = (hosts->used + hosts->change_count) * 3 <= (old->mask + 1) * 2;
    bool only_replaces = !is_atomic;
    size_t count = hosts->live;
    for (size_t i = 0; i < hosts->change_count; i++) {
        const struct host_change *change = &hosts->changes[i];
        in_place = in_place && !change->wildcard && strcmp(change->name, hosts->changes->name) == 0;
        only_replaces = only_replaces && change->host != NULL && !change->is_new;
        count += change->is_new ? 1 : 0;
    }
    if (in_place || only_replaces) {
        return NULL;
    }
    struct host_table *table = table_copy(hosts, count);
    for (size_t i = 0; i < hosts->change_count; i++) {
        change_apply(hosts, table, &hosts->changes[i]);
    }
    return table;
}

static void retire_filters(const struct rules *rules)
{
    for (uint32_t i = 0; i < rules->count; i++) {
        if (rules->rules[i].policy != NULL) {
            filter_chain_retire(&rules->rules[i].policy->chain);
        }
    }
}

void hosts_publish(struct hosts *hosts, struct host_table *table)
{
    struct qsbr *qsbr = &hosts->catalog->qsbr;
    struct host_table *old = atomic_load_explicit(&hosts->table, memory_order_relaxed);
    if (table != NULL) {
        atomic_store_explicit(&hosts->table, table, memory_order_seq_cst);
        qsbr_defer(qsbr, &old->retired, table_release);
    }
    for (size_t i = 0; i < hosts->change_count; i++) {
        struct host_change *change = &hosts->changes[i];
        if (table == NULL) {
            change_apply(hosts, old, change);
        }
        if (change->host != NULL) {
            retire_filters(&change->host->rules);
            qsbr_defer(qsbr, &change->host->retired, host_unpublished);
        }
        mem_free(change->removed);
    }
    MEM_FREE(hosts->changes);
    hosts->change_count = 0;
    hosts->change_size = 0;
}

static void change_add(struct hosts *hosts, uint64_t id, bool wildcard, const char *name,
                       struct host *host)
{
    if (hosts->change_count == hosts->change_size) {
        hosts->change_size = MAX(2 * hosts->change_size, (size_t)4);
        hosts->changes = mem_grow(hosts->changes, hosts->change_size, sizeof(*hosts->changes));
    }
    const struct host_table *table = atomic_load_explicit(&hosts->table, memory_order_relaxed);
    size_t len = strlen(name);
    char *removed = host == NULL ? mem_strdup(name) : NULL;
    hosts->changes[hosts->change_count++] = (struct host_change){
        .hash = name_hash(hosts, id, wildcard, name, len),
        .host = host,
        .name = host != NULL ? host->name : removed,
        .removed = removed,
        .wildcard = wildcard,
        .is_new = host != NULL && table_find(hosts, table, id, wildcard, name, len) == NULL,
    };
}

/* "*.example.com" or a name; where the part that is compared begins. */
static int check_name(const char *name, bool *ret_wildcard, const char **ret_part,
                      struct err_info *err)
{
    if (strcmp(name, "*") == 0) {
        *ret_wildcard = true;
        *ret_part = "";
        return RC_OK;
    }
    bool wildcard = strncmp(name, "*.", 2) == 0 || strncmp(name, "**.", 3) == 0;
    const char *plain = wildcard ? strchr(name, '.') + 1 : name;
    char canonical[URI_HOST_MAX + 1];
    struct uri_host parts;
    if (uri_host_canon(plain, strlen(plain), canonical, &parts) != RC_OK ||
        strcmp(canonical, plain) != 0 || (wildcard && parts.is_ip)) {
        return err_set(err, RC_INVALID,
                       "host \"%s\" is not canonical: lower-case labels, no port, no trailing "
                       "dot, \"*.\" in front for one label",
                       name);
    }
    *ret_wildcard = wildcard;
    *ret_part = wildcard ? name + 1 : name;
    return RC_OK;
}

int hosts_set(struct hosts *hosts, const char *name, const struct proxy_rule *rules, size_t count,
              const struct proxy_host_tls *tls, struct err_info *err)
{
    return hosts_set_in(hosts, PROXY_TABLE_DEFAULT, name, rules, count, tls, err);
}

static struct host *host_named(struct hosts *hosts, bool wildcard, const char *part)
{
    size_t len = strlen(part);
    struct host *host = host_new(hosts, len);
    host->catalog = hosts->catalog;
    host->wildcard = wildcard;
    host->name_len = (uint8_t)len;
    memcpy(host->name, part, len);
    refcnt_init(&host->refs);
    return host;
}

void hosts_reserve(struct hosts *hosts, uint64_t id, const char *name, bool is_reserved)
{
    bool wildcard = false;
    const char *part = name;
    ASSERT(hosts->catalog->in_transaction);
    if (check_name(name, &wildcard, &part, NULL) == RC_OK) {
        atomic_store(&hosts->had_reserved, true);
        change_add(hosts, id, wildcard, part,
                   is_reserved ? host_named(hosts, wildcard, part) : NULL);
    }
}

int hosts_set_in(struct hosts *hosts, uint64_t id, const char *name, const struct proxy_rule *rules,
                 size_t count, const struct proxy_host_tls *tls, struct err_info *err)
{
    bool wildcard = false;
    const char *part = name;
    int rc = check_name(name, &wildcard, &part, err);
    if (rc != RC_OK) {
        return rc;
    }
    struct host *host = NULL;
    if (count != 0) {
        host = host_named(hosts, wildcard, part);
        bool is_forwarded = count == 1 && rules->forward != NULL && rules->target_count == 1 &&
                            rules->forward_identity.count == 0 &&
                            rules->forward_identity.selector_count == 0 && rules->policy == NULL &&
                            tls == NULL;
        rc = is_forwarded ? host_share(host, rules, err)
                          : host_compile(host, rules, count, tls, err);
        if (rc != RC_OK) {
            host_drop(hosts, host);
            return err_prefix(err, rc, "host %s", name);
        }
    }
    if (host != NULL && part[0] == '*') {
        atomic_store_explicit(&hosts->had_deep_wildcard, true, memory_order_seq_cst);
    }
    if (host != NULL && (id == PROXY_TABLE_HTTP || id == PROXY_TABLE_HTTPS)) {
        atomic_store(&hosts->had_split, true);
    }
    change_add(hosts, id, wildcard, part, host);
    if (!hosts->catalog->in_transaction) {
        hosts_publish(hosts, hosts_prepare(hosts, true));
    }
    return RC_OK;
}
