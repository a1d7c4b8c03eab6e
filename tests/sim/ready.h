/*
 * Checks the readiness rules of gossip/core/catchup.h: `skein_sim ready [SEEDS [FIRST]]`.
 */
#ifndef SKEIN_TESTS_SIM_READY_H
#define SKEIN_TESTS_SIM_READY_H

struct node;

/* Starts the node's core as skeind does, in a world that has `ready` set. */
void ready_start(struct node *node);

/* Returns the exit code. */
int ready_main(int argc, char **argv);

#endif
