/*
 * The handler of fatal signals. It sends a crash report to the other nodes and writes it, with a
 * backtrace, to a file (crash_report.h). The process then dies of the signal as it would without
 * it. Hangs that the monitor thread finds (node/base/stall.h) are reported in the same way.
 *
 * Thread: the control thread calls these functions, and the handler runs on any thread.
 */
#ifndef SKEIN_NODE_CONTROL_CRASH_CRASH_HANDLER_H
#define SKEIN_NODE_CONTROL_CRASH_CRASH_HANDLER_H

#include "gossip/core/gossip.h"
#include "node/control/crash/crash_report.h"

/* What the handler needs to know, prepared beforehand because it cannot read the heap safely. */
struct crash_context {
    uint64_t member;
    bool serving;
    struct crash_key key;
    struct crash_history history;
    size_t peer_count;
    struct addr peers[GOSSIP_MEMBERS_MAX];
    bool knows_config[GOSSIP_MEMBERS_MAX]; /* the peer understands subjects with CRASH_CONFIG */
};

/* Call once per process. Until the first crash_handler_commit, the handler only writes the file. */
void crash_handler_install(const char *data_dir);

/* The id that a crash of this process will have. */
uint64_t crash_handler_id(void);

/* Returns a context with outdated contents. Fill it in, then call crash_handler_commit. */
struct crash_context *crash_handler_prepare(void);
void crash_handler_commit(void);

#endif
