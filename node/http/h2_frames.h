/*
 * Detects the frame errors of a client that nghttp2 ignores without a callback: frames on closed
 * streams, stream identifiers that go down, and invalid priorities (RFC 9113 5.1, 5.1.1, 6.3).
 * It also reads PRIORITY_UPDATE frames (RFC 9218 7.1). nghttp2 would keep a stream object for each
 * one that precedes its request, and cannot combine them with our default priority.
 *
 * A stream counts as closed only if the client itself ended, reset or skipped it, so frames that
 * cross a reset from the server are never reported. The latest 64 identifiers are tracked.
 * Thread: any; all state is in the arguments.
 */
#ifndef SKEIN_NODE_HTTP_H2_FRAMES_H
#define SKEIN_NODE_HTTP_H2_FRAMES_H

#include "node/base/defs.h"

#include <nghttp2/nghttp2.h>

enum { H2_PRIORITY_VALUE_MAX = 32 }; /* a PRIORITY_UPDATE with a longer value has no effect */

struct h2_priority_update {
    int32_t stream_id; /* 0: none */
    nghttp2_extpri priority;
};

struct h2_frames {
    uint64_t closed; /* bit n stands for stream highest - 2n */
    uint64_t used;
    uint32_t highest;
    uint32_t skip;                                 /* bytes until the next frame */
    struct h2_priority_update update;              /* at which the last scan stopped */
    uint8_t prefix[9 + 4 + H2_PRIORITY_VALUE_MAX]; /* the frame's header, and its priority */
    uint8_t prefix_len;
};

struct h2_frame_error {
    uint32_t code;     /* 0: none */
    int32_t stream_id; /* 0: a connection error */
};

/* The input must start with the connection preface. */
void h2_frames_init(struct h2_frames *frames);

/* Scans the next bytes, split anywhere, up to the first error or priority update. Returns how many
 * it consumed. */
size_t h2_frames_scan(struct h2_frames *frames, const uint8_t *bytes, size_t len,
                      struct h2_frame_error *ret_error);

#endif
