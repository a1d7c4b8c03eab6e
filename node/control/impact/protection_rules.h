/*
 * The rows of protection_table.c and the rules that they name. Thread: pure.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_PROTECTION_RULES_H
#define SKEIN_NODE_CONTROL_IMPACT_PROTECTION_RULES_H

#include "node/base/cidr.h"
#include "node/control/impact/protection.h"

#define REMOVED_TEXT "would be removed"
#define WEAKER_TEXT  "would be less strict"

/* A limit that grows by less than this factor is being tuned, not given up. */
enum { LIMIT_FACTOR = 10, FIELD_PATH_SIZE = 128 };

struct field_values {
    const void *message; /* never NULL */
    const void *items;
    size_t count; /* 0: the field is unset */
};

/* One field in both specs. */
struct field_change {
    const struct protection_query *query;
    const struct field_change *parent; /* of the enclosing message, or NULL in the spec itself */
    const struct protection_row *row;
    const ProtobufCFieldDescriptor *field;
    const char *path; /* of the enclosing message, such as "spec.tls" */
    struct field_values before;
    struct field_values after;
};

/* Returns the words that follow the field's name in a warning, or NULL if nothing is lost. */
typedef const char *protection_rule(const struct field_change *change);

struct protection_row {
    const ProtobufCMessageDescriptor *type;
    const char *fields; /* the name of the field in the schema */
    protection_rule *rule;
    enum loss_class loss;
    const char *text; /* the rule's arguments */
    uint64_t number;
};

extern const struct protection_row protection_rows[];
extern const size_t protection_row_count;

/* The kind of warning for the changed field or its sibling, which may be inherited from a parent.
 * WARNING_UNCHECKED: it has none. */
enum warning_kind protection_warning_kind(const struct field_change *change, const char *field);

/* Whether the loss in the changed field or its sibling follows from a value that the second spec
 * states. Defined in intent.c. */
bool field_change_is_stated(const struct field_change *change,
                            const ProtobufCFieldDescriptor *field);

/* Applies the rows of the field's message type. Either message may be NULL. */
void protection_descend(const struct field_change *change, const void *before, const void *after);

/* The value of a string or message field, or NULL if it is unset. */
const void *field_pointer(const struct field_values *values);

struct text_list {
    char *const *items;
    size_t count;
};

/* A client passes if it is in `allow` and in `also`, unless they are empty, and not in `deny`. */
struct network_filter {
    struct text_list allow;
    struct text_list also;
    struct text_list deny;
    const char *owner; /* the id of the object, for `list:NAME`; NULL: it is cluster-wide */
};

/* Whether some address passes `after` but not `before`. With address lists, the result is also
 * true if the comparison would take long. */
bool network_filter_widens(struct network_filter before, struct network_filter after);

/* Whether some address is in `after` but not in `before`. */
bool networks_grow(const struct field_change *change, struct text_list before,
                   struct text_list after);

/* Whether the list covers all of IPv4 or all of IPv6. */
bool networks_cover_family(const char *owner, struct text_list list);

/* The first address of a network, and a step to the next network of the same size. */
struct addr network_address(const struct cidr *network);
void network_advance(struct cidr *network);

bool text_list_has(struct text_list list, const char *text);
bool text_list_is_within(struct text_list part, struct text_list whole);

/* ---- protection.c: rules for any field of a suitable type ---- */

protection_rule rule_nested;     /* compares the fields, with defaults for an unset message */
protection_rule rule_if_both;    /* compares the fields if both specs have the message */
protection_rule rule_kept;       /* must stay set; compares the fields if it is a message */
protection_rule rule_unchanged;  /* a boolean must keep its value */
protection_rule rule_stays_on;   /* a boolean; `number` is its default */
protection_rule rule_stays_off;  /* the same */
protection_rule rule_ranked;     /* an enum; `text` lists its values, strictest first, = for ties */
protection_rule rule_limit;      /* a number or Duration; `number` is its default, 0 no limit */
protection_rule rule_allow_list; /* strings, of which none means all */
protection_rule rule_allow_nets; /* CIDRs, of which none means all; `text` names the deny list */
protection_rule rule_exempt_nets; /* CIDRs, of which none means none */
protection_rule rule_deny_nets;   /* CIDRs of Settings that must go on covering their addresses */
protection_rule rule_deny_all;    /* the same CIDRs, which must not cover all addresses */

/* ---- protection_fields.c: rules for particular fields ---- */

protection_rule rule_acme_directory;
protection_rule rule_acme_dns_grants;
protection_rule rule_acme_dns_renewals;
protection_rule rule_acme_issuers;
protection_rule rule_acme_renewal;
protection_rule rule_allowed_domains;
protection_rule rule_auth;
protection_rule rule_auth_query;
protection_rule rule_backend_tls;
protection_rule rule_ca_bundle;
protection_rule rule_client_auth;
protection_rule rule_cluster_ca_names;
protection_rule rule_cluster_ca_root;
protection_rule rule_cors_origins;
protection_rule rule_denial;
protection_rule rule_denied_domains;
protection_rule rule_denied_methods;
protection_rule rule_further_grants;
protection_rule rule_grants;
protection_rule rule_hsts_age;
protection_rule rule_issuers;
protection_rule rule_listen_addresses;
protection_rule rule_port_range;
protection_rule rule_client_ports;
protection_rule rule_client_address;
protection_rule rule_listeners;
protection_rule rule_oidc_issuer;
protection_rule rule_email_domains;
protection_rule rule_rate_limits;
protection_rule rule_request_edits;
protection_rule rule_requested_hosts;
protection_rule rule_requested_issuer;
protection_rule rule_required_claims;
protection_rule rule_required_hsts;
protection_rule rule_response_edits;
protection_rule rule_route_tls;
protection_rule rule_socket_grants;
protection_rule rule_strict_sni;
protection_rule rule_termination;
protection_rule rule_tls_profile;
protection_rule rule_token_namespace;
protection_rule rule_trusted_proxies;

/* ---- protection_lists.c: lists of messages ---- */

protection_rule rule_by_name; /* compares the fields of the entries that keep their name */
protection_rule rule_targets;
protection_rule rule_admin_rules;

/* ---- protection_crls.c: parts of rule_client_auth, which report by themselves ---- */

/* Reports that the revocation lists would refuse the clients of a CA. */
void protection_check_lockout(const struct field_change *change);
/* Reports an older or a missing list. Both specs verify clients. */
void protection_compare_crls(const struct field_change *change);

/* ---- protection_fields.c: the cache ---- */

protection_rule rule_cache_quota;
protection_rule rule_cookie_attributes;
protection_rule rule_ignored_headers;
protection_rule rule_key_cookies;
protection_rule rule_key_headers;

/* ---- protection_fields.c: the WAF ---- */

protection_rule rule_not_lower;  /* a number; `number` is its default */
protection_rule rule_not_higher; /* the same */
protection_rule rule_waf;
protection_rule rule_waf_body;
protection_rule rule_waf_exclusions;
protection_rule rule_waf_streams;
protection_rule rule_waf_parsers;

#endif
