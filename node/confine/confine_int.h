/*
 * What the files of this folder share.
 */
#ifndef SKEIN_NODE_CONFINE_CONFINE_INT_H
#define SKEIN_NODE_CONFINE_CONFINE_INT_H

#include "node/confine/confine.h"

#define CAPABILITY_BIT(number) ((uint64_t)1 << (number))

/* ---- confine.c ---- */

/* The steps write their reasons and states here. confine_status measures the other fields. */
extern struct confine_status confine_outcome;

/* `error` is the errno value of the named system call. */
void confine_set_unavailable(struct confine_mechanism *mechanism, const char *call, int error);

/* ---- call_probe.c ---- */

/* Runs `work` in a child process, and copies the child's changes of `data` back. Returns false if
 * the child could not start, or was killed. */
bool confine_run_in_child(void (*work)(void *data), void *data, size_t size);

enum confine_call { CONFINE_CALL_CAPSET, CONFINE_CALL_SECCOMP, CONFINE_CALL_LANDLOCK };

/* Returns false if an outer filter may kill the process for that call. */
bool confine_call_is_safe(enum confine_call call);

/* ---- privileges.c ---- */

uint64_t confine_permitted(void);

/* Removes all other capabilities from the effective, permitted and inheritable sets. */
bool confine_keep_only(uint64_t kept);

/* ---- file_needs.c ---- */

/* Returns those of the `held` capabilities without which a path of the plan cannot be used, and
 * writes the reason if there are any. */
uint64_t confine_file_needs(const struct confine_plan *plan, uint64_t held,
                            char ret_reason[CONFINE_REASON_MAX]);

#endif
