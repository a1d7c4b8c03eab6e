/*
 * Settings.tracing in the object model: validation, the collector's URL and headers, and the
 * secret. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_TRACING_H
#define SKEIN_PROTO_VALIDATE_TRACING_H

#include "proto/object.h"

enum { TRACING_HEADERS_MAX = 16 };

struct tracing_headers {
    size_t count;
    char *lines[TRACING_HEADERS_MAX]; /* "Name: value" */
};

/* Decodes `name=value,name=value`, as in OTEL_EXPORTER_OTLP_HEADERS. text may be NULL. The error
 * never quotes the text. The caller must deinit the result, also after an error. */
MUST_CHECK int tracing_headers_parse(const char *text, struct tracing_headers *ret_headers,
                                     struct err_info *err);
void tracing_headers_deinit(struct tracing_headers *headers);

/* Returns a valid URL with /v1/traces in place of a missing path (mem_free). */
char *tracing_export_url(const char *url);

/* Expects `faults` to stand at the spec. */
void tracing_check(struct faults *faults, const Skein__Tracing *tracing);

/* Returns a warning (mem_free) or NULL. spec may be NULL. */
char *tracing_warning(const Skein__SettingsSpec *spec);

/* Both take Settings. The stored headers are kept only while the URL stays the same. */
void tracing_keep_secret(ProtobufCMessage *now, const ProtobufCMessage *before);
/* `copy` is NULL or a copy of `settings`. Returns it, or a new one, without the headers. */
ProtobufCMessage *tracing_remove_secret(const ProtobufCMessage *settings, ProtobufCMessage *copy);

#endif
