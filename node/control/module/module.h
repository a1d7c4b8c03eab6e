/*
 * The hooks of a module of the control plane. Every hook is optional, and runs only while the
 * module's state, which it gets as `self`, is not NULL. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_MODULE_MODULE_H
#define SKEIN_NODE_CONTROL_MODULE_MODULE_H

#include "node/base/buf.h"
#include "node/base/errors.h"
#include "node/control/module/control.h"
#include "node/control/module/row_kinds.h"

#include <jansson.h>

struct findings;
struct key_ring;
struct object;
struct objects_change;
struct row;

enum module_stage {
    MODULE_AFTER_LOAD, /* the database is loaded, and gossip has not started yet */
    /* The module sees every row as it loads. If the database turns out to be damaged, `free` and
     * `start` run again, so `start` must neither open a handle nor fail. */
    MODULE_BEFORE_LOAD,
};

struct module {
    /* Stores the state in control->NAME. After an error, the node does not start. With
     * MODULE_AFTER_LOAD, `row_changed` then gets the module's loaded rows, except packed ones. */
    int (*start)(struct control *control, struct err_info *err);
    enum module_stage stage;
    /* Runs after all modules have started, and when the cluster keys change. */
    void (*use_keys)(void *self, const struct key_ring *ring);
    /* Runs once, when control->proxy exists and does not serve yet. */
    void (*attach)(void *self, struct control *control);

    /* These five run inside the gossip core, so they may read it but not write to it. */
    void (*object_changed)(void *self, const struct objects_change *change);
    /* Gets the kinds that row_kinds.h assigns to the module. `old` may be NULL. */
    void (*row_changed)(void *self, const struct row *row, const struct row *old);
    /* A row of any kind has lost against a concurrent write. */
    void (*row_lost)(void *self, const struct row *lost, const struct row *won);
    /* A member has published a fact of `fact_topic`. An empty value withdraws it. */
    void (*fact_changed)(void *self, uint64_t member, uint16_t topic, const void *key,
                         size_t key_len, const void *value, size_t value_len);
    uint16_t fact_topic;
    /* The members, or this node's identity, may have changed. */
    void (*members_changed)(void *self);

    /* Runs before the loop polls, except while a large sync is applied and in a retired process,
     * which only finishes its connections after an upgrade. */
    void (*turn)(void *self, struct control *control);
    /* Runs once a second. */
    void (*tick)(void *self, struct control *control);
    bool ticks_when_retired;

    /* Runs once a second while the node serves, and adds all that is wrong now; see findings.h. */
    void (*problems)(void *self, struct findings *findings);

    /* These three add to an object's filled status, an explanation and the Prometheus text. */
    void (*status)(const void *self, const struct object *object);
    void (*explain)(const void *self, json_t *explanation);
    void (*metrics)(const void *self, struct buf *out);

    /* Cancels work and closes handles. No write is pending, and routing and workers still exist. */
    void (*stop)(void *self);
    /* Closes the handles that workers signal. It runs after they have ended, or never started. */
    void (*detach)(void *self);
    /* Runs after the loop and gossip have ended. */
    void (*free)(void *self);
};

/* Defines a module. A module without a row does not compile; a row without one does not link. */
#define MODULE(name)                                                                               \
    _Static_assert(MODULE_##name < MODULE_NONE, "a row of MODULE_TABLE");                          \
    const struct module name##_module

extern const struct module *const module_table[MODULE_NONE];
void *module_state(const struct control *control, size_t id);

/* Calls a hook of every module. The arguments begin with `self`. */
#define MODULES_CALL(control, hook, ...)                                                           \
    for (size_t id_ = 0; id_ < MODULE_NONE; id_++) {                                               \
        void *self = module_table[id_]->hook != NULL ? module_state(control, id_) : NULL;          \
        if (self != NULL) {                                                                        \
            module_table[id_]->hook(__VA_ARGS__);                                                  \
        }                                                                                          \
    }

/* The hooks that not every module gets, or not in the table's order. */
MUST_CHECK int modules_start(struct control *control, enum module_stage stage,
                             struct err_info *err);
void modules_row_changed(const struct control *control, const struct row *row,
                         const struct row *old);
void modules_fact_changed(const struct control *control, uint64_t member, uint16_t topic,
                          const void *key, size_t key_len, const void *value, size_t value_len);
void modules_tick(struct control *control, bool is_retired);
void modules_stop(const struct control *control);

#endif
