/*
 * Compiles and evaluates the lists of peers that may connect to a port.
 */
#include "node/proxy/route/peer_filter.h"

#include "node/base/cidr.h"
#include "node/base/mem.h"

static bool compile_list(char *const *texts, size_t count, const char *owner,
                         struct cidr_set **ret_set)
{
    struct err_info err = {0};
    return count == 0 ||
           cidr_set_compile((const char *const *)texts, count, owner, ret_set, &err) == RC_OK;
}

struct peer_filter *peer_filter_new(const struct proxy_peers *peers)
{
    if (peers->allow_count == 0 && peers->deny_count == 0) {
        return NULL;
    }
    struct peer_filter *filter = mem_new(sizeof(*filter));
    filter->invalid =
        !compile_list(peers->allow, peers->allow_count, peers->owner, &filter->allow) ||
        !compile_list(peers->deny, peers->deny_count, peers->owner, &filter->deny);
    return filter;
}

void peer_filter_free(struct peer_filter *filter)
{
    if (filter != NULL) {
        cidr_set_free(filter->allow);
        cidr_set_free(filter->deny);
        mem_free(filter);
    }
}

bool peer_filter_allows(const struct peer_filter *filter, const struct addr *peer)
{
    return !filter->invalid && !cidr_set_has(filter->deny, peer) &&
           (filter->allow == NULL || cidr_set_has(filter->allow, peer));
}

bool proxy_peers_allow(const struct proxy_peers *peers, const struct addr *peer)
{
    struct peer_filter *filter = peer_filter_new(peers);
    bool allowed = filter == NULL || peer_filter_allows(filter, peer);
    peer_filter_free(filter);
    return allowed;
}
