/*
 * Shares the API among the users of namespaces. The diffs of all cluster-wide viewers count as one
 * more namespace. Other requests never wait here.
 *
 * All namespaces together start requests for ADMIN_TURN_NS in a turn of the loop. Further requests
 * wait with their connection paused, and the namespace that has used the least time goes first. A
 * request also waits while its namespace has many long operations or large bodies in progress.
 * Thread: the control thread.
 */
#ifndef SKEIN_ADMIN_SERVER_SHARES_H
#define SKEIN_ADMIN_SERVER_SHARES_H

#include "node/base/defs.h"

struct admin;
struct call;
struct conn;

/* Starts zeroed, and holds no memory once all connections and calls have ended. */
struct shares {
    struct share *list;
    uint64_t spent_ns; /* since the last shares_turn */
    uint64_t clock_ns; /* the time used by the namespace that last ended a wait */
    uint64_t tickets;
    size_t long_waits; /* of calls without a share */
};

/* Assigns an authenticated call, and its connection, to the namespace of its user. */
void shares_join(struct call *call);
void shares_leave_call(struct call *call);
void shares_leave_conn(struct conn *conn);

/* Counts a call with a long ?ackTimeout= until it ends, which may be after its client has left.
 * Returns false if its namespace, or the cluster-wide users together, have too many. */
bool shares_admit_long_wait(struct call *call);

/* Whether the connection must wait before it processes more input. shares_turn resumes it. */
bool shares_defer(struct conn *conn);
void shares_charge(const struct conn *conn, uint64_t used_ns);
void shares_turn(struct admin *admin);

/* Each closes one of the namespace that has the most, unless that has few. */
void shares_displace_conn(struct admin *admin);
bool shares_displace_watch(const struct call *newcomer);

#endif
