/*
 * The router's end of its guard: start the process, tell it, notice when it is gone.
 *
 * Thread: the one that opened it. Telling never blocks: the socket takes some thousand records, and
 * a guard that does not read them is as good as gone.
 */
#ifndef SKEIN_NODE_VIP_GUARD_LINK_H
#define SKEIN_NODE_VIP_GUARD_LINK_H

#include "node/base/defs.h"
#include "node/base/errors.h"
#include "node/vip/guard_state.h"

#include <sys/types.h>

struct guard_link {
    int fd; /* poll for POLLIN: readable means that the guard has ended; -1: there is none */
    pid_t pid;
};

/*
 * Start the guard. program NULL: this program. RC_IO with a text; the link has fd -1 then.
 * Blocks until the program is running (vfork and exec, about a millisecond).
 */
MUST_CHECK int guard_link_start(struct guard_link *link, const char *program, uint32_t fence_ms,
                                pid_t node, struct err_info *err);

/*
 * End the guard and reap it: it removes what it still knows of. Waits at most 200 ms; a guard that
 * takes longer is left to init.
 */
void guard_link_stop(struct guard_link *link);

/* Is its end of the pair still open? */
bool guard_link_lives(const struct guard_link *link);

/* RC_CLOSED: it is gone or does not read. */
MUST_CHECK int guard_link_tell(const struct guard_link *link, const struct guard_record *record);

/* Gives the guard a copy of a descriptor, which it keeps until it exits. RC_CLOSED as above. */
MUST_CHECK int guard_link_lend(const struct guard_link *link, int fd);

#endif
