/*
 * The lasting faults that the threads of the data plane work around, for the list of problems. The
 * process has one bounded table of them. Thread: any; each call takes a lock, so none may be on the
 * path of a request.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_FAULTS_H
#define SKEIN_NODE_PROXY_API_PROXY_FAULTS_H

#include "proto/problem_code.h"

struct proxy;

/* All four members identify a fault. */
struct proxy_fault {
    enum problem_code code;
    bool is_notice;
    const char *kind; /* static; NULL: the subject is this node */
    const char *key;  /* with `kind`: the subject, and after a space what tells its faults apart */
};

/* The fault ends after lasts_ms unless it is noted again. */
void proxy_fault_note(const struct proxy_fault *fault, uint32_t lasts_ms, const char *format, ...)
    PRINTF_LIKE(3, 4);
void proxy_fault_end(const struct proxy_fault *fault);

/* `visit` must not note or end a fault. */
typedef void proxy_fault_visit(void *arg, const struct proxy_fault *fault, const char *text);
void proxy_faults_visit(proxy_fault_visit *visit, void *arg);

/* The same, after a check of the access log and the span exporter. Thread: the control thread. */
void proxy_each_fault(struct proxy *proxy, proxy_fault_visit *visit, void *arg);

#endif
