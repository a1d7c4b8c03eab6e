/*
 * A word that is not among those that would be accepted, and which of them was probably meant.
 *
 * Begin with the word, try every candidate, then refuse. Pure. Thread: any.
 */
#ifndef SKEIN_PROTO_CODEC_NEAR_H
#define SKEIN_PROTO_CODEC_NEAR_H

#include "node/base/errors.h"

enum { NEAR_WORD_MAX = 32 }; /* a longer one is like none */

struct near {
    const char *word; /* borrowed, as are the candidates */
    const char *best; /* NULL: none is like it */
    size_t distance;  /* letters to change, to add, to leave out, or to swap with the next */
};

void near_try(struct near *near, const char *candidate);

/* `there is no command "aply"; did you mean apply?`, or `...; otherwise`. Returns RC_INVALID. */
int near_refuse(const struct near *near, const char *what, const char *otherwise,
                struct err_info *err);

#endif
