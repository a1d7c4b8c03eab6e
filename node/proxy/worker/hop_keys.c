/*
 * Authenticated headers between nodes; see hop_keys.h.
 */
#include "node/proxy/worker/hop_keys.h"

#include "node/base/timesrc.h"
#include "node/proxy/worker/hop_clocks.h"
#include "node/proxy/worker/proxy_int.h"

/* Valid until this turn of the worker's loop ends. */
static const struct hop_keys *keys_now(struct worker *worker)
{
    worker_online(worker);
    const struct hop_ring *ring =
        atomic_load_explicit(&worker->proxy->hop_keys, memory_order_seq_cst);
    return ring != NULL ? &ring->keys : NULL;
}

size_t hop_introduce(struct worker *worker, const struct endpoint *to, struct hop_header *header,
                     uint8_t out[HOP_HEADER_MAX])
{
    const struct hop_keys *keys = keys_now(worker);
    if (keys == NULL) {
        return 0;
    }
    const struct hop_bond bond = {
        .keys = keys, .to = &to->addr, .wall_ms = hop_clock_of(worker, &to->addr)};
    size_t len = hop_header_write(out, header, &bond, rng_next(&worker->io.rng));
    if (header->encrypted) {
        hop_header_psk(keys->keys[0], out, len, header->psk);
    }
    return len;
}

int hop_read(struct worker *worker, const char *bytes, size_t len, struct hop_header *ret_header,
             size_t *ret_len)
{
    const struct proxy *proxy = worker->proxy;
    struct hop_bond bond = {
        .keys = keys_now(worker), .to = &proxy->hop_addr, .wall_ms = time_wall_ms()};
    int rc = hop_header_read((const uint8_t *)bytes, len, &bond, ret_header, ret_len);
    if (rc == RC_TIMEOUT) {
        bond.wall_ms = hop_clock_before_step(worker);
        rc = hop_header_read((const uint8_t *)bytes, len, &bond, ret_header, ret_len);
    }
    return rc;
}
