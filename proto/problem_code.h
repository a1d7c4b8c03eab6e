/*
 * The codes and severities of problems. Their names are part of the API, so a name is never
 * changed. docs/guides/troubleshooting.md has a generated row for each code. Thread: pure.
 */
#ifndef SKEIN_PROTO_PROBLEM_CODE_H
#define SKEIN_PROTO_PROBLEM_CODE_H

#include "node/base/defs.h"

/* The numbers are sent and stored. */
enum problem_severity {
    SEVERITY_NONE = 0,
    SEVERITY_NOTICE = 1,   /* it is only shown: clients can cause it, or it is advice */
    SEVERITY_WARNING = 2,  /* Skein works around it, or it will stop traffic later */
    SEVERITY_CRITICAL = 3, /* clients fail, or a node is lost */
};

enum problem_trait {
    /* Every node finds it in replicated state, so no node publishes it. */
    PROBLEM_IS_EVIDENT = 1,
    /* The API derives it from the status of an object when it is asked. */
    PROBLEM_ON_REQUEST = 2,
    /* The status of the subject has no sentence of its own for it, and gets the message. */
    PROBLEM_JOINS_STATUS = 4,
    /* Its severity rests on recent requests, which a restarted node must first collect. */
    PROBLEM_NEEDS_TRAFFIC = 8,
};

/*
 * Each row is X(name, group, severity, traits, meaning, remedy). A subject has at most one problem
 * of a group, and the row that comes first wins between equal severities. `group` is the name of
 * the group's first code. `severity` is the usual one. Both texts are whole sentences.
 */
enum problem_code {
    PROBLEM_NONE = 0,
#define X(name, group, severity, traits, meaning, remedy) PROBLEM_##name,
#include "proto/problem_codes_alerts.inc"
#include "proto/problem_codes_containers.inc"
#include "proto/problem_codes_nodes.inc"
#include "proto/problem_codes_objects.inc"
#include "proto/problem_codes_traffic.inc"
#undef X
    PROBLEM_CODES,
};

struct problem_definition {
    const char *name;
    enum problem_code group;
    enum problem_severity severity;
    unsigned traits;
    const char *meaning;
    const char *remedy;
};

/* PROBLEM_NONE has the definition for the codes of newer versions. */
const struct problem_definition *problem_definition(enum problem_code code);
/* An unknown name gives PROBLEM_NONE. */
enum problem_code problem_code_named(const char *name);

enum { PROBLEM_REMEDY_MAX = 1024 };

/* Writes the remedy with the subject's names in its commands, and returns `out`. `subject` is
 * "name" or "namespace/name", and `backend` may be empty. A name that a shell or a chat tool could
 * interpret leaves the placeholder. */
const char *problem_remedy(enum problem_code code, const char *kind, const char *subject,
                           const char *backend, char out[PROBLEM_REMEDY_MAX]);

/* "Notice", "Warning" or "Critical"; "" for SEVERITY_NONE. */
const char *problem_severity_name(enum problem_severity severity);
/* Ignores case. An unknown name gives SEVERITY_NONE. */
enum problem_severity problem_severity_named(const char *name);

enum { PROBLEM_ID_LEN = 16 };

/* Writes the hex digits that identify a problem on every node, and returns `out`. */
const char *problem_id(enum problem_code code, const char *kind, const char *subject,
                       char out[PROBLEM_ID_LEN + 1]);

#endif
