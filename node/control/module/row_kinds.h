/*
 * The table of replicated rows that are not objects. Their numbers, 32 to 63, are stored and sent
 * to other nodes, so a number is never reused. proto/kinds.c has the kinds of objects. Pure.
 */
#ifndef SKEIN_NODE_CONTROL_MODULE_ROW_KINDS_H
#define SKEIN_NODE_CONTROL_MODULE_ROW_KINDS_H

#include "node/control/module/control.h"

enum row_trait {
    /* The module opens sealed rows on arrival, so it gets them only once the keys are loaded. */
    ROWS_NEED_KEYS = 1,
    /* The gossip core keeps the rows compressed. */
    ROWS_PACKED = 2,
    /* A collected tombstone leaves a deletion record, as for objects. All nodes must agree. */
    ROWS_RECORD_DELETIONS = 4,
    /* By default, an operator decides about a quarantined row. */
    ROWS_QUARANTINE_DELETES = 8,
    ROWS_QUARANTINE_BY_MODULE = 16,
};

/* X(name, number, module, traits). Endpoint lists are applied together with the objects. */
#define ROW_KIND_TABLE(X)                                                                          \
    X(TICKETS_ROW_KIND, 32, tickets, ROWS_NEED_KEYS | ROWS_QUARANTINE_DELETES)                     \
    X(KEYS_ROW_KIND, 33, keyring, 0)                                                               \
    X(CONFLICTS_ROW_KIND, 34, conflicts, ROWS_NEED_KEYS | ROWS_RECORD_DELETIONS)                   \
    X(HISTORY_ROW_KIND, 35, history, ROWS_PACKED | ROWS_QUARANTINE_DELETES)                        \
    X(LIST_ROW_KIND, 36, NONE, ROWS_PACKED | ROWS_RECORD_DELETIONS | ROWS_QUARANTINE_BY_MODULE)    \
    X(GUARD_ROW_KIND, 37, guards, ROWS_RECORD_DELETIONS | ROWS_QUARANTINE_BY_MODULE)               \
    X(ACME_ROW_KIND, 40, acme, ROWS_NEED_KEYS | ROWS_RECORD_DELETIONS)                             \
    X(PURGE_ROW_KIND, 41, purges, ROWS_QUARANTINE_DELETES)                                         \
    X(LIST_PART_ROW_KIND, 42, list_parts, ROWS_QUARANTINE_BY_MODULE)                               \
    X(BAN_ROW_KIND, 43, bans, ROWS_PACKED | ROWS_QUARANTINE_DELETES)                               \
    X(INCIDENT_ROW_KIND, 44, incidents, ROWS_QUARANTINE_DELETES)                                   \
    X(APPROVAL_ROW_KIND, 45, on_demand, ROWS_QUARANTINE_DELETES)                                   \
    X(SIGN_OUT_ROW_KIND, 46, oidc, ROWS_QUARANTINE_DELETES)                                        \
    X(CRL_ROW_KIND, 47, crls, ROWS_QUARANTINE_DELETES)                                             \
    X(ADMIN_CERT_ROW_KIND, 48, admin_cert, ROWS_NEED_KEYS)                                         \
    X(TRUST_ROW_KIND, 49, inherited_trust, 0)

#define X(name, number, module, traits) name = (number),
enum { ROW_KIND_TABLE(X) };
#undef X

struct row_kind {
    enum module_id module;
    unsigned traits;
};

/* Objects and unknown kinds have no module. A number that is used twice does not compile. */
static inline struct row_kind row_kind_of(unsigned kind)
{
    switch (kind) {
#define X(name, number, module, traits)                                                            \
    case number:                                                                                   \
        return (struct row_kind){MODULE_##module, traits};
        ROW_KIND_TABLE(X)
#undef X
    default:
        return (struct row_kind){MODULE_NONE, ROWS_NEED_KEYS};
    }
}

/* Whether the kind has any of the traits. */
static inline bool row_kind_has(unsigned kind, unsigned traits)
{
    return (row_kind_of(kind).traits & traits) != 0;
}

#endif
