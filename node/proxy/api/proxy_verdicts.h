/*
 * Whether this node sends requests to an endpoint, and why. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_VERDICTS_H
#define SKEIN_NODE_PROXY_API_PROXY_VERDICTS_H

#include "node/base/endpoint_addr.h"

struct backend;

/* Several reasons can apply to one endpoint. Its verdict names the one that comes last here. */
enum verdict_reason {
    VERDICT_SERVING = 0,
    VERDICT_BACKUP, /* it is in reserve, because another endpoint is available */
    VERDICT_RAMPING,
    VERDICT_FULL,
    VERDICT_AVOIDED,
    VERDICT_PROBATION, /* it has not yet responded to the trial request after its ejection */
    VERDICT_CONNECT_FAILED,
    VERDICT_EJECTED,
    VERDICT_DOWN,
    VERDICT_PANIC,    /* it is down or ejected, but panic mode uses it */
    VERDICT_DRAINING, /* also with the weight 0, and after its removal */
    VERDICT_REASONS,
};

/* How the endpoint has lately been worse than the others, also if it still gets its requests. */
enum verdict_symptom {
    SYMPTOM_NONE = 0,
    SYMPTOM_SLOW,
    SYMPTOM_HANGS,
    SYMPTOM_FAILS,
    SYMPTOMS,
};

struct proxy_verdict {
    enum verdict_reason reason;
    enum verdict_symptom symptom;
};

/* Returns false if the backend has no endpoint with this address. */
bool backend_verdict(const struct backend *backend, const struct endpoint_addr *addr,
                     struct proxy_verdict *ret_verdict);

/* Whether any endpoint has a symptom, or a verdict from VERDICT_AVOIDED to VERDICT_PANIC. */
bool backend_has_trouble(const struct backend *backend);

/* Why the latest connect to an endpoint failed. */
enum connect_fault {
    CONNECT_FAULT_NONE = 0,
    CONNECT_FAULT_OTHER,
    CONNECT_FAULT_REFUSED,
    CONNECT_FAULT_TIMEOUT,
    CONNECT_FAULT_TLS, /* from here on, the TCP connection was made */
    CONNECT_FAULT_CERTIFICATE,
    CONNECT_FAULT_CONFIRMED = 0x80, /* only in struct endpoint: a flag that the fault lasts */
};

/* A fault lasts until a connect succeeds, but at most a minute unless it is confirmed. */
enum connect_fault backend_connect_fault(const struct backend *backend,
                                         const struct endpoint_addr *addr);

/* Inspects a Unix socket. After true, the next backend_set retires its keep-alive connections. */
bool backend_socket_is_replaced(const struct backend *backend, const struct endpoint_addr *addr);
/* Makes the fault last, or ends it. Only verdict_report reads that. Returns whether it lasts. */
bool backend_confirm_connect_fault(const struct backend *backend, const struct endpoint_addr *addr,
                                   bool lasts);

/* The value of the metric's label, such as "connect_failed". */
const char *verdict_reason_name(enum verdict_reason reason);

#endif
