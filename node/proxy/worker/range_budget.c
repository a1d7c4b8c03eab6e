/*
 * Counts the sockets of port ranges; see range_budget.h.
 */
#include "node/proxy/worker/range_budget.h"

#include "node/base/hash.h"
#include "node/base/kernel_file.h"
#include "node/base/mem.h"
#include "node/proxy/io/port_sample.h"

#include <stdlib.h>

enum { SOCKETS_MAX = 65536 }; /* far below the size of a worker's mailbox */

void range_budget_init(struct range_budget *budget, uint64_t files)
{
    /* The new process of an upgrade briefly has two descriptors for each socket. */
    *budget = (struct range_budget){.sockets_max = files / 3, .ephemeral = {32768, 60999}};
}

void range_budget_deinit(struct range_budget *budget)
{
    MEM_FREE(budget->tcp.sockets);
    MEM_FREE(budget->udp.sockets);
}

static void recount(struct range_ports *ports, struct port_span ephemeral)
{
    ports->ephemeral = 0;
    for (size_t port = ephemeral.first; ports->sockets != NULL && port <= ephemeral.last; port++) {
        ports->ephemeral += ports->sockets[port] != 0;
    }
}

static bool read_ephemeral(struct port_span *ret_span)
{
    char text[32];
    char *end = NULL;
    if (kernel_file_read(KERNEL_FILE_PORT_RANGE, text, sizeof(text)) != KERNEL_FILE_IS_VISIBLE) {
        return false;
    }
    unsigned long low = strtoul(text, &end, 10);
    unsigned long high = strtoul(end, NULL, 10);
    *ret_span = (struct port_span){(uint16_t)low, (uint16_t)high};
    return low != 0 && low <= high && high <= UINT16_MAX;
}

/* The estimate lies within the real span, so the half of it that stays free is really usable. */
static bool estimate_ephemeral(const struct range_budget *budget, struct port_span *ret_span)
{
    struct port_span span;
    if (!port_sample_ephemeral(&span)) {
        return false;
    }
    *ret_span = span;
    /* The kernel no longer offers the ports that ranges have taken since the last estimate. */
    struct port_span before = budget->ephemeral;
    if (budget->is_known && budget->tcp.ephemeral + budget->udp.ephemeral > 0 &&
        span.first <= before.last && before.first <= span.last) {
        *ret_span = (struct port_span){MIN(span.first, before.first), MAX(span.last, before.last)};
    }
    return true;
}

void range_budget_refresh(struct range_budget *budget)
{
    struct port_span span;
    budget->is_estimated = !read_ephemeral(&span);
    if (budget->is_estimated && !estimate_ephemeral(budget, &span)) {
        return;
    }
    budget->is_known = true;
    if (span.first != budget->ephemeral.first || span.last != budget->ephemeral.last) {
        budget->ephemeral = span;
        recount(&budget->tcp, span);
        recount(&budget->udp, span);
    }
}

int range_budget_take(struct range_budget *budget, const struct inherited *inherited,
                      const struct addr *addr, int type, struct err_info *err)
{
    struct range_ports *ports = type == SOCK_DGRAM ? &budget->udp : &budget->tcp;
    uint16_t port = addr_port(addr);
    if (ports->sockets == NULL) {
        ports->sockets = mem_array(UINT16_MAX + 1, sizeof(*ports->sockets));
    }
    bool is_ephemeral = ports->sockets[port] == 0 && port_span_has(budget->ephemeral, port);
    bool is_new = inherited_count(inherited, addr, type) == 0;
    if (is_new && budget->sockets >= SOCKETS_MAX) {
        return err_set(err, RC_BUSY, "the port ranges of a node may have at most %d sockets",
                       SOCKETS_MAX);
    }
    /* The inherited sockets of other ranges may still follow. */
    if (is_new && budget->sockets + inherited_total(inherited) >= budget->sockets_max) {
        return err_set(err, RC_BUSY,
                       "this node's file limit allows %zu sockets for port ranges; raise "
                       "LimitNOFILE or ulimit -n",
                       budget->sockets_max);
    }
    if (is_new && !budget->is_known) {
        return err_set(err, RC_BUSY,
                       "net.ipv4.ip_local_port_range is hidden from this node, and the kernel "
                       "has no free port from which to estimate it");
    }
    size_t unseen = budget->is_estimated ? MIN(ports->unseen, budget->sockets) : 0;
    if (is_new && is_ephemeral &&
        ports->ephemeral + unseen >= (port_span_size(budget->ephemeral) + unseen) / 2) {
        return err_set(err, RC_BUSY,
                       "port ranges may take only half of net.ipv4.ip_local_port_range (%s%u-%u), "
                       "which outgoing connections need",
                       budget->is_estimated ? "hidden, and estimated as " : "",
                       budget->ephemeral.first, budget->ephemeral.last);
    }
    ports->unseen += !is_new && !is_ephemeral && ports->sockets[port] == 0;
    budget->sockets++;
    ports->sockets[port]++;
    ports->ephemeral += is_ephemeral;
    return RC_OK;
}

void range_budget_return(struct range_budget *budget, const struct addr *addr, int type)
{
    struct range_ports *ports = type == SOCK_DGRAM ? &budget->udp : &budget->tcp;
    uint16_t port = addr_port(addr);
    budget->sockets--;
    ports->sockets[port]--;
    ports->ephemeral -= ports->sockets[port] == 0 && port_span_has(budget->ephemeral, port);
}

size_t range_first_worker(uint16_t port, size_t worker_count)
{
    return hash_mix64(port) % worker_count; /* RTP uses only the even ports */
}
