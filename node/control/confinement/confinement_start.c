/*
 * Derives the paths that a node needs from its settings, and confines the process to them.
 */
#include "node/control/confinement/confinement.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/paths.h"
#include "node/confine/confine.h"
#include "node/control/config/data_folder.h"
#include "node/control/config/settings.h"
#include "node/net/log_socket.h"
#include "node/net/socket_endpoint.h"

#include <stdlib.h>
#include <string.h>

static bool has_tried_drop;

static void add_access_log(struct confine_plan *plan, const char *target)
{
    if (strcmp(target, "off") != 0 && strcmp(target, "stdout") != 0 &&
        strcmp(target, "stderr") != 0) {
        confine_plan_add(plan, "log.access", target,
                         log_target_is_socket(target) ? CONFINE_CONNECT : CONFINE_APPEND);
    }
}

static void add_key_files(struct confine_plan *plan, const struct settings *settings)
{
    confine_plan_add(plan, "cluster.keyFile", settings->cluster_key_file, CONFINE_READ);
    confine_plan_add(plan, "cluster.keyFile", settings->cluster_key_file, CONFINE_UPDATE);
    char *peers = mem_printf("%s" PATHS_PEERS_SUFFIX, settings->cluster_key_file);
    if (settings->cluster_join.count == 0) {
        confine_plan_add(plan, "cluster.keyFile", peers, CONFINE_WRITE);
    }
    mem_free(peers);
}

static void add_list(struct confine_plan *plan, const char *setting, const struct text_list *paths,
                     enum confine_use use)
{
    for (size_t i = 0; i < paths->count; i++) {
        confine_plan_add(plan, setting, paths->items[i], use);
    }
}

/* SQLite needs no folder for temporary files, because the store keeps them in memory. */
static struct confine_plan plan_of(const struct settings *settings)
{
    struct confine_plan plan = {.binds_low_ports = true};
    confine_plan_add(&plan, "node.dataDir", settings->data_dir, CONFINE_STORE);
    add_key_files(&plan, settings);
    confine_plan_add(&plan, "the settings file", settings->config_path, CONFINE_READ);
    confine_plan_add(&plan, "node.upgradeSocket", settings->upgrade_socket, CONFINE_LISTEN);
    confine_plan_add(&plan, "admin.unix", settings->admin_unix, CONFINE_LISTEN);
    confine_plan_add(&plan, "admin.tls.certificate", settings->admin_tls_certificate, CONFINE_READ);
    confine_plan_add(&plan, "admin.tls.key", settings->admin_tls_key, CONFINE_READ);
    confine_plan_add(&plan, "admin.tls.clientCa", settings->admin_tls_client_ca, CONFINE_READ);
    confine_plan_add(&plan, "tls.keyLog", settings->tls_key_log, CONFINE_APPEND);
    add_access_log(&plan, settings->log_access);
    confine_plan_add(&plan, "SKEIN_RELOAD_REPORT", getenv("SKEIN_RELOAD_REPORT"), CONFINE_REPLACE);
    confine_plan_add(&plan, "NOTIFY_SOCKET", getenv("NOTIFY_SOCKET"), CONFINE_CONNECT);
    add_list(&plan, "confinement.readPaths", &settings->landlock_read_paths, CONFINE_READ_EXACTLY);
    add_list(&plan, "confinement.writePaths", &settings->landlock_write_paths, CONFINE_WRITE);
    confine_plan_add_system(&plan);
    return plan;
}

bool confinement_drop_capabilities(const struct settings *settings)
{
    struct confine_plan plan = plan_of(settings);
    bool is_complete = confine_drop_capabilities(&plan);
    confine_plan_deinit(&plan);
    has_tried_drop = true;
    return is_complete;
}

/* The keeper's sockets have no path, and those for HTTP/3 are abstract. */
static void limit_socket_endpoints(const struct settings *settings)
{
    static struct log_target log;
    static const char *own[4];
    own[0] = settings->admin_unix;
    own[1] = settings->upgrade_socket;
    own[2] = getenv("NOTIFY_SOCKET");
    if (log_target_is_socket(settings->log_access) &&
        log_target_parse(settings->log_access, &log, NULL) == RC_OK && log.port == 0) {
        own[3] = log.server;
    }
    socket_endpoint_configure(settings->socket_folders.items, settings->socket_folders.count, own,
                              ARRAY_LEN(own));
}

void confinement_enter(const struct settings *settings)
{
    limit_socket_endpoints(settings);
    if (!has_tried_drop) {
        (void)confinement_drop_capabilities(settings); /* the status shows what remains */
    }
    int error = settings_has_database(settings) ? 0 : data_folder_mark_new(settings->data_dir);
    if (error != 0) {
        log_warn("cannot mark the new data folder", "folder=%s reason=\"%s\" next=\"%s\"",
                 settings->data_dir, strerror(error), "set confinement.landlock");
    }
    if (strcmp(settings->landlock, "true") == 0) {
        struct confine_plan plan = plan_of(settings);
        confine_limit_files(&plan);
        confine_plan_deinit(&plan);
    }
    confine_filter_calls(CONFINE_NO_CHILDREN);
    confine_log_gaps();
}
