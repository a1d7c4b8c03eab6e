/*
 * The functions of a fuzz target that libFuzzer and replay.c call.
 */
#ifndef SKEIN_TESTS_FUZZ_SUPPORT_TARGET_H
#define SKEIN_TESTS_FUZZ_SUPPORT_TARGET_H

#include <stddef.h>
#include <stdint.h>

/* Optional. Runs once, while the process has one thread. Returns 0. */
int LLVMFuzzerInitialize(int *argc, char ***argv);

/* Returns 0. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Optional. Replaces the mutations of libFuzzer, and returns the new size. */
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t size_max, unsigned seed);

/* Optional. replay.c calls it after a corpus, to assert what the inputs have reached together. */
void fuzz_check_corpus(void);

#endif
