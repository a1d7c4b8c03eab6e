/*
 * Values that fit the fields of Skein's objects. A translator checks a value before it uses it, so
 * that the message names its line and the rest of the object stays valid. Thread: the owner's.
 */
#ifndef SKEIN_ADMIN_IMPORT_FIELDS_H
#define SKEIN_ADMIN_IMPORT_FIELDS_H

#include "admin/import/import.h"

enum { IMPORT_HOUR_MS = 3600000, IMPORT_DAY_MS = 86400000 };
enum { IMPORT_MIME_TYPES_MAX = 64, IMPORT_CONDITIONS_MAX = 16 }; /* in one list of a Route */

/* The first error of a whole document as a new string "PATH: TEXT", or NULL. */
json_t *import_first_fault(const json_t *document);
/* Why a Route, TcpRoute or Backend cannot have these fields, or NULL. Takes the reference. */
const char *import_fault(struct import *import, const char *kind, json_t *fields);
/* Reports a header that Skein lets no route change. `side` is "request" or "response". */
bool import_can_edit(struct import *import, struct import_place place, const char *side,
                     const char *name);

/* Both report with `kind` that the value of `what` is not in the range. */
long long import_clamp(struct import *import, enum import_kind kind, struct import_place place,
                       const char *what, long long value, long long least, long long most);
json_t *import_clamp_duration(struct import *import, enum import_kind kind,
                              struct import_place place, const char *what, long long ms,
                              long long least, long long most);

/* Spells out what other routers mean by default, and Skein does not. They count a rate in each
 * instance, which is `scope: Node`, and take a PROXY header from any peer. */
void import_state_meaning(json_t *document);

json_t *import_duration(long long ms);
long import_milliseconds(const json_t *duration); /* 0 for NULL */
json_t *import_status_range(int first, int last);
/* The `hsts` for a Strict-Transport-Security that has max-age. `unset` stands for a missing flag,
 * and is NULL or false. */
json_t *import_hsts(struct import *import, struct import_place place, const char *value,
                    json_t *unset);

#endif
