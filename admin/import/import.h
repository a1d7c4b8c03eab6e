/*
 * The result of translating another router's configuration: objects, and notes on what differs.
 *
 * Pure: a translator receives text, opens no file and resolves no name. Thread: the owner's.
 */
#ifndef SKEIN_ADMIN_IMPORT_IMPORT_H
#define SKEIN_ADMIN_IMPORT_IMPORT_H

#include "node/base/defs.h"

#include <jansson.h>

enum {
    IMPORT_BYTES_MAX = 32 << 20, /* of all input files together */
    IMPORT_NAME_SIZE = 64,       /* of an object name, including the NUL */
};

enum import_level {
    IMPORT_NOTE,  /* approximated or left out; routing and access rules are kept */
    IMPORT_ERROR, /* a routing or access rule is not kept */
};

enum import_format {
    IMPORT_UNKNOWN,
    IMPORT_EMPTY,
    IMPORT_KUBERNETES,
    IMPORT_HAPROXY,
    IMPORT_NGINX
};

struct import_place {
    const char *file;
    size_t line; /* from 1; 0 for the whole file */
};

struct import {
    const char *name;        /* of --name; NULL keeps the names and objects of version 0.3 */
    const char *domain;      /* for routes without a host, or NULL */
    const char *namespace_;  /* for objects without a namespace */
    const char *waf_backend; /* NAMESPACE/NAME of the Backend of skein-waf, or NULL */
    const char *tcp_services, *udp_services; /* the same for these ConfigMaps of ingress-nginx */
    json_t *objects;                         /* array of validated manifest documents */
    json_t *notes; /* its keys are the lines "FILE:LINE: note: TEXT", in order */
    json_t *ids;   /* its keys are "Kind/namespace/name" of the objects */
    json_t *needs; /* fields of Settings, to the least value that the input needs */
    size_t errors;
};

/* What a configuration can refer to. */
struct import_inputs {
    char *const *environment; /* NAME=VALUE entries that end with NULL; or NULL */
    /*
     * Returns an object whose keys are real paths, or NULL if the path is not found. For HAProxy it
     * has the text of the file, or of each file in the folder. For nginx it has the raw bytes of
     * the file, or of each match of the glob in order; an unreadable file has a list with the
     * reason.
     */
    json_t *(*read)(void *ctx, const char *path);
    void *ctx;
    const char *path; /* the real path of the configuration itself, or NULL */
};

/* Both strings are borrowed. */
void import_init(struct import *import, const char *domain, const char *namespace_);
void import_deinit(struct import *import);

enum import_format import_detect(const char *text, size_t len);

/* Returns a file as a string without a byte order mark, or NULL if it is not UTF-8. Comment lines
 * may have another encoding. */
json_t *import_file_text(const char *bytes, size_t len);

/* Records one line of text. Repeated notes are kept once. */
void import_note(struct import *import, enum import_level level, struct import_place place,
                 const char *fmt, ...) PRINTF_LIKE(4, 5);

/* A new manifest document. Takes the reference to spec. namespace_ is NULL for cluster-wide kinds.
 */
json_t *import_object(const char *kind, const char *namespace_, const char *name, json_t *spec);

/* Validates a document and adds it, or records errors and returns false. Takes the reference. */
bool import_emit(struct import *import, struct import_place place, json_t *document);

/* Derives a valid name from any text, different from those emitted so far. Returns out. */
const char *import_name(struct import *import, const char *kind, const char *namespace_,
                        const char *text, char out[IMPORT_NAME_SIZE]);

/* Records that a numeric field of Settings, such as "limits.headerBytes", needs this value. */
void import_need_setting(struct import *import, const char *field, json_int_t least);

struct faults;
void import_validate(const json_t *document, struct faults *faults);

#endif
