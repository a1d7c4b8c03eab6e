/*
 * Confines the node's process as its settings require, and shows the result of every member.
 */
#ifndef SKEIN_NODE_CONTROL_CONFINEMENT_CONFINEMENT_H
#define SKEIN_NODE_CONTROL_CONFINEMENT_CONFINEMENT_H

#include "node/base/defs.h"

struct admin_confinement;
struct gossip;
struct settings;

/* The numbers are sent to other nodes. */
enum confinement_keeper {
    CONFINEMENT_KEEPER_UNKNOWN = 0,
    CONFINEMENT_KEEPER_RUNNING = 1,
    CONFINEMENT_KEEPER_NOT_RESPONDING = 2,
    CONFINEMENT_KEEPER_LOST = 3,
};

/* The first step of confinement_enter, for a caller that acts on its result. Returns false as
 * confine_drop_capabilities does. */
bool confinement_drop_capabilities(const struct settings *settings);

/* Drops capabilities unless that was tried, applies Landlock and the filter, and logs what is
 * missing. Call it before the first thread. */
void confinement_enter(const struct settings *settings);

/* Fills in what the member has published. Thread: the control thread. */
void confinement_of(const struct gossip *core, uint64_t member,
                    struct admin_confinement *ret_confinement);

#endif
