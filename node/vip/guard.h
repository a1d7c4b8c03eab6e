/*
 * The guard: a small process that removes this node's virtual addresses when the router is gone.
 *
 * The router holds the one other end of a socket pair and tells, in fixed records, which addresses
 * it is about to hold and which it has dropped. The end of that stream (the router exited, crashed,
 * was killed) or silence beyond the fence makes the guard remove what it was told of, and send the
 * router's last will. The guard ignores SIGTERM, SIGINT, SIGHUP and SIGQUIT, so that a signal to
 * the whole group leaves it to its work; it ends with the stream. It never adds an address.
 *
 * guard_state is the bookkeeping, pure; guard.c is the process around it.
 */
#ifndef SKEIN_NODE_VIP_GUARD_H
#define SKEIN_NODE_VIP_GUARD_H

#include "node/base/defs.h"

/*
 * argv[1] of the guard process. argv[2] is the descriptor of its end of the pair, argv[3] the fence
 * in milliseconds, and argv[4] the process that has the clients' connections.
 */
#define VIP_GUARD_FLAG "--vip-guard"

/*
 * The whole life of the guard process: to be called first thing in main() when argv[1] is
 * VIP_GUARD_FLAG, with all of argv. Returns the exit status: 0, or 64 for arguments that are wrong.
 */
int vip_guard_main(int argc, char **argv);

#endif
