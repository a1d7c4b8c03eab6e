/*
 * Sends spans to the collector of Settings.tracing (docs/design/tracing.md).
 *
 * Each worker puts finished spans into a ring of its own. One thread, which runs only while tracing
 * is on, encodes and posts them. Workers never wait for it: a full ring drops the span.
 * Thread: the control thread, unless a function says otherwise.
 */
#ifndef SKEIN_NODE_PROXY_TRACE_SPAN_EXPORT_H
#define SKEIN_NODE_PROXY_TRACE_SPAN_EXPORT_H

#include "node/proxy/api/proxy_faults.h"
#include "node/proxy/trace/span_record.h"
#include "proto/validate/tracing.h"

struct span_exporter;

struct span_exporter *span_exporter_new(const char *node, size_t workers);
/* Flushes for a bounded time. The workers have ended. NULL is accepted. */
void span_exporter_free(struct span_exporter *exporter);

/* Starts or reconfigures the export, or with NULL flushes and ends it. Does not wait. */
void span_exporter_set(struct span_exporter *exporter, const Skein__Tracing *spec);

/* Returns why spans are delayed or lost (mem_free), or NULL. */
char *span_exporter_problem(struct span_exporter *exporter);
/* Visits the same problem, if there is one. */
void span_exporter_visit_fault(struct span_exporter *exporter, proxy_fault_visit *visit, void *arg);
void span_exporter_metrics(const struct span_exporter *exporter, struct buf *out);

/* Thread: that worker. Returns room for a record with so many bytes of text, or NULL if the span
 * is dropped. The worker fills it in and commits it, with texts that may have become shorter. */
struct span_record *span_reserve(struct span_exporter *exporter, size_t worker, uint64_t tenant,
                                 size_t texts_len);
void span_commit(struct span_exporter *exporter, size_t worker, struct span_record *record,
                 size_t texts_len);

#endif
