/*
 * The functions of a fuzz target that libFuzzer and replay.c call. Both return 0.
 */
#ifndef SKEIN_TESTS_FUZZ_SUPPORT_TARGET_H
#define SKEIN_TESTS_FUZZ_SUPPORT_TARGET_H

#include <stddef.h>
#include <stdint.h>

/* Optional. Runs once, while the process has one thread. */
int LLVMFuzzerInitialize(int *argc, char ***argv);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#endif
