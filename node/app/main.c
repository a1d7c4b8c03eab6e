/*
 * skeind: reads the settings and runs one node.
 */
#include "node/app/dev.h"
#include "node/app/heap.h"
#include "node/app/node.h"
#include "node/app/privileges.h"
#include "node/base/kernel_file.h"
#include "node/base/log.h"
#include "node/base/log_output.h"
#include "node/base/mem.h"
#include "node/control/config/isolation.h"
#include "node/control/config/settings.h"
#include "node/keeper/link/keeper_link.h"
#include "node/vip/command.h"
#include "node/vip/guard.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>

/* An old process ends its successor when it gets the reason, so the log comes first. */
static void report_early_failure(const struct err_info *err)
{
    (void)fprintf(stderr, "skeind: %s\n", err->text);
    takeover_report_exit(err->text);
}

/* What the settings name has to be there, too: a node would end over it at its start. */
static int check(const struct settings *settings, const struct settings_resolved *resolved)
{
    struct err_info err = {0};
    int code = preflight_run(settings, resolved, NULL, &err);
    if (code != NODE_EXIT_OK) {
        (void)fprintf(stderr, "skeind: %s\n", err.text);
        return code;
    }
    (void)printf("settings are valid\n");
    return NODE_EXIT_OK;
}

static void warn_of_repeats(const struct settings *settings)
{
    if (settings->repeats.count != 0) {
        log_warn("a flag is repeated", "detail=\"" FLAG_REPEATS_FORMAT "%s\"",
                 settings->repeats.names, settings->repeats_list ? "; a list takes commas" : "");
    }
    if (settings->repeats_config) {
        log_warn("a flag is repeated",
                 "detail=\"--config: given more than once, and only the first file is read\"");
    }
}

static int run(const struct settings *settings)
{
    struct err_info err = {0};
    struct settings_resolved resolved;
    log_setup(LOG_LEVEL_INFO, false, settings->node_name);
    if (settings_resolve(settings, &resolved, &err) != RC_OK) {
        report_early_failure(&err);
        return NODE_EXIT_USAGE;
    }
    outbound_proxy_set(resolved.outbound);
    int code = settings->dev ? dev_prepare(settings, &err) : NODE_EXIT_OK;
    if (code != NODE_EXIT_OK) {
        report_early_failure(&err);
        return code;
    }
    if (settings->check_only) {
        warn_of_repeats(settings);
        return check(settings, &resolved);
    }
    log_setup(resolved.log_level, resolved.log_json, settings->node_name);
    privileges_separate(settings, &resolved);
    log_output_start();
    warn_of_repeats(settings);
    for (enum kernel_file file = 0; file < KERNEL_FILE_COUNT; file++) {
        if (kernel_file_report(file) != KERNEL_REPORT_NONE) {
            kernel_file_log_if_hidden(file);
        }
    }
    if (settings->dev) {
        dev_announce(settings);
    }
    if (takeover_connect(settings->upgrade_socket, &err) == RC_OK) {
        while ((code = node_run(settings, &resolved, NULL)) == NODE_RUN_AGAIN) {
        }
    } else {
        log_error("cannot start", "reason=\"%s\"", err.text);
        code = NODE_EXIT_SOFTWARE;
    }
    keeper_close();
    log_output_flush();
    return code;
}

int main(int argc, char **argv)
{
    struct settings settings;
    struct err_info err = {0};
    if (argc > 1 && strcmp(argv[1], VIP_GUARD_FLAG) == 0) {
        return vip_guard_main(argc, argv); /* a small process that the keeper starts */
    }
    if (argc > 1 && strcmp(argv[1], PROGRAM_FLAG) == 0) {
        return program_main(argc, argv);
    }
    (void)signal(SIGUSR1, SIG_IGN); /* sent after log rotation, which needs no signal here */
    heap_setup();
    handoff_init();
    int rc = settings_load(argc, argv, &settings, &err);
    if (rc != RC_OK) {
        report_early_failure(&err);
        return rc == RC_IO ? NODE_EXIT_KEY : NODE_EXIT_USAGE;
    }
    int code = NODE_EXIT_OK;
    if (settings.show_help) {
        char *help = settings_help(settings.help_format);
        (void)fputs(help, stdout);
        mem_free(help);
    } else if (settings.show_version) {
        (void)printf("skeind %s\n", SKEIN_VERSION);
    } else {
        isolation_apply(&settings);
        code = run(&settings);
    }
    settings_deinit(&settings);
    return code;
}
