/*
 * Mutations for libFuzzer that keep JSON and the DER inside PEM well-formed. Most changes of bytes
 * end at the syntax check, so they rarely reach the code that interprets a document.
 *
 * The document is the part of an input after its last empty line, in JSON or YAML. A target that
 * links the unit fuzz_mutate gets these mutations in addition to libFuzzer's own.
 */
#ifndef SKEIN_TESTS_FUZZ_SUPPORT_MUTATE_H
#define SKEIN_TESTS_FUZZ_SUPPORT_MUTATE_H

#include "node/base/rng.h"

/* libFuzzer's own mutations. */
size_t LLVMFuzzerMutate(uint8_t *data, size_t size, size_t max_size);

/* Changes one element of one PEM block. Returns new text (mem_free), or NULL if there is none. */
char *mutate_pem(struct rng *rng, const char *text);

#endif
