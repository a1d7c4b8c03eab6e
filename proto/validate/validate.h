/*
 * What makes an object acceptable, and the canonical forms that everybody compares.
 *
 * Order for an object from outside: message_from_json, object_normalise, object_validate. Policies
 * fail closed: an object with one bad CIDR is refused as a whole. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_VALIDATE_H
#define SKEIN_PROTO_VALIDATE_VALIDATE_H

#include "node/base/cidr.h"
#include "node/base/defs.h"
#include "node/base/errors.h"
#include "proto/object.h"

#include <stdbool.h>

struct faults;

enum {
    NAME_MAX_BYTES = 63,       /* namespaces; one label of a name */
    NAME_LONG_MAX_BYTES = 253, /* names of other objects; host names */
    WEIGHT_MAX = 256,
    WEIGHT_DEFAULT = 100,
    TARGETS_MAX = 32,      /* backends of one route */
    ENDPOINTS_MAX = 32768, /* of one backend */
    PATH_MAX_BYTES = 1024, /* of a route */
    PEM_MAX_BYTES = 64 * 1024,
    TOKEN_HASH_BYTES = 32,  /* SHA-256 */
    SHARD_DOMAIN_MAX = 126, /* bytes; NAME-NAMESPACE goes before it: 63 + 1 + 63 */
};

/*
 * Fill what has a stored default and bring names to their canonical form: metadata and spec are
 * there; metadata.namespace is "default" when unset; hosts are lower-case without a trailing dot;
 * paths have unreserved escapes decoded; addresses are written in one way; an Endpoint's name and
 * its spec.backend and spec.address complete each other. What is malformed stays as it is, for
 * object_validate to name.
 */
void object_normalise(const struct kind *kind, ProtobufCMessage *message);

/* Every fault of metadata and spec. status is not looked at. */
void object_validate(const struct kind *kind, const ProtobufCMessage *message,
                     struct faults *faults);

/* ---- names ---- */

/* Lower-case letters, digits and '-', not at an end; at most 63 bytes. */
bool name_is_label(const char *text, size_t len);

/* Labels joined by dots; at most 253 bytes. */
bool name_is_dns(const char *text, size_t len);

/* Whether a part between dots, not counting a port, has more than 63 bytes. */
bool name_has_long_label(const char *text);

/* ---- canonical forms; RC_INVALID with a text that names the trouble ---- */

/* "Shop.Example.com." -> "shop.example.com"; "*.example.com" is one label and any suffix. No port,
 * no IP literal in brackets. out is NAME_LONG_MAX_BYTES + 1 bytes. */
MUST_CHECK int host_canonical(const char *text, char *out, struct err_info *err);

/* Whether a Route's host is "*" or a wildcard over several labels ("**.example.com"). */
bool host_is_catch_all(const char *host);
/* As host_canonical, but also accepts those two forms. */
MUST_CHECK int route_host_canonical(const char *text, char *out, struct err_info *err);

/*
 * Unreserved escapes decoded, other escapes in upper-case hex, the trailing slashes of a prefix
 * dropped ("/a/" as a Prefix is "/a"; "" is "/"). Refused: no leading slash, dot segments, a bad
 * escape, NUL, bytes that must be escaped, '?' and '#'. out is PATH_MAX_BYTES + 1 bytes.
 */
MUST_CHECK int path_canonical(const char *text, bool exact, char *out, struct err_info *err);

enum { ENDPOINT_ADDRESS_MAX = 262 }; /* name:port, NUL included */

/* "10.1.0.4:8080", "[2001:db8::1]:8080" (RFC 5952), "name.example:8080". Port 1 to 65535.
 * A name keeps its final dot: "name.example.:8080" is another endpoint than "name.example:8080". */
MUST_CHECK int endpoint_address_canonical(const char *text, char out[ENDPOINT_ADDRESS_MAX],
                                          struct err_info *err);

/* The same for an endpoint of a Backend, which may also be "unix:/run/app.sock" (socket_path.h).
 * The error for a URL says how to get TLS. */
MUST_CHECK int backend_address_canonical(const char *text, char out[ENDPOINT_ADDRESS_MAX],
                                         struct err_info *err);

/* Is a canonical address an IP address, as opposed to a DNS name or a Unix socket? */
bool endpoint_address_is_ip(const char *address);
/* Whether a canonical address has to be resolved. */
bool endpoint_address_is_name(const char *address);

/*
 * An address that can move between nodes, with or without the prefix length of its subnet:
 * "10.0.0.5/24", "2001:db8::5" (RFC 5952). Refused: the subnet's own and its broadcast address,
 * loopback, multicast, link-local, any.
 */
enum { VIRTUAL_ADDRESS_MAX = 64 }; /* NUL included */
MUST_CHECK int virtual_address_canonical(const char *text, char out[VIRTUAL_ADDRESS_MAX],
                                         struct addr *ret_addr, struct err_info *err);

/* ---- Endpoint objects ----
 *
 * An Endpoint's metadata.name is "backend/address:port", so its id, namespace/backend/address:port,
 * follows the rule of all kinds, and in API paths the name is the rest of the path:
 * /v1/namespaces/shop/endpoints/checkout-v1/10.1.0.4:8080.
 */

enum { ENDPOINT_NAME_MAX = NAME_LONG_MAX_BYTES + 1 + ENDPOINT_ADDRESS_MAX };

/* "backend/address:port". Returns out. */
const char *endpoint_name(const char *backend, const char *address, char out[ENDPOINT_NAME_MAX]);

/* The Endpoint object that spec.endpoints[idx] stands for; message_free. */
Skein__Endpoint *endpoint_from_backend(const Skein__Backend *backend, size_t idx);

/* Why the Backend cannot have a Unix socket whose own health check is `own` (may be NULL) as an
 * endpoint. The text is static; NULL: it can. */
const char *backend_socket_conflict(const Skein__BackendSpec *spec,
                                    const Skein__EndpointCheck *own);

/* Drop spec.endpoints: what is left is what is stored. */
void backend_clear_endpoints(Skein__Backend *backend);

/* ---- effective values ---- */

/* Milliseconds, or fallback when unset. */
uint64_t duration_ms(const Skein__Duration *duration, uint64_t fallback);

bool match_is_valid(const Skein__RequestMatch *match);

/* ---- zones, whose names have the syntax of a label value ---- */

bool zone_is_valid(const char *zone);

/* ---- which hosts a Certificate serves ---- */

/* Replaces the generated default certificate, unless Settings name another one. */
#define CERTIFICATE_CUSTOM_DEFAULT "default/skein-custom-default"

/* With the value "false", a Certificate is used only where an object refers to it. */
#define CERTIFICATE_SELECT_BY_NAME "skein.dev/select-by-name"

#endif
