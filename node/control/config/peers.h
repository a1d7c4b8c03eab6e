/*
 * Peers to join, as cluster.join lists them: addresses, and names whose addresses may change.
 *
 * Names are looked up off the loop, again and again for as long as the node runs: peers may come
 * later than this node, move, or be many behind one name (all are asked). What was found stays
 * while look-ups fail. Thread: the loop's.
 */
#ifndef SKEIN_NODE_CONTROL_CONFIG_PEERS_H
#define SKEIN_NODE_CONTROL_CONFIG_PEERS_H

#include "node/control/config/settings.h"
#include "node/net/dns/resolver.h"

enum {
    PEERS_ADDRS_MAX = 64,
    PEER_HOST_MAX = 255, /* bytes of a name, with its final dot and NUL */
};

/* "name:port" or "address:port"; ret_host is "" for an address, and ret_addr unset for a name.
 * RC_INVALID says what is accepted. */
MUST_CHECK int peer_parse(const char *text, char ret_host[PEER_HOST_MAX], struct addr *ret_addr,
                          uint16_t *ret_port, struct err_info *err);

/* RC_INVALID if a setting that names a node, this one or a peer, has an address that cannot: the
 * unspecified, a multicast or a broadcast address, or a malformed name. */
MUST_CHECK int peers_check_unicast(const struct settings *settings,
                                   const struct settings_resolved *resolved, struct err_info *err);

struct peers;

/* texts were checked with peer_parse and are borrowed until peers_free. moved comes from the loop
 * with all addresses, at most PEERS_ADDRS_MAX, when those of a name have changed. NULL: there are
 * no names. */
struct peers *peers_new(uv_loop_t *loop, const struct text_list *texts,
                        const struct resolver_ops *ops, void *ops_ctx,
                        void (*moved)(void *arg, const struct addr *addrs, size_t count),
                        void *arg);
/* The addresses (without port) of the name texts->items[index]. False: that entry is an address. */
bool peers_view_name(const struct peers *peers, size_t index, struct resolver_view *ret_view,
                     uint16_t *ret_port);
void peers_free(struct peers *peers); /* the loop has to run on for a moment; NULL is accepted */

#endif
