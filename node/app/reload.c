/*
 * Compares the settings file with the running settings. Reports name settings, but no values.
 */
#include "node/app/node.h"

#include "node/base/atomic_file.h"
#include "node/base/mem.h"
#include "node/control/config/isolation.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { NAMES_BYTES_MAX = 2048 };

/* Also validates the settings, without the DNS lookups that detecting an address may need. */
static int resolve_edited(const struct node *node, const struct settings *edited,
                          struct settings_resolved *ret_resolved, struct err_info *err)
{
    char advertised[ADDR_TEXT_MAX];
    struct settings copy = *edited;
    if (*copy.cluster_advertise == '\0') {
        (void)addr_format(&node->control.resolved->cluster_advertise, advertised);
        copy.cluster_advertise = advertised;
    }
    return settings_resolve(&copy, ret_resolved, err);
}

static bool any_overlaps(const struct node *node, const struct addr *addrs, size_t count)
{
    bool found = false;
    for (size_t i = 0; i < count && !found; i++) {
        found = upgrade_overlaps(node, &addrs[i]);
    }
    return found;
}

static bool has_any(const struct node *node, const char *kind)
{
    return objects_count(node->control.objects, kind_by_name(kind)) > 0;
}

/* Whether an in-place upgrade might not apply the settings. */
static bool needs_restart(const struct node *node, const struct settings *edited,
                          const struct settings_resolved *resolved)
{
    bool moves_heartbeats =
        addr_compare(&resolved->cluster_beat, &node->control.resolved->cluster_beat) != 0;
    bool moves_tcp = false;
    for (size_t i = 0; i < SETTINGS_LIST_MAX; i++) {
        moves_tcp =
            moves_tcp || addr_compare(&resolved->tcp[i], &node->control.resolved->tcp[i]) != 0;
    }
    return upgrade_would_end_container() || node->control.phase != NODE_SERVING ||
           strcmp(edited->data_dir, node->control.settings->data_dir) != 0 ||
           strcmp(edited->cluster_key_file, node->control.settings->cluster_key_file) != 0 ||
           (moves_heartbeats && has_any(node, "VirtualAddress")) ||
           (moves_tcp && (has_any(node, "TcpRoute") || has_any(node, "UdpRoute"))) ||
           any_overlaps(node, resolved->http, edited->listen_http.count) ||
           any_overlaps(node, resolved->https, edited->listen_https.count) ||
           upgrade_overlaps(node, &resolved->hop) ||
           upgrade_overlaps(node, &resolved->admin_listen) ||
           upgrade_overlaps(node, &resolved->monitoring_listen);
}

static char *format_remedy(const struct node *node, bool restart)
{
    if (restart) {
        return mem_strdup(node->notify.enabled ? "systemctl restart skeind" : "restart the node");
    }
    return node->notify.enabled ? mem_strdup("systemctl kill --kill-who=main -s USR2 skeind")
                                : mem_printf("kill -USR2 %d", getpid());
}

/* Logs the result, and returns it as one line. Returns NULL if there is nothing to do. */
static char *compare_settings(const struct node *node)
{
    struct settings edited = {0};
    struct settings_resolved resolved;
    struct err_info err = {0};
    int rc =
        settings_load(node->control.settings->argc, node->control.settings->argv, &edited, &err);
    if (rc == RC_OK) {
        isolation_apply(&edited);
        rc = resolve_edited(node, &edited, &resolved, &err);
    }
    struct buf names;
    buf_init(&names, NAMES_BYTES_MAX);
    char *report = NULL;
    if (rc != RC_OK) {
        log_error("the settings file is invalid; correct it before the next start", "reason=\"%s\"",
                  err.text);
        report = mem_printf("the settings file is invalid: %s", err.text);
    } else if (settings_diff(node->control.settings, &edited, &names)) {
        char *remedy = format_remedy(node, needs_restart(node, &edited, &resolved));
        log_warn("a reload does not apply changed settings", "settings=\"%s\" next=\"%s\"",
                 names.data, remedy);
        report = mem_printf("changed settings are not applied: %s; next: %s", names.data, remedy);
        mem_free(remedy);
    } else {
        log_info("the settings are unchanged", "file=%s", node->control.settings->config_path);
    }
    buf_deinit(&names);
    settings_deinit(&edited);
    return report;
}

/* The unit's ExecReload waits for the file, prints it, and fails unless it is empty. */
static void tell_service_manager(const struct node *node, const char *report)
{
    const char *path = getenv("SKEIN_RELOAD_REPORT");
    struct err_info err = {0};
    if (node->control.phase == NODE_SERVING) {
        char *status = mem_printf("STATUS=%s%s%s", node->drain.drained ? "drained" : "serving",
                                  *report != '\0' ? "; " : "", report);
        notify_say(&node->notify, status);
        mem_free(status);
    }
    if (path != NULL &&
        atomic_file_write(path, report, strlen(report), 0640, ATOMIC_FILE_REPLACE, &err) != RC_OK) {
        log_warn("cannot write the result of the reload", "reason=\"%s\"", err.text);
    }
}

void reload_report_settings(struct node *node)
{
    const char *path = node->control.settings->config_path;
    struct stat info;
    /* A pipe cannot be read a second time, and opening it could block. */
    bool is_file = path != NULL && (stat(path, &info) != 0 || S_ISREG(info.st_mode));
    char *report = is_file ? compare_settings(node) : NULL;
    for (char *at = report; at != NULL && *at != '\0'; at++) {
        if ((unsigned char)*at < ' ' || (unsigned char)*at > '~') {
            *at = '?'; /* a newline would start another notification */
        }
    }
    tell_service_manager(node, report != NULL ? report : "");
    mem_free(report);
}
