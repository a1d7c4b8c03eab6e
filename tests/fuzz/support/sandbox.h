/*
 * Isolates a fuzz target that runs a node. Fuzzed objects name arbitrary addresses and hosts, and
 * the node must not reach any of them.
 */
#ifndef SKEIN_TESTS_FUZZ_SUPPORT_SANDBOX_H
#define SKEIN_TESTS_FUZZ_SUPPORT_SANDBOX_H

/*
 * Moves the process into a network namespace that has only loopback, mounts an empty /run, which
 * also hides the sockets of local resolvers, and drops all capabilities except reading files. Call
 * it before the first thread starts. If the system refuses, the process reports that it is skipped
 * and exits with 77.
 */
void sandbox_enter(void);

/* The same, but it keeps these capabilities too, as bits. */
void sandbox_enter_with(unsigned capabilities);

#endif
