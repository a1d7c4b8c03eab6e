/*
 * The conversations of health checks: patterns, TCP steps and HTTP/2. They do no I/O. Thread: the
 * owner's.
 */
#ifndef SKEIN_NODE_HEALTH_PROBE_STEPS_H
#define SKEIN_NODE_HEALTH_PROBE_STEPS_H

#include "node/health/judge.h"

/*
 * Searches the body of a probe's response for healthCheck.bodyPattern.
 *
 * Tenants choose both the pattern and the body, and the search runs on the control thread. Each
 * search therefore has a limit, and the tenants with slow searches share a tenth of the thread
 * equally. A fast search does not depend on that share, so slow patterns cannot starve it.
 */

/* LOOK_GOOD, LOOK_BODY, or LOOK_LOCAL if the tenant has used up its share. */
enum look_result body_pattern_search(uint64_t tenant, const char *pattern, const struct buf *body,
                                     uint64_t now_ms, char why[LOOK_TEXT_MAX]);

/* The CPU time that a probe may use without the shared budget. */
enum { BODY_PATTERN_FREE_NS = 250000 };

/* The same for a probe that searches several times. *free_ns is what is left of that time. */
enum look_result body_pattern_search_within(uint64_t tenant, const char *pattern,
                                            const struct buf *body, uint64_t now_ms,
                                            int64_t *free_ns, char why[LOOK_TEXT_MAX]);

/* ---- steps ---- */

/* The limits of the response to one send. */
enum { PROBE_STEP_BYTES_MAX = 16 * 1024, PROBE_STEP_READS_MAX = 32 };

struct probe_steps;

struct probe_steps *probe_steps_new(const struct check_spec *spec); /* borrows the spec */
void probe_steps_free(struct probe_steps *probe);                   /* accepts NULL */

/* Call it without bytes when the connection is open, and then with each read until the result is
 * not LOOK_PENDING. It appends the bytes to send to `out`, also together with LOOK_GOOD. */
enum look_result probe_steps_feed(struct probe_steps *probe, const char *bytes, size_t len,
                                  struct buf *out, char why[LOOK_TEXT_MAX]);

/* The result of a pending probe whose connection has ended. */
enum look_result probe_steps_end(const struct probe_steps *probe, char why[LOOK_TEXT_MAX]);

/*
 * One health probe over HTTP/2: an HTTP request, or a call of grpc.health.v1.Health/Check.
 *
 * The probe does no I/O. It appends the bytes to send to a buffer. Thread: the owner's.
 */

struct probe_h2;

/* Appends the preface and the request to `out`. `judge` and `out` must outlive the probe. `host` is
 * the authority unless the check names one. */
struct probe_h2 *probe_h2_new(struct judge *judge, const char *host, struct buf *out);

/* Accepts NULL. */
void probe_h2_free(struct probe_h2 *probe);

/* Like judge_feed. May append to `out`. */
enum look_result probe_h2_feed(struct probe_h2 *probe, const char *bytes, size_t len,
                               char why[LOOK_TEXT_MAX]);

#endif
