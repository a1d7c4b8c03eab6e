/*
 * One row per setting. After a change, build the target `reference` to update the manual.
 */
#include "node/control/config/settings_table.h"

#include "node/base/mem.h"
#include "node/base/paths.h"
#include "node/control/config/settings.h"

#include <ctype.h>
#include <stdio.h>

#define FIELD(name) offsetof(struct settings, name)

const struct setting settings_table[] = {
    {"node.name", SETTING_TEXT, FIELD(node_name), "", "dev",
     "Name of this node, which must be unique in the cluster. Default: the host name."},
    {"node.labels", SETTING_LABELS, FIELD(node_labels), "", NULL,
     "Labels for selectors: `zone=a,rack=7`, or a mapping in the file."},
    {"node.dataDir", SETTING_PATH, FIELD(data_dir), "/var/lib/skein", SETTING_DEV_FOLDER "/data",
     "Folder for the node's identity and database."},
    {"node.workers", SETTING_COUNT, FIELD(workers), "0", NULL,
     "Number of traffic threads; 0 means one per available CPU."},
    {"node.drainDelay", SETTING_DURATION, FIELD(drain_delay_ms), "0s", NULL,
     "At shutdown, the time between reporting not ready and refusing connections. The node waits "
     "at least one second, for clients that have connected but sent nothing yet."},
    {"node.drainTimeout", SETTING_DURATION, FIELD(drain_timeout_ms), "30s", "2s",
     "At shutdown, the longest wait for requests in flight."},
    {"node.upgradeTimeout", SETTING_DURATION, FIELD(upgrade_timeout_ms), "1h", NULL,
     "How long the old process keeps its open connections after an in-place upgrade (SIGUSR2)."},
    {"node.upgradeSocket", SETTING_TEXT, FIELD(upgrade_socket), "", NULL,
     "Path of a Unix socket for in-place upgrades between containers. A process that starts with "
     "the same path and data folder takes over from the running one."},
    {"node.socketFolders", SETTING_LIST, FIELD(socket_folders), "", NULL,
     "Folders in which endpoints may be Unix sockets, as up to 16 absolute paths. Without any, the "
     "node connects to no such endpoint."},
    {"node.joinWait", SETTING_DURATION, FIELD(join_wait_ms), "10s", NULL,
     "How long a starting node waits for a peer before it serves its stored configuration. A "
     "node without one keeps waiting."},
    {"node.apiOnly", SETTING_SWITCH, FIELD(api_only), "false", NULL,
     "Run only the admin API and replication, to delete an object that keeps nodes from starting."},
    {"node.capacity", SETTING_COUNT, FIELD(capacity), "1", NULL,
     "Weight of this node when Shards place hosts, from 1 to 1000."},
    {"listen.http", SETTING_LIST, FIELD(listen_http), "0.0.0.0:80", "127.0.0.1:8080",
     "Addresses for plain HTTP."},
    {"listen.https", SETTING_LIST, FIELD(listen_https), "", "127.0.0.1:8443",
     "Addresses for HTTPS and TLS passthrough."},
    {"listen.tcp", SETTING_LIST, FIELD(listen_tcp), "0.0.0.0", "127.0.0.1",
     "IP addresses on which the ports of TcpRoutes and UdpRoutes open; `off` disables them on this "
     "node."},
    {"listen.dns", SETTING_LIST, FIELD(listen_dns), "auto", "127.0.0.1:8053",
     "Addresses on which the node answers for DnsZones, over UDP and TCP, or `off`. They open only "
     "while a DnsZone exists. `auto` is port 53 of the addresses that the zone gives for the "
     "node."},
    {"listen.cluster", SETTING_TEXT, FIELD(listen_cluster), "", NULL,
     "TCP address for traffic that other nodes forward. Set it if a firewall must allow the port. "
     "Default: the host of `cluster.bind` and any port."},
    {"listen.clusterUdpPort", SETTING_COUNT, FIELD(listen_cluster_udp_port), "0", NULL,
     "UDP port on the host of `listen.cluster` for the HTTP/3 and UdpRoute datagrams that other "
     "nodes relay. It opens when one of them is in use. 0 means the port of `listen.cluster`, or "
     "the next one if `cluster.beatBind` has that port."},
    {"listen.proxyProtocol.trusted", SETTING_LIST, FIELD(proxy_trusted), "", NULL,
     "Networks (CIDRs) whose connections start with a PROXY protocol header."},
    {"listen.publicPorts", SETTING_LIST, FIELD(public_ports), "", NULL,
     "Ports that a load balancer translates, as LOCAL:PUBLIC, such as `8443:443`. Redirects to "
     "HTTPS, X-Forwarded-Port and `%{listener.port}` then have the public port."},
    {"listen.maxConnections", SETTING_COUNT64, FIELD(connections_max), "0", NULL,
     "Limit on the node's client connections; 0 derives it from the open file limit."},
    {"cluster.bind", SETTING_TEXT, FIELD(cluster_bind), "0.0.0.0:7946", "127.0.0.1:7946",
     "Address for gossip, over UDP and TCP."},
    {"cluster.beatBind", SETTING_TEXT, FIELD(cluster_beat_bind), "", NULL,
     "UDP address for the heartbeats of virtual addresses. Default: the host of `cluster.bind` and "
     "any port."},
    {"cluster.advertise", SETTING_TEXT, FIELD(cluster_advertise), "", NULL,
     "Address at which peers reach this node. Default: `cluster.bind` or, if that is a wildcard, "
     "the local address of the route to the first peer or of the default route."},
    {"cluster.join", SETTING_LIST, FIELD(cluster_join), "", NULL,
     "Peers as `address:port` or `name:port`. The node resolves names repeatedly and contacts all "
     "their addresses. The first node of a cluster needs none."},
    {"cluster.bootstrapNode", SETTING_TEXT, FIELD(cluster_bootstrap_node), "", NULL,
     "Name of the only node that may start a new cluster when all peers are empty. Default: any "
     "node."},
    {"cluster.forceBootstrap", SETTING_SWITCH, FIELD(cluster_force_bootstrap), "false", NULL,
     "Let an empty node start a new cluster after `node.joinWait` although peers do not answer. "
     "Set it for one start only."},
    {"cluster.keyFile", SETTING_PATH, FIELD(cluster_key_file), PATHS_CONFIG_DIR "/" PATHS_KEY_NAME,
     SETTING_DEV_FOLDER "/" PATHS_KEY_NAME,
     "File with the cluster key, which is the same on every node."},
    {"cluster.profile", SETTING_KEYWORD, FIELD(cluster_profile), "lan", NULL,
     "Timing of failure detection: `lan`, `fast` or `wan`. Use the same value on every node."},
    {"cluster.ownerJoin", SETTING_DURATION, FIELD(owner_join_ms), "30s", NULL,
     "How long a node must be ready before Shards assign hosts to it."},
    {"cluster.ownerLoss", SETTING_DURATION, FIELD(owner_loss_ms), "30s", NULL,
     "How long a node must be dead before other nodes own its hosts."},
    {"cluster.adaptiveBytes", SETTING_COUNT64, FIELD(adaptive_bytes), "67108864", NULL,
     "Memory for the hosts that this node adopts in Adaptive Shards; 0 adopts none."},
    {"cluster.adaptiveWindow", SETTING_DURATION, FIELD(adaptive_window_ms), "1m", NULL,
     "The period over which Adaptive Shards measure a host's traffic. Less than 1s counts as 1s."},
    {"virtualAddresses.command", SETTING_LIST, FIELD(vip_command), "", NULL,
     "Program that runs when this node gains or loses a virtual address: an absolute path, or a "
     "list of the path and its arguments. The node appends the event, name, address and term."},
    {"virtualAddresses.commandTimeout", SETTING_DURATION, FIELD(vip_command_timeout_ms), "30s",
     NULL, "How long that program may run before it is killed and retried, from 100ms to 10m."},
    {"virtualAddresses.networks", SETTING_LIST, FIELD(vip_networks), "", NULL,
     "Networks (CIDRs) from which this node may take virtual addresses. The keeper enforces the "
     "list, also against a compromised node. Default: any."},
    {"virtualAddresses.interfaces", SETTING_LIST, FIELD(vip_interfaces), "", NULL,
     "Interfaces on which this node may take virtual addresses, with `lo` for mode Anycast. The "
     "keeper enforces the list. Default: any."},
    {"acme.dnsCommand", SETTING_LIST, FIELD(acme_dns_command), "", NULL,
     "Program that writes the TXT records of DNS-01 providers with `command: true`: an absolute "
     "path, or a list of the path and its arguments. The node appends `present` or `cleanup`, the "
     "record's name and its value."},
    {"acme.dnsCommandTimeout", SETTING_DURATION, FIELD(acme_dns_command_timeout_ms), "1m", NULL,
     "How long that program may run before it is killed, from 100ms to 10m."},
    {"admin.unix", SETTING_OPTIONAL, FIELD(admin_unix), PATHS_ADMIN_SOCKET,
     SETTING_DEV_FOLDER "/" PATHS_SOCKET_NAME,
     "Unix socket of the admin API, or `off`. File permissions control access."},
    {"admin.listen", SETTING_OPTIONAL, FIELD(admin_listen), "", "127.0.0.1:7980",
     "TCP address of the admin API and dashboard. With TLS it may be any address, and clients need "
     "credentials. Without TLS it must be a loopback address, and every local user is an "
     "administrator."},
    {"admin.tls.certificate", SETTING_OPTIONAL, FIELD(admin_tls_certificate), "", NULL,
     "PEM file with the certificate chain of the admin API. The node reloads it when it changes."},
    {"admin.tls.key", SETTING_OPTIONAL, FIELD(admin_tls_key), "", NULL,
     "PEM file with the private key of the admin API."},
    {"admin.tls.selfSigned", SETTING_SWITCH, FIELD(admin_tls_self_signed), "false", NULL,
     "Create a self-signed certificate for the admin API, and keep it in `node.dataDir`."},
    {"admin.tls.shared", SETTING_SWITCH, FIELD(admin_tls_shared), "false", NULL,
     "Use one certificate for the admin API of all nodes. The cluster generates and stores it, and "
     "new tokens carry its pin, so that clients need no CA file."},
    {"admin.tls.clientCa", SETTING_OPTIONAL, FIELD(admin_tls_client_ca), "", NULL,
     "PEM file with the CA certificates for mTLS to the admin API."},
    {"admin.tls.clientRole", SETTING_KEYWORD, FIELD(admin_tls_client_role), "viewer", NULL,
     "Role of mTLS clients: `viewer`, `editor` or `admin`."},
    {"monitoring.listen", SETTING_OPTIONAL, FIELD(monitoring_listen), "", NULL,
     "TCP address that serves only `/healthz`, `/readyz` and `/metrics`, over plain HTTP and "
     "without credentials."},
    {"outbound.proxy", SETTING_OPTIONAL, FIELD(outbound_proxy), "", NULL,
     "Forward proxy for the node's requests to OpenID providers, ACME servers, DNS webhooks and "
     "trace collectors, as `http://HOST:PORT` or `https://HOST:PORT`. `USER:PASSWORD@` may precede "
     "the host. Without it, only ACME uses a proxy, that of `https_proxy`."},
    {"outbound.noProxy", SETTING_LIST, FIELD(outbound_no_proxy), "", NULL,
     "Hosts that the node contacts without `outbound.proxy`. A domain includes the names below it, "
     "and an address or CIDR matches URLs that contain an IP address."},
    {"confinement.landlock", SETTING_SWITCH, FIELD(landlock), "true", NULL,
     "Limit the node to the files that its settings name and those of the system that it needs. "
     "A kernel without Landlock still serves. For a data folder that 0.6 or earlier has made, the "
     "default is `false`."},
    {"confinement.readPaths", SETTING_LIST, FIELD(landlock_read_paths), "", NULL,
     "Further files and folders that the node may read under Landlock, as absolute paths."},
    {"confinement.writePaths", SETTING_LIST, FIELD(landlock_write_paths), "", NULL,
     "Further files and folders that the node may read and write under Landlock, as absolute "
     "paths."},
    {"tls.keyLog", SETTING_OPTIONAL, FIELD(tls_key_log), "", NULL,
     "File that receives TLS session secrets in NSS key log format, for debugging."},
    {"log.level", SETTING_KEYWORD, FIELD(log_level), "info", NULL,
     "Lowest level that is logged: `debug`, `info`, `warn` or `error`."},
    {"log.format", SETTING_KEYWORD, FIELD(log_format), "json", "text",
     "Format of the node's log: `json` or `text`."},
    {"log.access", SETTING_LOG, FIELD(log_access), "off", NULL,
     "Destination of the access log: `stdout`, `stderr`, `off`, a path, `journald`, `syslog`, or "
     "`syslog:server=HOST:PORT,facility=NAME,tag=NAME`."},
    {"log.accessFormat", SETTING_KEYWORD, FIELD(log_access_format), "json", NULL,
     "Format of the access log: `json` or `combined`."},
};

const size_t settings_count = ARRAY_LEN(settings_table);
_Static_assert(sizeof(settings_table) <= SETTINGS_TABLE_MAX * sizeof(struct setting),
               "raise SETTINGS_TABLE_MAX");

void setting_variable_name(const char *path, char *out, size_t size)
{
    size_t len = (size_t)snprintf(out, size, "SKEIN_");
    for (const char *p = path; *p != '\0' && len + 3 < size; p++) {
        if (*p == '.') {
            out[len++] = '_';
            continue;
        }
        if (isupper((unsigned char)*p)) {
            out[len++] = '_';
        }
        out[len++] = (char)toupper((unsigned char)*p);
    }
    out[len] = '\0';
}

/* ---- Help, the man page and docs/reference/settings.md, from the table of settings ---- */

static void put_options(struct reference *doc)
{
    reference_section(doc, "Options");
    reference_item(doc, "--config FILE",
                   "Read settings from this YAML file of up to 1 MiB, 32 levels and 100 anchors "
                   "and aliases. Default: `SKEIN_CONFIG`, or no file.");
    reference_item(doc, "--dev",
                   "Run one unprivileged node on loopback, with no files to prepare. Other "
                   "settings still apply.");
    reference_item(doc, "--api-only", "Short for `--node.apiOnly true`.");
    reference_item(doc, "--check", "Check the settings, files and addresses, then exit.");
    reference_item(doc, "--reference SYNTAX", "Print the full reference as `man` or `markdown`.");
    reference_item(doc, "--version", "Print the version.");
    reference_item(doc, "-h, --help", "Show help.");
}

static void put_setting(struct reference *doc, const struct setting *setting)
{
    struct buf text;
    buf_init(&text, REFERENCE_BYTES_MAX);
    (void)buf_puts(&text, setting->help);
    if (*setting->standard != '\0') {
        (void)buf_printf(&text, " Default: `%s`.", setting->standard);
    }
    if (doc->format != REFERENCE_TEXT) {
        char variable[64];
        setting_variable_name(setting->path, variable, sizeof(variable));
        (void)buf_printf(&text, " Variable: `%s`.", variable);
    }
    reference_item(doc, setting->path, text.data);
    buf_deinit(&text);
}

static void put_dev_defaults(struct reference *doc)
{
    reference_section(doc, "Development mode");
    reference_paragraph(
        doc, "`--dev` changes these defaults, and creates the key file. `" SETTING_DEV_FOLDER
             "` stands for `$XDG_STATE_HOME/skein-dev`, by default `~/.local/state/skein-dev`. For "
             "a user without a home folder it is `/tmp/skein-dev-UID`.");
    for (size_t i = 0; i < settings_count; i++) {
        if (settings_table[i].dev != NULL) {
            char *value = mem_printf("`%s`", settings_table[i].dev);
            reference_item(doc, settings_table[i].path, value);
            mem_free(value);
        }
    }
}

static void put_process(struct reference *doc)
{
    reference_section(doc, "Signals");
    reference_item(doc, "SIGTERM, SIGINT",
                   "Drain and stop. A second signal stops the node immediately.");
    reference_item(
        doc, "SIGHUP",
        "Reload the key file and the certificate of the admin API. If the configuration file "
        "has changed, log the command that applies it.");
    reference_item(doc, "SIGUSR1", "Ignored. The node reopens a rotated log file by itself.");
    reference_item(
        doc, "SIGUSR2",
        "Upgrade in place: start the installed binary and hand the listeners over to it.");
    reference_section(doc, "Exit status");
    reference_item(doc, "0", "The node stopped normally.");
    reference_item(doc, "64", "A setting is invalid.");
    reference_item(doc, "69", "A port, socket or data folder is in use.");
    reference_item(doc, "70", "Any other error.");
    reference_item(doc, "74", "The data folder cannot be used.");
    reference_item(doc, "75", "Another node has this name.");
    reference_item(doc, "78",
                   "The key file, configuration file or admin certificate cannot be used.");
    reference_section(doc, "See also");
    reference_paragraph(doc, "`skeinctl`(1)");
}

char *settings_help(enum reference_format format)
{
    struct buf out;
    struct reference doc = {.format = format, .out = &out};
    buf_init(&out, REFERENCE_BYTES_MAX);
    reference_title(&doc, "skeind", 8, "node of the Skein router, and its settings");
    if (format != REFERENCE_TEXT) {
        reference_section(&doc, "Synopsis");
    }
    reference_paragraph(&doc, "Usage: `skeind [--dev] [--config FILE] [--SETTING VALUE ...]`");
    reference_paragraph(&doc, "skeind runs one node of a clustered HTTP, TLS and TCP router. "
                              "Routes and backends are not settings; manage them with `skeinctl`.");
    reference_paragraph(
        &doc, "Each setting is a flag (`--node.dataDir`), an environment variable "
              "(`SKEIN_NODE_DATA_DIR`) and a key in the file (`node: {dataDir: ...}`), in that "
              "order of precedence. A list has up to 64 elements, separated by commas.");
    put_options(&doc);
    reference_section(&doc, "Settings");
    for (size_t i = 0; i < settings_count; i++) {
        put_setting(&doc, &settings_table[i]);
    }
    if (format != REFERENCE_TEXT) {
        put_dev_defaults(&doc);
        put_process(&doc);
    }
    return buf_take(&out, NULL);
}
