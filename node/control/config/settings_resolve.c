/*
 * From texts to addresses: the part of the settings that may ask the resolver. Start-up only.
 */
#include "node/control/cluster/facts.h"
#include "node/control/config/peers.h"
#include "node/control/config/settings.h"

#include "admin/server/access.h"
#include "gossip/core/gossip.h"
#include "node/base/ascii.h"
#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "node/control/config/data_folder.h"
#include "node/net/socket_endpoint.h"
#include "proto/validate/acme_dns.h"

#include <errno.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

static int parse_one(const char *setting, const char *text, struct addr *ret_addr,
                     struct err_info *err)
{
    int rc = addr_parse(text, ret_addr, err);
    return rc == RC_OK ? RC_OK : err_prefix(err, rc, "%s", setting);
}

/* Names are for peers.h: they may have no address yet, and others later. */
static int resolve_peers(const struct settings *settings, struct settings_resolved *resolved,
                         struct err_info *err)
{
    for (size_t i = 0; i < settings->cluster_join.count; i++) {
        char host[PEER_HOST_MAX];
        struct addr addr;
        uint16_t port;
        int rc = peer_parse(settings->cluster_join.items[i], host, &addr, &port, err);
        if (rc != RC_OK) {
            return err_prefix(err, rc, "cluster.join");
        }
        if (host[0] == '\0') {
            resolved->cluster_join[resolved->cluster_join_count++] = addr;
        }
    }
    return RC_OK;
}

/* An address that some peer has now; unset if none is known. */
static struct addr find_peer(const struct settings *settings,
                             const struct settings_resolved *resolved)
{
    struct addr peer = resolved->cluster_join[0];
    for (size_t i = 0; i < settings->cluster_join.count && peer.sa.sa_family == AF_UNSPEC; i++) {
        char host[PEER_HOST_MAX];
        uint16_t port;
        struct addr found[RESOLVER_ADDRS_MAX];
        size_t count = 0;
        if (peer_parse(settings->cluster_join.items[i], host, &peer, &port, NULL) != RC_OK ||
            resolver_system.lookup(NULL, host, found, ARRAY_LEN(found), &count, NULL) != RC_OK) {
            continue;
        }
        for (size_t k = 0; k < count && peer.sa.sa_family == AF_UNSPEC; k++) {
            if (addr_non_unicast(&found[k]) == NULL) {
                peer = found[k];
                addr_set_port(&peer, port);
            }
        }
    }
    return peer;
}

bool settings_detect_address(const struct addr *peer, struct addr *ret_addr)
{
    /* RFC 5737 reserves 192.0.2.1, so only the default route leads there. */
    struct addr to = {.in4 = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(0xc0000201)}};
    to = peer->sa.sa_family != AF_UNSPEC ? *peer : to;
    int fd = socket(to.sa.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return false;
    }
    struct addr own = {0};
    socklen_t len = sizeof(own);
    bool found = connect(fd, &to.sa, addr_len(&to)) == 0 && getsockname(fd, &own.sa, &len) == 0;
    (void)close(fd);
    *ret_addr = own;
    addr_set_port(ret_addr, addr_port(peer));
    return found;
}

static int resolve_advertise(const struct settings *settings, struct settings_resolved *resolved,
                             struct err_info *err)
{
    if (*settings->cluster_advertise != '\0') {
        return parse_one("cluster.advertise", settings->cluster_advertise,
                         &resolved->cluster_advertise, err);
    }
    resolved->cluster_advertise = resolved->cluster_bind;
    if (!addr_is_any(&resolved->cluster_bind)) {
        return RC_OK;
    }
    struct addr peer = find_peer(settings, resolved);
    if (!settings_detect_address(&peer, &resolved->cluster_advertise)) {
        return err_set(err, RC_INVALID,
                       "cluster.advertise: must be given, because cluster.bind is a wildcard and "
                       "this machine has no route to take an address from; set it to the address "
                       "at which peers reach this node, or run skeind --dev for a local trial");
    }
    addr_set_port(&resolved->cluster_advertise, addr_port(&resolved->cluster_bind));
    return RC_OK;
}

static int check_profile(const struct settings *settings, struct err_info *err)
{
    struct gossip_settings timings;
    return gossip_profile(settings->cluster_profile, &timings)
               ? RC_OK
               : err_set(err, RC_INVALID, "cluster.profile: \"%.40s\" is not one of lan, fast, wan",
                         settings->cluster_profile);
}

/* A missing program only fails its runs, so that it cannot keep the node from starting. */
static int check_command(const char *name, const struct text_list *words, uint32_t timeout_ms,
                         struct err_info *err)
{
    enum { TIMEOUT_MIN_MS = 100, TIMEOUT_MAX_MS = 600000 };
    const char *program = words->items[0];
    if (timeout_ms < TIMEOUT_MIN_MS || timeout_ms > TIMEOUT_MAX_MS) {
        return err_set(err, RC_INVALID, "%sTimeout: must be from 100ms to 10m", name);
    }
    if (words->count == 0) {
        return RC_OK;
    }
    if (program[0] != '/' || (strchr(program, ' ') != NULL && access(program, F_OK) != 0)) {
        return err_set(
            err, RC_INVALID,
            "%s: \"%.80s\" is not the absolute path of a program; "
            "no shell is used, so write arguments as a list: [/path/to/program, argument]",
            name, program);
    }
    if (access(program, X_OK) != 0) {
        log_warn("a command cannot be run", "setting=%s program=\"%s\" reason=\"%s\"", name,
                 program, strerror(errno));
    }
    return RC_OK;
}

static int check_commands(const struct settings *settings, struct err_info *err)
{
    int rc = check_command("virtualAddresses.command", &settings->vip_command,
                           settings->vip_command_timeout_ms, err);
    return rc != RC_OK ? rc
                       : check_command("acme.dnsCommand", &settings->acme_dns_command,
                                       settings->acme_dns_command_timeout_ms, err);
}

static int resolve_address_policy(const struct settings *settings,
                                  struct settings_resolved *resolved, struct err_info *err)
{
    for (size_t i = 0; i < settings->vip_networks.count; i++) {
        if (cidr_parse(settings->vip_networks.items[i], &resolved->vip_networks[i], err) != RC_OK) {
            return err_prefix(err, RC_INVALID, "virtualAddresses.networks");
        }
    }
    for (size_t i = 0; i < settings->vip_interfaces.count; i++) {
        const char *name = settings->vip_interfaces.items[i];
        size_t len = strlen(name);
        if (len == 0 || len >= IF_NAMESIZE || strcspn(name, "/:* \t") != len) {
            return err_set(err, RC_INVALID,
                           "virtualAddresses.interfaces: \"%.40s\" is not the name of an "
                           "interface, such as eth0",
                           name);
        }
    }
    return RC_OK;
}

/* A rule of Landlock binds to a file that exists. */
static int check_paths(const char *name, const struct text_list *paths, bool must_exist,
                       struct err_info *err)
{
    for (size_t i = 0; i < paths->count; i++) {
        const char *path = paths->items[i];
        if (path[0] != '/') {
            return err_set(err, RC_INVALID, "%s: \"%.200s\" is not an absolute path", name, path);
        }
        if (must_exist && access(path, F_OK) != 0 && errno != EACCES) {
            return err_set(err, RC_INVALID,
                           "%s: cannot use %.200s: %s; create it, or list its folder", name, path,
                           strerror(errno));
        }
    }
    return RC_OK;
}

struct address_policy settings_address_policy(const struct settings *settings,
                                              const struct settings_resolved *resolved)
{
    return (struct address_policy){resolved->vip_networks, settings->vip_networks.count,
                                   settings->vip_interfaces.items, settings->vip_interfaces.count};
}

static int check_socket_folders(const struct text_list *folders, struct err_info *err)
{
    if (folders->count > SOCKET_FOLDERS_MAX) {
        return err_set(err, RC_INVALID, "node.socketFolders: %zu folders; at most %d are accepted",
                       folders->count, SOCKET_FOLDERS_MAX);
    }
    for (size_t i = 0; i < folders->count; i++) {
        struct err_info cause;
        if (strstr(folders->items[i], ":/") != NULL) {
            return err_set(
                err, RC_INVALID,
                "node.socketFolders: \"%.80s\": give only paths, and separate them with commas",
                folders->items[i]);
        }
        if (strcmp(folders->items[i], "/") == 0) {
            return err_set(err, RC_INVALID,
                           "node.socketFolders: / would allow every socket of the machine; name "
                           "the application's folder");
        }
        if (socket_path_check(folders->items[i], &cause) != RC_OK) {
            return err_set(err, RC_INVALID, "node.socketFolders: %s", cause.text);
        }
    }
    return RC_OK;
}

static int check_confinement(const struct settings *settings, struct err_info *err)
{
    bool is_on = strcmp(settings->landlock, "true") == 0;
    int rc = check_paths("confinement.readPaths", &settings->landlock_read_paths, is_on, err);
    return rc != RC_OK
               ? rc
               : check_paths("confinement.writePaths", &settings->landlock_write_paths, is_on, err);
}

static int resolve_log(const struct settings *settings, struct settings_resolved *resolved,
                       struct err_info *err)
{
    static const char *const levels[] = {"debug", "info", "warn", "error"};
    const char *name = strcmp(settings->log_level, "warning") == 0 ? "warn" : settings->log_level;
    size_t level = 0;
    while (level < ARRAY_LEN(levels) && strcmp(name, levels[level]) != 0) {
        level++;
    }
    if (level == ARRAY_LEN(levels)) {
        return err_set(err, RC_INVALID,
                       "log.level: \"%.40s\" is not one of debug, info, warn, error",
                       settings->log_level);
    }
    resolved->log_level = (enum log_level)level;
    resolved->log_json = strcmp(settings->log_format, "json") == 0;
    if (!resolved->log_json && strcmp(settings->log_format, "text") != 0) {
        return err_set(err, RC_INVALID, "log.format: \"%.40s\" is not one of json, text",
                       settings->log_format);
    }
    resolved->access_combined = strcmp(settings->log_access_format, "combined") == 0;
    if (!resolved->access_combined && strcmp(settings->log_access_format, "json") != 0) {
        return err_set(err, RC_INVALID, "log.accessFormat: \"%s\" is neither json nor combined",
                       settings->log_access_format);
    }
    return RC_OK;
}

bool settings_has_profile(const char *name)
{
    struct gossip_settings unused;
    return gossip_profile(name, &unused);
}

static int check_name(const char *name, struct err_info *err)
{
    size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_");
    if (len == 0 || len > 63 || name[len] != '\0') {
        return err_set(err, RC_INVALID,
                       "node.name: \"%.80s\" must be 1 to 63 letters, digits, dots, dashes or "
                       "underscores",
                       name);
    }
    return RC_OK;
}

static int check_placement(const struct settings *settings, struct err_info *err)
{
    Skein__Pair **labels = NULL;
    size_t count = 0;
    if (settings->capacity < 1 || settings->capacity > FACT_CAPACITY_MAX) {
        return err_set(err, RC_INVALID, "node.capacity: %u is not between 1 and %d",
                       settings->capacity, FACT_CAPACITY_MAX);
    }
    int rc = labels_parse(settings->node_labels, &labels, &count, err);
    if (rc != RC_OK) {
        return err_prefix(err, rc, "node.labels");
    }
    labels_free(labels, count);
    return RC_OK;
}

static int resolve_dns(const struct settings *settings, struct settings_resolved *resolved,
                       struct err_info *err)
{
    const struct text_list *list = &settings->listen_dns;
    resolved->is_dns_automatic = list->count == 1 && strcasecmp(list->items[0], "auto") == 0;
    resolved->dns_count = resolved->is_dns_automatic ? 0 : list->count;
    for (size_t i = 0; i < resolved->dns_count; i++) {
        const char *text = list->items[i];
        struct addr *address = &resolved->dns[i];
        if (addr_parse_ip(text, strlen(text), address) == RC_OK) {
            addr_set_port(address, ACME_DNS_PORT);
        } else if (addr_parse(text, address, NULL) != RC_OK || addr_port(address) == 0) {
            return err_set(
                err, RC_INVALID,
                "listen.dns: \"%.80s\" is not auto, off or an address such as 192.0.2.1, "
                "0.0.0.0:53 or [::]:53",
                list->items[i]);
        }
    }
    return RC_OK;
}

/* Addresses without ports, and networks. */
static int resolve_lists(const struct settings *settings, struct settings_resolved *resolved,
                         struct err_info *err)
{
    for (size_t i = 0; i < settings->listen_tcp.count; i++) {
        const char *text = settings->listen_tcp.items[i];
        if (addr_parse_ip(text, strlen(text), &resolved->tcp[i]) != RC_OK) {
            return err_set(err, RC_INVALID,
                           "listen.tcp: \"%.80s\" is not an IP address without port, such as "
                           "0.0.0.0, 10.0.0.1 or ::",
                           text);
        }
    }
    for (size_t i = 0; i < settings->proxy_trusted.count; i++) {
        struct cidr cidr;
        int rc = cidr_parse(settings->proxy_trusted.items[i], &cidr, err);
        if (rc != RC_OK) {
            return err_prefix(err, rc, "listen.proxyProtocol.trusted");
        }
    }
    for (size_t i = 0; i < settings->public_ports.count; i++) {
        const char *text = settings->public_ports.items[i];
        const char *colon = strchr(text, ':');
        int64_t local = colon != NULL ? decimal_parse(text, (size_t)(colon - text), UINT16_MAX) : 0;
        int64_t outer = local > 0 ? decimal_parse(colon + 1, strlen(colon + 1), UINT16_MAX) : 0;
        if (outer <= 0) {
            return err_set(err, RC_INVALID,
                           "listen.publicPorts: \"%.80s\" is not two ports, such as 8443:443",
                           text);
        }
        resolved->public_ports[i][0] = (uint16_t)local;
        resolved->public_ports[i][1] = (uint16_t)outer;
    }
    return resolve_dns(settings, resolved, err);
}

static int check_admin_tls(const struct settings *settings, struct settings_resolved *resolved,
                           struct err_info *err)
{
    bool certificate = *settings->admin_tls_certificate != '\0';
    bool self_signed = strcmp(settings->admin_tls_self_signed, "true") == 0;
    enum access role;
    resolved->admin_tls_shared = strcmp(settings->admin_tls_shared, "true") == 0;
    resolved->admin_tls = certificate || self_signed || resolved->admin_tls_shared;
    if (resolved->admin_tls_shared && (certificate || self_signed)) {
        return err_set(err, RC_INVALID,
                       "admin.tls.shared: cannot be combined with admin.tls.%s; remove one of them",
                       certificate ? "certificate" : "selfSigned");
    }
    if (certificate != (*settings->admin_tls_key != '\0')) {
        return err_set(err, RC_INVALID,
                       "admin.tls.certificate, admin.tls.key: both must be set, or none");
    }
    if (certificate && self_signed) {
        return err_set(err, RC_INVALID,
                       "admin.tls.selfSigned: cannot be combined with admin.tls.certificate; "
                       "remove one of them");
    }
    if (*settings->admin_tls_client_ca != '\0' && !resolved->admin_tls) {
        return err_set(err, RC_INVALID,
                       "admin.tls.clientCa: there is no TLS; set "
                       "admin.tls.certificate and admin.tls.key");
    }
    if (!access_parse(settings->admin_tls_client_role, &role)) {
        return err_set(err, RC_INVALID,
                       "admin.tls.clientRole: \"%.40s\" is not one of viewer, editor, admin",
                       settings->admin_tls_client_role);
    }
    return RC_OK;
}

static int resolve_admin(const struct settings *settings, struct settings_resolved *resolved,
                         struct err_info *err)
{
    bool listens = *settings->admin_listen != '\0';
    int rc = check_admin_tls(settings, resolved, err);
    if (rc == RC_OK && listens) {
        rc = parse_one("admin.listen", settings->admin_listen, &resolved->admin_listen, err);
    }
    if (rc == RC_OK && *settings->monitoring_listen != '\0') {
        rc = parse_one("monitoring.listen", settings->monitoring_listen,
                       &resolved->monitoring_listen, err);
    }
    if (rc != RC_OK) {
        return rc;
    }
    if (listens && !resolved->admin_tls && !addr_is_loopback(&resolved->admin_listen)) {
        return err_set(err, RC_INVALID,
                       "admin.listen: %s is not a loopback address, and without TLS whoever "
                       "reaches it would be an admin; set admin.tls.certificate and "
                       "admin.tls.key, or admin.tls.shared: true, or admin.tls.selfSigned: true, "
                       "or listen on 127.0.0.1",
                       settings->admin_listen);
    }
    if (!listens && *settings->admin_unix == '\0') {
        return err_set(err, RC_INVALID, "admin.unix, admin.listen: at least one must be set");
    }
    return RC_OK;
}

/* Where other nodes hand over traffic. After resolve_advertise. */
static int resolve_hop(const struct settings *settings, struct settings_resolved *resolved,
                       struct err_info *err)
{
    bool given = *settings->listen_cluster != '\0';
    resolved->hop = resolved->cluster_bind;
    addr_set_port(&resolved->hop, 0);
    if (given) {
        int rc = parse_one("listen.cluster", settings->listen_cluster, &resolved->hop, err);
        if (rc != RC_OK) {
            return rc;
        }
    }
    bool own = given && !addr_is_any(&resolved->hop);
    resolved->hop_advertise = own ? resolved->hop : resolved->cluster_advertise;
    addr_set_port(&resolved->hop_advertise, addr_port(&resolved->hop));
    return RC_OK;
}

/* `skeinctl init` gives the heartbeats, which use UDP, the number of the hop's TCP port. */
static int resolve_hop_udp(const struct settings *settings, struct settings_resolved *resolved,
                           struct err_info *err)
{
    uint32_t port = settings->listen_cluster_udp_port;
    uint16_t beat = addr_port(&resolved->cluster_beat);
    if (port > UINT16_MAX) {
        return err_set(err, RC_INVALID, "listen.clusterUdpPort: %u is above 65535", port);
    }
    if (port != 0 && (port == beat || port == addr_port(&resolved->cluster_bind))) {
        return err_set(err, RC_INVALID, "listen.clusterUdpPort: %s uses UDP port %u already",
                       port == beat ? "cluster.beatBind" : "cluster.bind", port);
    }
    if (port == 0) {
        port = addr_port(&resolved->hop);
        port += port != 0 && port == beat && port < UINT16_MAX;
    }
    resolved->hop_udp_port = (uint16_t)port;
    return RC_OK;
}

int settings_resolve(const struct settings *settings, struct settings_resolved *ret_resolved,
                     struct err_info *err)
{
    struct settings_resolved resolved = {.outbound = {settings->outbound_proxy,
                                                      settings->outbound_no_proxy.items,
                                                      settings->outbound_no_proxy.count}};
    int rc = check_name(settings->node_name, err);
    rc = rc != RC_OK ? rc : outbound_proxy_check(&resolved.outbound, err);
    rc = rc != RC_OK ? rc : check_placement(settings, err);
    rc = rc != RC_OK ? rc : check_profile(settings, err);
    rc = rc != RC_OK ? rc : check_commands(settings, err);
    rc = rc != RC_OK ? rc : resolve_address_policy(settings, &resolved, err);
    rc = rc != RC_OK ? rc : check_confinement(settings, err);
    rc = rc != RC_OK ? rc : check_socket_folders(&settings->socket_folders, err);
    rc = rc != RC_OK ? rc : resolve_log(settings, &resolved, err);
    for (size_t i = 0; rc == RC_OK && i < settings->listen_http.count; i++) {
        rc = parse_one("listen.http", settings->listen_http.items[i], &resolved.http[i], err);
    }
    for (size_t i = 0; rc == RC_OK && i < settings->listen_https.count; i++) {
        rc = parse_one("listen.https", settings->listen_https.items[i], &resolved.https[i], err);
    }
    rc = rc != RC_OK ? rc : resolve_lists(settings, &resolved, err);
    rc = rc != RC_OK
             ? rc
             : parse_one("cluster.bind", settings->cluster_bind, &resolved.cluster_bind, err);
    if (rc != RC_OK) {
        return rc;
    }
    resolved.cluster_beat = resolved.cluster_bind;
    addr_set_port(&resolved.cluster_beat, 0);
    if (*settings->cluster_beat_bind != '\0') {
        rc =
            parse_one("cluster.beatBind", settings->cluster_beat_bind, &resolved.cluster_beat, err);
        if (rc != RC_OK) {
            return rc;
        }
    }
    rc = resolve_peers(settings, &resolved, err);
    rc = rc != RC_OK ? rc : resolve_advertise(settings, &resolved, err);
    rc = rc != RC_OK ? rc : resolve_hop(settings, &resolved, err);
    rc = rc != RC_OK ? rc : resolve_hop_udp(settings, &resolved, err);
    rc = rc != RC_OK ? rc : resolve_admin(settings, &resolved, err);
    if (rc == RC_OK) {
        *ret_resolved = resolved;
    }
    return rc;
}

bool settings_has_database(const struct settings *settings)
{
    return data_folder_has_database(settings->data_dir);
}
