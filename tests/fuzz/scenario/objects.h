/*
 * The objects of a scenario: Routes for the hosts a and b, and the Backend to which both lead.
 *
 * Changes accumulate until manifest_commit, so one apply can have several of them.
 */
#ifndef SKEIN_TESTS_FUZZ_SCENARIO_OBJECTS_H
#define SKEIN_TESTS_FUZZ_SCENARIO_OBJECTS_H

#include "node/base/defs.h"

enum scripted_object { OBJECT_ROUTE_A, OBJECT_ROUTE_B, OBJECT_BACKEND, SCRIPTED_OBJECTS };
enum { ROUTE_VARIANTS = 12, BACKEND_VARIANTS = 12, ENDPOINT_LISTS = 8 };

/* For live_node_start. */
extern const char manifest_settings[];

/* Begins an input with variant 0 of each object. */
void manifest_begin(void);
void manifest_set_route(enum scripted_object route, unsigned variant);
void manifest_set_backend(unsigned variant, unsigned endpoint_list);
void manifest_commit(void);

/* Commits, and deletes the object immediately. */
void manifest_delete(enum scripted_object object);

/* The slots of each endpoint. 0: there is no limit, or the Backend has changed in this input. */
size_t manifest_slot_limit(void);

/* Deletes all objects, so that the next input finds no state in them. */
void manifest_end(void);

#endif
