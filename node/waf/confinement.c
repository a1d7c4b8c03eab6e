/*
 * Each process inherits the limits of its parent, and adds its own.
 */
#include "node/waf/confinement.h"

#include "node/base/mem.h"
#include "node/confine/confine.h"

static void add_rule_folders(struct confine_plan *plan, const char *rules)
{
    static const char *const folders[] = {"", "/rules", "/plugins"};
    for (size_t i = 0; i < ARRAY_LEN(folders); i++) {
        char *path = mem_printf("%s%s", rules, folders[i]);
        confine_plan_add(plan, "--rules", path, CONFINE_READ_FILES);
        mem_free(path);
    }
}

void waf_confine_server(const char *rules)
{
    struct confine_plan plan = {.binds_low_ports = true};
    if (rules != NULL) {
        add_rule_folders(&plan, rules);
    }
    confine_plan_add_system(&plan); /* the loader opens the program and its libraries again */
    (void)confine_drop_capabilities(&plan); /* what remains is logged */
    confine_plan_deinit(&plan);
    confine_filter_calls(CONFINE_MAY_RUN_PROGRAMS);
    confine_log_gaps();
}

void waf_confine_loader(void)
{
    (void)confine_drop_capabilities(&(struct confine_plan){0}); /* the server has logged any gap */
    confine_filter_calls(CONFINE_MAY_FORK);
}

void waf_confine_worker(void)
{
    confine_filter_calls(CONFINE_NO_CHILDREN);
}
