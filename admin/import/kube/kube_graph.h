/*
 * The dependency graph that makes the translation incremental.
 *
 * A node has a key, an optional input value, and the facts that tasks have published to it. The
 * prefix of the key selects the node's task. A task runs again when its own node or a node that it
 * has read changes, and each run replaces all facts of the run before.
 *
 * Returned values live until the task ends.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_KUBE_GRAPH_H
#define SKEIN_ADMIN_IMPORT_KUBE_KUBE_GRAPH_H

#include "node/base/defs.h"

#include <jansson.h>

struct kube;

struct graph_rule {
    const char *prefix;
    void (*run)(struct kube *kube, const char *key);
};

/* What a task remembers between its runs. */
struct graph_memo {
    uint64_t documents; /* these are hashes of its last output */
    union {
        uint64_t problems;  /* of a status */
        uint64_t addresses; /* of an Ingress */
    };
    uint32_t arrival;   /* the number of the update that first saw the object, from 1 */
    bool served;        /* the object was served at some time */
    bool had_addresses; /* its status had our addresses when it was last seen */
};

/* Tasks run in the order of their rules. finish is called after each task. */
struct graph *graph_new(struct kube *kube, const struct graph_rule *rules, size_t count,
                        void (*finish)(struct kube *kube, const char *key));
void graph_free(struct graph *graph);

/* Stores a copy of the value. NULL removes it. */
void graph_put(struct graph *graph, const char *key, const json_t *value);
/* graph_unmarked returns a new array of the keys that were not put since graph_unmark. */
void graph_unmark(struct graph *graph, const char *prefix);
json_t *graph_unmarked(struct graph *graph, const char *prefix);
void graph_run(struct graph *graph);

/* These four make the running task depend on the node. */
json_t *graph_value(struct graph *graph, const char *key);
json_t *graph_facts(struct graph *graph, const char *key); /* by publisher, in sorted order */
json_t *graph_any_fact(struct graph *graph, const char *key);
size_t graph_count(struct graph *graph, const char *key);

/* The running task's fact for a node: an object, empty at first, for the task to fill. */
json_t *graph_publish(struct graph *graph, const char *key);
json_t *graph_published(struct graph *graph); /* all its facts so far, by key */
struct graph_memo *graph_memo(struct graph *graph, const char *key); /* NULL without the node */

/* Takes the reference, and holds it until the task ends or graph_release is called outside one. */
json_t *graph_keep(struct graph *graph, json_t *value);
void graph_release(struct graph *graph);

#endif
