/*
 * Translates haproxy.cfg; see docs/migration/haproxy.md. Pure. Thread: the owner's.
 */
#ifndef SKEIN_ADMIN_IMPORT_HAPROXY_HAPROXY_H
#define SKEIN_ADMIN_IMPORT_HAPROXY_HAPROXY_H

#include "admin/import/import.h"

struct haproxy_source {
    const char *file;
    const char *text;
    size_t len;
    struct import_inputs inputs;
};

/* Reads the files in order, as HAProxy reads several -f. A file that starts with `global` begins
 * another configuration if the files before it have a frontend. */
void import_haproxy(struct import *import, const struct haproxy_source *sources, size_t count);

/* ---- log_format.c ---- */

/* Translates the header values of haproxy.cfg and of OpenShift Routes. Pure. */

/* Returns an HAProxy log format as a header template (mem_free), or NULL if there is none. */
char *log_format_to_template(const char *format);

/* The name of the template variable that equals a sample expression, or NULL. */
const char *log_format_variable(const char *sample);

#endif
