/*
 * Chooses the checks that an address must pass before it joins a Backend: the configured health
 * check, and a request if that check would not notice an application that only accepts connections.
 * docs/reference/deployments.md has the rules. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_DEPLOY_PROBE_CHECKS_H
#define SKEIN_NODE_CONTROL_DEPLOY_PROBE_CHECKS_H

#include "node/base/errors.h"
#include "proto/deploy.pb-c.h"

struct check_spec;
struct pool;

enum { PROBE_CHECKS_MAX = 2, PROBE_TIMEOUT_MAX_MS = 10000, PROBE_CHECKS_TEXT_MAX = 400 };

struct probe_checks {
    struct check_spec *specs[PROBE_CHECKS_MAX];
    size_t count;
    bool has_request;                 /* one of them is the GET */
    uint32_t timeout_ms;              /* the longest of theirs */
    char text[PROBE_CHECKS_TEXT_MAX]; /* for people */
};

/* `route` is NULL, or the id of the Route whose outage the GET should confirm. That GET has the
 * Route's host, and always the path "/".
 * RC_INVALID: the Backend cannot be probed in this way. Always call probe_checks_deinit. */
MUST_CHECK int probe_checks_init(struct probe_checks *checks, const struct pool *pool,
                                 const char *route, const Skein__Deploy__ProbeRequest *request,
                                 struct err_info *err);
void probe_checks_deinit(struct probe_checks *checks);

#endif
