/*
 * Live state of endpoints; see endpoint.h.
 */
#include "node/proxy/route/endpoint.h"

#include "node/base/byte_order.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/net/socket_endpoint.h"
#include "node/proxy/api/proxy_verdicts.h"
#include "node/proxy/limits/shared_slots.h"

/* Family, address and port; scopes are of one machine. IPv6 counts whole. */
static uint64_t identity_of(const struct endpoint_addr *endpoint)
{
    const uint64_t key[] = {UINT64_C(0x736b65696e), UINT64_C(0x656e64706f696e74)};
    if (endpoint->socket != NULL) {
        return hash_sip64(key[0], key[1], endpoint->socket, strlen(endpoint->socket));
    }
    const struct addr *addr = &endpoint->ip;
    uint8_t bytes[1 + 16 + 2] = {addr->sa.sa_family == AF_INET6 ? 6 : 4};
    if (addr->sa.sa_family == AF_INET6) {
        memcpy(bytes + 1, &addr->in6.sin6_addr, 16);
    } else {
        memcpy(bytes + 1, &addr->in4.sin_addr, 4);
    }
    put_be16(bytes + 17, addr_port(addr));
    return hash_sip64(key[0], key[1], bytes, sizeof(bytes));
}

/* It follows the grant of a socket, unaligned. Only the control thread uses it. */
struct socket_file {
    uint64_t id; /* socket_endpoint_file, when the endpoint was made */
    bool is_replaced;
};

bool endpoint_socket_is_replaced(struct endpoint *endpoint, bool inspects)
{
    const struct endpoint_addr addr = endpoint_addr_of(endpoint);
    char *stored = unconst(addr.grant + strlen(addr.grant) + 1);
    struct socket_file file;
    memcpy(&file, stored, sizeof(file));
    if (inspects && !file.is_replaced) {
        uint64_t id = socket_endpoint_file(&addr);
        file.is_replaced = id != SOCKET_FILE_UNKNOWN && id != file.id;
        memcpy(stored, &file, sizeof(file));
    }
    return file.is_replaced;
}

struct endpoint *endpoint_new(const struct endpoint_addr *addr, size_t slot_count)
{
    char text[ENDPOINT_TEXT_MAX];
    size_t text_size = strlen(endpoint_addr_format(addr, text)) + 1;
    size_t grant_size = addr->socket != NULL ? strlen(addr->grant) + 1 : 0;
    size_t size = offsetof(struct endpoint, slots) + slot_count * sizeof(void *);
    struct endpoint *endpoint = mem_lines(size + text_size + grant_size +
                                          (grant_size != 0 ? sizeof(struct socket_file) : 0));
    endpoint->addr = addr->ip;
    memcpy((char *)endpoint + size, text, text_size);
    if (grant_size != 0) {
        memcpy((char *)endpoint + size + text_size, addr->grant, grant_size);
        const struct socket_file file = {.id = socket_endpoint_file(addr)};
        memcpy((char *)endpoint + size + text_size + grant_size, &file, sizeof(file));
    }
    endpoint->identity = identity_of(addr);
    refcnt_init(&endpoint->refs);
    endpoint->slot_count = (uint32_t)slot_count;
    atomic_init(&endpoint->idle_max, PROXY_POOL_DEFAULT);
    return endpoint;
}

struct endpoint_slot *endpoint_slot_make(struct endpoint *endpoint, size_t idx)
{
    struct endpoint_slot *slot = mem_lines(sizeof(*slot));
    slot->idle_ms = ENDPOINT_IDLE_MS;
    atomic_store_explicit(&endpoint->slots[idx], slot, memory_order_release);
    return slot;
}

void endpoint_ref(struct endpoint *endpoint)
{
    refcnt_get(&endpoint->refs);
}

void endpoint_unref(struct endpoint *endpoint)
{
    if (endpoint == NULL || !refcnt_put(&endpoint->refs)) {
        return;
    }
    for (size_t i = 0; i < endpoint->slot_count; i++) {
        struct endpoint_slot *slot = endpoint_slot_peek(endpoint, i);
        ASSERT(slot == NULL || (slot->idle == NULL && slot->tls == NULL));
        mem_free(slot);
    }
    mem_free(endpoint->lease);
    mem_free(endpoint->outcomes);
    mem_free(endpoint);
}

uint64_t endpoint_good_ms(const struct endpoint *endpoint)
{
    uint64_t good_ms = 0;
    for (size_t i = 0; i < endpoint->slot_count; i++) {
        const struct endpoint_slot *slot = endpoint_slot_peek(endpoint, i);
        uint64_t one_ms =
            slot != NULL ? atomic_load_explicit(&slot->good_ms, memory_order_relaxed) : 0;
        good_ms = MAX(good_ms, one_ms);
    }
    return good_ms;
}

void endpoint_begin(struct endpoint *endpoint)
{
    (void)atomic_fetch_add_explicit(&endpoint->in_flight, 1, memory_order_relaxed);
}

static __attribute__((noinline)) bool begin_limited(struct endpoint *endpoint, uint32_t limit)
{
    limit = endpoint_cap(endpoint, limit);
    uint32_t now = atomic_load_explicit(&endpoint->in_flight, memory_order_seq_cst);
    while (now < limit) {
        if (atomic_compare_exchange_weak_explicit(&endpoint->in_flight, &now, now + 1,
                                                  memory_order_seq_cst, memory_order_seq_cst)) {
            return endpoint->lease == NULL || shared_slots_confirm(endpoint);
        }
    }
    return false;
}

bool endpoint_begin_within(struct endpoint *endpoint, uint32_t limit)
{
    if (limit == 0) {
        endpoint_begin(endpoint);
        return true;
    }
    return begin_limited(endpoint, limit);
}

void endpoint_end(struct endpoint *endpoint)
{
    uint32_t old = atomic_fetch_sub_explicit(&endpoint->in_flight, 1, memory_order_seq_cst);
    ASSERT(old != 0);
}

static void set_flag(struct endpoint *endpoint, uint32_t flag)
{
    (void)atomic_fetch_or_explicit(&endpoint->flags, flag, memory_order_relaxed);
}

static void clear_flag(struct endpoint *endpoint, uint32_t flag)
{
    if ((endpoint_flags(endpoint) & flag) != 0) {
        (void)atomic_fetch_and_explicit(&endpoint->flags, ~flag, memory_order_relaxed);
    }
}

void endpoint_connect_failed(struct endpoint *endpoint, uint64_t now_ms)
{
    (void)atomic_fetch_add_explicit(&endpoint->connect_failures, 1, memory_order_relaxed);
    atomic_store_explicit(&endpoint->skip_until_ms, now_ms + ENDPOINT_SKIP_MS,
                          memory_order_relaxed);
    atomic_store_explicit(&endpoint->connect_fault, CONNECT_FAULT_OTHER, memory_order_relaxed);
    set_flag(endpoint, ENDPOINT_SKIPPED);
}

void endpoint_end_skip(struct endpoint *endpoint)
{
    clear_flag(endpoint, ENDPOINT_SKIPPED);
}

void endpoint_connected(struct endpoint *endpoint)
{
    if (atomic_load_explicit(&endpoint->connect_fault, memory_order_relaxed) != 0) {
        atomic_store_explicit(&endpoint->connect_fault, CONNECT_FAULT_NONE, memory_order_relaxed);
    }
    endpoint_end_skip(endpoint);
}

/* An eighth of the new one: a few connects forget an outlier. Lost updates do not matter. */
void endpoint_connect_took(struct endpoint *endpoint, uint64_t took_us)
{
    int64_t now = (int64_t)MIN(took_us, (uint64_t)60 * 1000 * 1000);
    int64_t old = atomic_load_explicit(&endpoint->connect_us, memory_order_relaxed);
    int64_t next = old == 0 ? now : old + (now - old) / 8;
    atomic_store_explicit(&endpoint->connect_us, (uint32_t)MAX(next, (int64_t)1),
                          memory_order_relaxed);
}

void endpoint_ramp(struct endpoint *endpoint, uint64_t now_ms)
{
    atomic_store_explicit(&endpoint->ramp_from_ms, now_ms, memory_order_relaxed);
    set_flag(endpoint, ENDPOINT_RAMPING);
}

uint32_t endpoint_share(struct endpoint *endpoint, uint32_t slow_start_ms, uint64_t now_ms)
{
    enum { FIRST = ENDPOINT_SHARE_FULL / 10 };
    uint64_t from_ms = atomic_load_explicit(&endpoint->ramp_from_ms, memory_order_relaxed);
    uint64_t past_ms = now_ms > from_ms ? now_ms - from_ms : 0;
    if (past_ms >= slow_start_ms) {
        clear_flag(endpoint, ENDPOINT_RAMPING);
        return ENDPOINT_SHARE_FULL;
    }
    return FIRST + (uint32_t)((ENDPOINT_SHARE_FULL - FIRST) * past_ms / slow_start_ms);
}

void endpoint_set_token(struct endpoint *endpoint, const uint8_t token[PROXY_TOKEN_BYTES])
{
    uint64_t head;
    uint32_t tail;
    memcpy(&head, token, sizeof(head));
    memcpy(&tail, token + sizeof(head), sizeof(tail));
    atomic_store_explicit(&endpoint->token_head, head, memory_order_relaxed);
    atomic_store_explicit(&endpoint->token_tail, tail, memory_order_relaxed);
}

void endpoint_token(const struct endpoint *endpoint, uint8_t ret_token[PROXY_TOKEN_BYTES])
{
    uint64_t head = atomic_load_explicit(&endpoint->token_head, memory_order_relaxed);
    uint32_t tail = atomic_load_explicit(&endpoint->token_tail, memory_order_relaxed);
    memcpy(ret_token, &head, sizeof(head));
    memcpy(ret_token + sizeof(head), &tail, sizeof(tail));
}
