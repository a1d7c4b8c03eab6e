/*
 * The forms of an AddressList, and the references that other objects make to one; see
 * docs/design/bans.md. Thread: pure.
 *
 * A small list keeps its networks as text. A large one has `packed` and `digest` instead.
 */
#ifndef SKEIN_PROTO_ADDRESS_LIST_H
#define SKEIN_PROTO_ADDRESS_LIST_H

#include "node/base/cidr.h"
#include "proto/object.h"

#include <jansson.h>

enum {
    ADDRESS_LIST_TEXT_MAX = 1000,
    ADDRESS_LIST_NETWORKS_MAX = 200000,
    ADDRESS_LIST_BYTES_MAX = 4 << 20, /* of the packed object */
    ADDRESS_LIST_NETWORK_BYTES = 40,  /* of one compiled network, for quotas */
};

/* The digest of a list whose `packed` names the rows that hold its networks, and not the networks.
 */
#define ADDRESS_LIST_UNAVAILABLE "unavailable"

/* Returns NULL for a NULL message and for one of another kind. */
const Skein__AddressListSpec *address_list_spec(const void *message);

/* Brings `networks` into the canonical form. It leaves an invalid list to validation. */
void address_list_normalise(Skein__AddressListSpec *spec);

/* False if the spec has only a digest, so that its networks are unknown. */
bool address_list_is_whole(const Skein__AddressListSpec *spec);
size_t address_list_count(const Skein__AddressListSpec *spec);

/* The digest of `packed` (mem_free). */
char *address_list_digest(ProtobufCBinaryData packed);

/* Returns address_list_count networks (mem_free), or NULL if they are unknown or malformed. */
struct cidr *address_list_networks(const Skein__AddressListSpec *spec);
/* The same as a set. */
struct cidr_set *address_list_compile(const Skein__AddressListSpec *spec);

/* Gives a spec with only a digest the networks of `stored` (may be NULL), or adds an error. */
void address_list_keep(Skein__AddressListSpec *spec, const Skein__AddressListSpec *stored,
                       struct faults *faults);

/* Replaces spec.digest in the document of `message` by spec.networks. Accepts any kind. */
void address_list_expand(const void *message, json_t *document);

/* Whether the object with the id `user` may name the list with this id and spec. */
bool address_list_allows(const char *id, const Skein__AddressListSpec *spec, const char *user);

/* ---- references ---- */

/* What a field does to the addresses that it lists. */
enum list_role {
    LIST_ADMITS = 1,       /* allows, trusts or exempts them */
    LIST_REFUSES = 2,      /* denies them */
    LIST_SELECTS = 4,      /* takes part in the choice of a route */
    LIST_OF_ENDPOINTS = 8, /* the addresses are those of endpoints */
};

struct list_reference {
    char id[CIDR_LIST_ID_SIZE]; /* of the list */
    const char *path;           /* of the entry, such as "spec.allowFrom[0]" */
    unsigned roles;
};

typedef void (*list_reference_visit)(void *arg, const struct list_reference *reference);

/* Visits every `list:` entry of a spec. `owner` is the id of its object; either may be NULL. */
void list_references_each(const ProtobufCMessage *spec, const char *owner,
                          list_reference_visit visit, void *arg);

/* Whether the spec names this list, or with a NULL id any list. */
bool spec_names_list(const ProtobufCMessage *spec, const char *owner, const char *id);

#endif
