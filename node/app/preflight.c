/*
 * Each check returns an exit code. With --check, two things are only warnings, because a service
 * manager provides them and an operator's shell does not: the default runtime folder and privileged
 * ports.
 */
#include "node/app/node.h"

#include "node/app/dev.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/control/config/peers.h"
#include "node/net/listener.h"
#include "node/net/log_socket.h"
#include "node/tls/tls_host.h"
#include "store/check.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static const char runtime_folder[] = "/run/skein/";

struct preflight {
    const struct settings *settings;
    const struct settings_resolved *resolved;
    const struct inherited *inherited;
    struct err_info *err;
    bool running; /* a node uses the data folder, so its addresses are expected to be in use */
};

struct preflight_port {
    const char *setting;
    const struct addr *addr;
    int type;
};

/* Appends what to do to the error text. */
static int advise(const struct preflight *check, int code, const char *remedy, const char *setting)
{
    const struct err_info cause = *check->err;
    (void)err_set(check->err, RC_IO, "%.340s; %s, or change --%s", cause.text, remedy, setting);
    return code;
}

/* The same for a remedy that concerns the permissions of "this user". */
static int advise_user(const struct preflight *check, int code, const char *remedy,
                       const char *setting)
{
    char text[128];
    (void)snprintf(text, sizeof(text), "%s (uid %u)", remedy, (unsigned)geteuid());
    return advise(check, code, text, setting);
}

static const char *remedy_for(int error)
{
    switch (error) {
    case ENOENT:
        return "create its parent folder";
    case EROFS:
        return "make it writable (ReadWritePaths= under systemd)";
    case EISDIR:
        return "add a file name";
    case EADDRINUSE:
        return "stop the program that uses it (see ss -tulpn)";
    case EADDRNOTAVAIL:
        return "add the address to this machine";
    case EAFNOSUPPORT:
        return "enable IPv6";
    default:
        return "fix the cause";
    }
}

static int fail(const struct preflight *check, int code, const char *setting, const char *value,
                int error)
{
    (void)err_set(check->err, RC_IO, "%s: cannot use %.260s: %s", setting, value, strerror(error));
    if (error == EACCES || error == EPERM) {
        return advise_user(check, code, "give this user write access", setting);
    }
    return advise(check, code, remedy_for(error), setting);
}

static int check_openssl(struct preflight *check)
{
    return tls_host_check(check->err) == RC_OK ? NODE_EXIT_OK : NODE_EXIT_KEY;
}

/* ---- files ---- */

/* These return an errno value, or 0. */
static int write_error(const char *path)
{
    return faccessat(AT_FDCWD, path, W_OK, AT_EACCESS) == 0 ? 0 : errno;
}

static int create_error(const char *path)
{
    int error = write_error(path);
    if (error == ENOENT && *path != '\0') {
        char *copy = mem_strdup(path);
        error = write_error(dirname(copy));
        mem_free(copy);
    }
    return error;
}

/* True if two paths, which need not exist, have the same name in the same parent. Modifies both. */
static bool is_same_entry(char *left, char *right)
{
    struct stat a;
    struct stat b;
    return strcmp(basename(left), basename(right)) == 0 && stat(dirname(left), &a) == 0 &&
           stat(dirname(right), &b) == 0 && a.st_dev == b.st_dev && a.st_ino == b.st_ino;
}

/* As create_error, but a start creates the data folder before any file in it. */
static int output_error(const struct preflight *check, const char *path)
{
    int error = create_error(path);
    char *copy = mem_strdup(path);
    char *data_dir = mem_strdup(check->settings->data_dir);
    if (error == ENOENT && is_same_entry(dirname(copy), data_dir)) {
        error = 0;
    }
    mem_free(data_dir);
    mem_free(copy);
    return error;
}

static int check_keys(struct preflight *check)
{
    const struct settings *settings = check->settings;
    const struct keyring_home home = {settings->cluster_key_file, settings->data_dir};
    struct key_ring ring;
    bool beside = false;
    int rc = keyring_load(&home, &ring, &beside, check->err);
    if (rc != RC_OK && !(settings->check_only && dev_would_replace_key(settings))) {
        (void)err_prefix(check->err, rc, "cluster.keyFile");
        if (rc == RC_IO) {
            return advise_user(check, NODE_EXIT_KEY,
                               "make the file and its folders readable for this user",
                               "cluster.keyFile");
        }
        const char *remedy = rc == RC_NOT_FOUND ? "run skeind --dev for a local trial, create the "
                                                  "file with skeinctl init or skeinctl join"
                                                : "correct the file";
        return advise(check, NODE_EXIT_KEY, remedy, "cluster.keyFile");
    }
    key_ring_wipe(&ring);
    rc = check->resolved->admin_tls ? admin_tls_check(settings, check->err) : RC_OK;
    return rc == RC_OK
               ? NODE_EXIT_OK
               : advise_user(check, NODE_EXIT_KEY, "provide PEM files that this user can read",
                             "admin.tls.certificate, --admin.tls.key or --admin.tls.clientCa");
}

static int check_data_folder(struct preflight *check)
{
    const char *dir = check->settings->data_dir;
    if (access(dir, F_OK) != 0) {
        int error = create_error(dir);
        return error == 0 ? NODE_EXIT_OK : fail(check, NODE_EXIT_DISK, "node.dataDir", dir, error);
    }
    int rc = store_check(dir, &check->running, check->err);
    if (rc != RC_OK) {
        (void)err_prefix(check->err, rc, "node.dataDir: the data folder %.150s cannot be used",
                         dir);
        return rc == RC_UNSUPPORTED
                   ? NODE_EXIT_DISK
                   : advise_user(check, NODE_EXIT_DISK, "make it a folder that this user owns",
                                 "node.dataDir");
    }
    return NODE_EXIT_OK;
}

static int check_log(const struct preflight *check, const char *setting, const char *path)
{
    struct stat info;
    int error =
        stat(path, &info) == 0 && S_ISDIR(info.st_mode) ? EISDIR : output_error(check, path);
    return error == 0 ? NODE_EXIT_OK : fail(check, NODE_EXIT_SOFTWARE, setting, path, error);
}

static int check_access_log(struct preflight *check)
{
    const char *path = check->settings->log_access;
    bool is_file =
        strcmp(path, "off") != 0 && strcmp(path, "stdout") != 0 && strcmp(path, "stderr") != 0;
    if (is_file && log_target_is_socket(path)) { /* the receiver may start later */
        struct log_target target;
        if (log_target_parse(path, &target, check->err) != RC_OK) {
            (void)err_prefix(check->err, RC_INVALID, "log.access");
            return NODE_EXIT_USAGE;
        }
        return NODE_EXIT_OK;
    }
    return is_file ? check_log(check, "log.access", path) : NODE_EXIT_OK;
}

static int check_key_log(struct preflight *check)
{
    const char *path = check->settings->tls_key_log;
    return *path != '\0' ? check_log(check, "tls.keyLog", path) : NODE_EXIT_OK;
}

/* ---- sockets ---- */

static int check_admin_socket(struct preflight *check)
{
    const char *path = check->settings->admin_unix;
    if (*path == '\0') {
        return NODE_EXIT_OK;
    }
    int rc = listener_check_unix(path, check->err);
    if (rc == RC_INVALID || (rc == RC_BUSY && !check->running)) {
        (void)err_prefix(check->err, rc, "admin.unix");
        return rc == RC_BUSY ? advise(check, NODE_EXIT_BUSY, "free the path", "admin.unix")
                             : advise(check, NODE_EXIT_USAGE, "use a shorter path", "admin.unix");
    }
    int error = output_error(check, path);
    if (error == ENOENT && check->settings->check_only &&
        strncmp(path, runtime_folder, strlen(runtime_folder)) == 0) {
        log_warn("the folder of admin.unix must exist when the node starts", "path=%s", path);
        return NODE_EXIT_OK;
    }
    return error == 0 ? NODE_EXIT_OK : fail(check, NODE_EXIT_SOFTWARE, "admin.unix", path, error);
}

static int check_socket_folders(struct preflight *check)
{
    const struct text_list *folders = &check->settings->socket_folders;
    for (size_t i = 0; i < folders->count; i++) {
        struct stat info;
        if (stat(folders->items[i], &info) == 0 && !S_ISDIR(info.st_mode)) {
            log_warn("an entry of node.socketFolders is not a folder", "path=%s",
                     folders->items[i]);
        }
    }
    return NODE_EXIT_OK;
}

static int check_gossip(struct preflight *check)
{
    const struct gossip_net_config config = {.bind = check->resolved->cluster_bind,
                                             .self.addr = check->resolved->cluster_advertise};
    return gossip_net_check_config(&config, check->err) == RC_OK ? NODE_EXIT_OK : NODE_EXIT_USAGE;
}

/* Earlier releases accepted these addresses, so a node that has run before must still start. */
static int check_peer_addresses(struct preflight *check)
{
    if (peers_check_unicast(check->settings, check->resolved, check->err) == RC_OK) {
        return NODE_EXIT_OK;
    }
    if (!settings_has_database(check->settings)) {
        return NODE_EXIT_USAGE;
    }
    log_warn("a new node would refuse this setting", "reason=\"%s\"", check->err->text);
    *check->err = (struct err_info){0};
    return NODE_EXIT_OK;
}

static int bind_error(const struct preflight_port *port)
{
    const int on = 1;
    int fd = socket(port->addr->sa.sa_family, port->type | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return errno;
    }
    if (port->type == SOCK_STREAM) {
        (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)); /* ignores TIME_WAIT */
    }
    if (port->addr->sa.sa_family == AF_INET6) {
        (void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof(on));
    }
    int error = bind(fd, &port->addr->sa, addr_len(port->addr)) == 0 ? 0 : errno;
    (void)close(fd);
    return error;
}

static bool overlap(const struct preflight_port *a, const struct preflight_port *b)
{
    return a->type == b->type && a->addr->sa.sa_family == b->addr->sa.sa_family &&
           addr_port(a->addr) != 0 && addr_port(a->addr) == addr_port(b->addr) &&
           (addr_is_any(a->addr) || addr_is_any(b->addr) || addr_compare(a->addr, b->addr) == 0);
}

/* In an upgrade, only the old process knows whether it is the one that uses the address. */
static void announce_busy(const struct preflight_port *port)
{
    struct handoff channel = handoff_from_parent();
    if (channel.fd >= 0) {
        struct handoff_message message = {.type = HANDOFF_BUSY_ADDRESS};
        (void)addr_format(port->addr, message.address);
        (void)snprintf(message.text, sizeof(message.text), "%s", port->setting);
        handoff_send(&channel, &message, -1);
    }
}

static int check_port(const struct preflight *check, const struct preflight_port *ports, size_t idx)
{
    const struct preflight_port *port = &ports[idx];
    char text[ADDR_TEXT_MAX];
    if (port->addr->sa.sa_family == AF_UNSPEC || inherited_has(check->inherited, port->addr)) {
        return NODE_EXIT_OK;
    }
    (void)addr_format(port->addr, text);
    for (size_t i = 0; i < idx; i++) {
        if (overlap(&ports[i], port)) {
            (void)err_set(check->err, RC_BUSY,
                          "%s: %s is already in use by %s; give one of them another port",
                          port->setting, text, ports[i].setting);
            return NODE_EXIT_BUSY;
        }
    }
    int error = bind_error(port);
    if (error == EACCES && !check->settings->check_only && !check->running) {
        (void)err_set(check->err, RC_IO, "%s: cannot use %s: %s", port->setting, text,
                      strerror(error));
        return advise(check, NODE_EXIT_SOFTWARE,
                      "grant CAP_NET_BIND_SERVICE for ports below 1024, as the systemd unit does",
                      port->setting);
    }
    if (error == EACCES) {
        log_warn("the node needs CAP_NET_BIND_SERVICE", "%s=%s", port->setting, text);
    } else if (error == EADDRINUSE && check->running) {
        announce_busy(port);
    } else if (error != 0) {
        return fail(check, error == EADDRINUSE ? NODE_EXIT_BUSY : NODE_EXIT_SOFTWARE, port->setting,
                    text, error);
    }
    return NODE_EXIT_OK;
}

static int check_ports(struct preflight *check)
{
    enum { FIXED = 5 };
    const struct settings_resolved *resolved = check->resolved;
    struct preflight_port ports[FIXED + 2 * SETTINGS_LIST_MAX] = {
        {"cluster.bind", &resolved->cluster_bind, SOCK_DGRAM},
        {"cluster.bind", &resolved->cluster_bind, SOCK_STREAM},
        {"admin.listen", &resolved->admin_listen, SOCK_STREAM},
        {"monitoring.listen", &resolved->monitoring_listen, SOCK_STREAM},
        {"listen.cluster", &resolved->hop, SOCK_STREAM},
    };
    size_t count = FIXED;
    for (size_t i = 0; i < check->settings->listen_http.count; i++) {
        ports[count++] = (struct preflight_port){"listen.http", &resolved->http[i], SOCK_STREAM};
    }
    for (size_t i = 0; i < check->settings->listen_https.count; i++) {
        ports[count++] = (struct preflight_port){"listen.https", &resolved->https[i], SOCK_STREAM};
    }
    int code = NODE_EXIT_OK;
    if (check->settings->isolated) { /* it does not bind cluster.bind */
        static const struct addr unused;
        ports[0].addr = ports[1].addr = &unused;
    }
    for (size_t i = 0; i < count && code == NODE_EXIT_OK; i++) {
        code = check_port(check, ports, i);
    }
    return code;
}

int preflight_run(const struct settings *settings, const struct settings_resolved *resolved,
                  const struct inherited *inherited, struct err_info *err)
{
    static int (*const steps[])(struct preflight *) = {
        check_openssl,      check_keys,  check_data_folder, check_gossip,  check_peer_addresses,
        check_admin_socket, check_ports, check_access_log,  check_key_log, check_socket_folders,
    };
    struct preflight check = {
        .settings = settings, .resolved = resolved, .inherited = inherited, .err = err};
    int code = NODE_EXIT_OK;
    for (size_t i = 0; i < ARRAY_LEN(steps) && code == NODE_EXIT_OK; i++) {
        code = steps[i](&check);
    }
    return code;
}
