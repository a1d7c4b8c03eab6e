/*
 * Runs the hooks of the modules.
 */
#include "node/control/module/module.h"

#include "gossip/core/gossip.h"

#define X(name) extern const struct module name##_module;
MODULE_TABLE(X)
#undef X

#define X(name) &name##_module,
const struct module *const module_table[MODULE_NONE] = {MODULE_TABLE(X)};
#undef X

void *module_state(const struct control *control, size_t id)
{
    switch (id) {
#define X(name)                                                                                    \
    case MODULE_##name:                                                                            \
        return control->name;
        MODULE_TABLE(X)
#undef X
    default:
        return NULL;
    }
}

void modules_row_changed(const struct control *control, const struct row *row,
                         const struct row *old)
{
    enum module_id id = row_kind_of(row->kind).module;
    void *self = module_state(control, id);
    if (self != NULL && module_table[id]->row_changed != NULL) {
        module_table[id]->row_changed(self, row, old);
    }
}

static bool pass_loaded_row(void *control, const struct row *row)
{
    enum module_id id = row_kind_of(row->kind).module;
    if (id != MODULE_NONE && module_table[id]->stage == MODULE_AFTER_LOAD) {
        modules_row_changed(control, row, NULL);
    }
    return true;
}

int modules_start(struct control *control, enum module_stage stage, struct err_info *err)
{
    for (size_t id = 0; id < MODULE_NONE; id++) {
        const struct module *module = module_table[id];
        if (module->start == NULL || module->stage != stage) {
            continue;
        }
        if (module_state(control, id) != NULL && module->free != NULL) {
            module->free(module_state(control, id));
        }
        int rc = module->start(control, err);
        if (rc != RC_OK) {
            return rc;
        }
    }
    if (stage == MODULE_AFTER_LOAD) {
        gossip_each_resident_row(control->core, pass_loaded_row, control);
    }
    return RC_OK;
}

void modules_fact_changed(const struct control *control, uint64_t member, uint16_t topic,
                          const void *key, size_t key_len, const void *value, size_t value_len)
{
    for (size_t id = 0; id < MODULE_NONE; id++) {
        const struct module *module = module_table[id];
        void *self = module->fact_topic == topic ? module_state(control, id) : NULL;
        if (self != NULL && module->fact_changed != NULL) {
            module->fact_changed(self, member, topic, key, key_len, value, value_len);
        }
    }
}

void modules_tick(struct control *control, bool is_retired)
{
    for (size_t id = 0; id < MODULE_NONE; id++) {
        const struct module *module = module_table[id];
        void *self = module_state(control, id);
        if (self != NULL && module->tick != NULL && (!is_retired || module->ticks_when_retired)) {
            module->tick(self, control);
        }
    }
}

void modules_stop(const struct control *control)
{
    for (size_t id = MODULE_NONE; id-- > 0;) {
        void *self = module_state(control, id);
        if (self != NULL && module_table[id]->stop != NULL) {
            module_table[id]->stop(self);
        }
    }
}
