/*
 * The worker's side of the recorder; see the header. node/proxy/flows.c reads the tables.
 */
#include "node/proxy/worker/recorder.h"

#include "node/base/hash.h"
#include "node/base/timesrc.h"
#include "node/proxy/route/backend.h"
#include "node/proxy/tcp/tcp_rule.h"
#include "node/proxy/worker/worker.h"

#include <sys/mman.h>

enum { NAME_MAX_BYTES = 512 };
_Static_assert(2 * NAME_MAX_BYTES + ADDR_TEXT_MAX + 16 <= FLOW_KEY_MAX, "a key has room");

static struct recorder_table *table_new(void)
{
    void *table = mmap(NULL, sizeof(struct recorder_table), PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    ASSERT(table != MAP_FAILED);
    (void)madvise(table, sizeof(struct recorder_table), MADV_NOHUGEPAGE); /* it is mostly unused */
    return table;
}

void recorder_init(struct recorder *recorder)
{
    atomic_init(&recorder->table, table_new());
    recorder->spare = table_new();
}

void recorder_deinit(struct recorder *recorder)
{
    if (recorder->spare != NULL) {
        (void)munmap(recorder_open(recorder), sizeof(struct recorder_table));
        (void)munmap(recorder->spare, sizeof(struct recorder_table));
    }
}

static char *put_part(char *at, const char *text, char separator)
{
    at = mempcpy(at, text, MIN(strlen(text), (size_t)NAME_MAX_BYTES));
    *at = separator;
    return at + 1;
}

struct proxy_flow *recorder_flow(struct recorder_table *table, const struct flow_source *source)
{
    uint64_t id = recorder_flow_id(source->route, source->backend,
                                   source->endpoint_identity + source->tcp_route +
                                       (source->udp_route ? 2U : 0U));
    struct proxy_flow *flow = recorder_find(table, id);
    if (flow != NULL) {
        return flow;
    }
    size_t quarters = source->failed ? 4 : 3;
    if (table->used.entries >= RECORDER_FLOWS / 4 * quarters ||
        table->used.key_bytes + FLOW_KEY_MAX > RECORDER_KEY_BYTES / 4 * quarters) {
        return &table->used.overflow;
    }
    char address[ADDR_TEXT_MAX];
    char *key = table->keys + table->used.key_bytes;
    const char *route = source->route == NULL ? ""
                        : source->udp_route   ? udp_route_name(source->route)
                                              : source->route->name;
    char *end = put_part(key, route, '\t');
    end = put_part(end,
                   source->tcp_route   ? "TcpRoute"
                   : source->udp_route ? "UdpRoute"
                                       : "Route",
                   '\t');
    end = put_part(end, source->backend != NULL ? source->backend->name : "", '\t');
    const char *endpoint = source->socket;
    if (endpoint == NULL) {
        endpoint = source->endpoint != NULL ? addr_format(source->endpoint, address) : "";
    }
    end = put_part(end, endpoint, 0);
    table->used.key_bytes += (size_t)(end - key);

    struct recorder_entry **head = &table->index[id >> (64 - RECORDER_INDEX_BITS)];
    struct recorder_entry *entry = &table->entries[table->used.entries++];
    *entry = (struct recorder_entry){.id = id, .next = *head, .flow.key = key};
    entry->flow.first_wall_ms = time_wall_ms();
    *head = entry;
    return &entry->flow;
}

/* An attempt keeps no reference to its failed endpoint. The result is "" if that has been removed.
 */
static const char *find_socket(struct worker *worker, const struct backend *backend,
                               uint64_t identity)
{
    worker_online(worker);
    const struct endpoint_set *set = backend != NULL ? backend_endpoints(backend) : NULL;
    for (uint32_t i = 0; set != NULL && i < set->count; i++) {
        if (set->entries[i].endpoint->identity == identity) {
            return endpoint_text(set->entries[i].endpoint);
        }
    }
    return "";
}

void flow_source_endpoint(struct worker *worker, struct flow_source *source,
                          const struct endpoint *endpoint, const struct attempt *attempt)
{
    if (endpoint != NULL) {
        source->endpoint = &endpoint->addr;
        source->endpoint_identity = endpoint->identity;
        if (UNLIKELY(endpoint_is_socket(endpoint))) {
            source->socket = endpoint_text(endpoint);
        }
    } else if (attempt->has_failed && attempt->failure != REASON_NONE) {
        source->endpoint = &attempt->failed_addr;
        source->endpoint_identity = attempt->failed_identity;
        if (attempt->failed_addr.sa.sa_family == AF_UNSPEC) {
            source->socket = find_socket(worker, source->backend, attempt->failed_identity);
        }
    }
}

struct proxy_handshakes *recorder_handshakes(const struct recorder *recorder,
                                             struct recorder_table *table, uint64_t id,
                                             bool is_refusal)
{
    for (size_t i = 0; i < table->used.handshakes; i++) {
        if (table->handshakes[i].id == id) {
            return &table->handshakes[i];
        }
    }
    size_t room = is_refusal ? RECORDER_HANDSHAKES - PROXY_WATCHED_HOSTS_MAX : 0;
    for (size_t i = atomic_load(&recorder->watched_count); i-- > 0;) {
        if (atomic_load(&recorder->watched_hosts[i]) == id) {
            room = RECORDER_HANDSHAKES;
        }
    }
    if (table->used.handshakes >= room) {
        return NULL;
    }
    struct proxy_handshakes *counts = &table->handshakes[table->used.handshakes++];
    *counts = (struct proxy_handshakes){.id = id};
    return counts;
}

uint64_t recorder_hash(const char *text, size_t len)
{
    return len != 0 ? hash_sip64(0, 0, text, len) : 0;
}

uint16_t recorder_tails_of(const struct recorder *recorder, const char *host, size_t len)
{
    uint32_t tails = (uint16_t)atomic_load(&recorder->tails);
    uint64_t hash = tails != 0 ? recorder_hash(host, len) : 0;
    for (size_t i = 0; tails >> i != 0; i++) {
        if (atomic_load(&recorder->tail_hosts[i]) != hash) {
            tails &= ~(1U << i);
        }
    }
    return (uint16_t)tails;
}

void recorder_put_tail(struct recorder *recorder, uint16_t tails, const char *route,
                       const void *record, size_t size)
{
    uint64_t namespace_ = recorder_hash(route, strcspn(route, "/"));
    struct recorder_table *table = recorder_open(recorder);
    for (size_t i = 0; i < PROXY_TAILS_MAX; i++) {
        uint64_t wanted = atomic_load(&recorder->tail_namespaces[i]);
        size_t *used = &table->used.tail_bytes[i];
        if ((tails & (1U << i)) == 0 || (wanted != 0 && wanted != namespace_)) {
            continue;
        }
        if (*used + size > RECORDER_TAIL_BYTES) {
            table->used.tail_drops[i]++;
            continue;
        }
        memcpy(table->tails[i] + *used, record, size);
        *used += size;
    }
    recorder_close(recorder, table);
}
