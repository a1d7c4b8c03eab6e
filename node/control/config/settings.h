/*
 * Settings of one node: file, environment and flags, one row per setting in one table.
 *
 * A flag wins over a variable, a variable over the file, the file over the default. "node.dataDir"
 * is the key in the file, the flag --node.dataDir and the variable SKEIN_NODE_DATA_DIR. An unknown
 * key is an error that names its line.
 */
#ifndef SKEIN_NODE_CONTROL_CONFIG_SETTINGS_H
#define SKEIN_NODE_CONTROL_CONFIG_SETTINGS_H

#include "node/base/addr.h"
#include "node/base/buf.h"
#include "node/base/errors.h"
#include "node/base/flag_repeats.h"
#include "node/base/log.h"
#include "node/base/reference.h"
#include "node/net/outbound_proxy.h"
#include "node/vip/address_policy.h"

enum {
    SETTINGS_LIST_MAX = 64,          /* elements of a list */
    SETTINGS_FILE_MAX = 1024 * 1024, /* bytes of the file */
    SETTINGS_LABELS_TEXT_MAX = 4096, /* "a=b,c=d" */
};

struct text_list {
    char *items[SETTINGS_LIST_MAX]; /* owned */
    size_t count;
};

/* Every pointer is owned and never NULL once settings_load succeeded ("" is unset). */
struct settings {
    char *node_name;
    char *node_labels; /* "zone=a,rack=7" */
    char *data_dir;
    struct text_list socket_folders;
    char *upgrade_socket;        /* empty: none */
    uint32_t workers;            /* 0: one per CPU */
    uint32_t drain_delay_ms;     /* not ready, but still accepting, before a stop */
    uint32_t drain_timeout_ms;   /* for what is in flight at a stop */
    uint32_t upgrade_timeout_ms; /* for the connections of the old process */
    uint32_t join_wait_ms;       /* then a node serves its stored configuration without a peer */
    uint32_t capacity;           /* weight in placement */
    uint32_t owner_join_ms;      /* ready for so long before it owns hosts */
    uint32_t owner_loss_ms;      /* dead for so long before it does not */
    uint32_t adaptive_window_ms;
    uint64_t adaptive_bytes;

    struct text_list listen_http;
    struct text_list listen_https;    /* where clients speak TLS */
    char *tls_key_log;                /* file for debugging; "": none */
    struct text_list listen_tcp;      /* IP addresses on which ports of TcpRoutes open */
    struct text_list listen_dns;      /* addresses, or only "auto" */
    char *listen_cluster;             /* "": host of cluster_bind, any port */
    uint32_t listen_cluster_udp_port; /* 0: automatic */
    struct text_list public_ports;    /* "LOCAL:PUBLIC" */
    struct text_list proxy_trusted;   /* networks whose connections begin with a PROXY header */
    uint64_t connections_max;         /* client connections of the node; 0: from the file limit */

    char *cluster_bind;
    char *cluster_beat_bind; /* "": host of cluster_bind, any port */
    char *cluster_advertise; /* "": as bound */
    struct text_list cluster_join;
    char *cluster_bootstrap_node;  /* "": any node may start a new cluster */
    char *api_only;                /* "true" or "false" */
    char *cluster_force_bootstrap; /* "true" or "false" */
    char *cluster_key_file;
    char *cluster_profile; /* of gossip_profile */

    struct text_list vip_command; /* a program and its arguments; empty: none */
    uint32_t vip_command_timeout_ms;
    struct text_list vip_networks; /* empty: all are permitted */
    struct text_list vip_interfaces;
    struct text_list acme_dns_command; /* likewise */
    uint32_t acme_dns_command_timeout_ms;

    char *admin_unix;
    char *admin_listen;
    char *admin_tls_certificate; /* PEM file; "": see self_signed */
    char *admin_tls_key;
    char *admin_tls_self_signed; /* "true" or "false" */
    char *admin_tls_shared;      /* "true" or "false" */
    char *admin_tls_client_ca;   /* "": clients show no certificates */
    char *admin_tls_client_role; /* "viewer", "editor", "admin" */
    char *monitoring_listen;

    char *outbound_proxy; /* "": none */
    struct text_list outbound_no_proxy;

    char *landlock; /* "true" or "false" */
    struct text_list landlock_read_paths;
    struct text_list landlock_write_paths;

    char *log_level;
    char *log_format;
    char *log_access;
    char *log_access_format;

    struct flag_repeats repeats;
    bool repeats_list;   /* one of the repeated flags takes a list */
    bool repeats_config; /* only the first --config is read */
    bool check_only;     /* --check */
    bool show_version;   /* --version */
    bool show_help;      /* --help, --reference */
    bool dev;            /* --dev */
    bool isolated;       /* the data folder was restored with --isolated; see
                            node/control/config/isolation.h */
    enum reference_format help_format;
    int argc; /* the arguments of settings_load, borrowed */
    char **argv;
    const char *config_path; /* borrowed; NULL without a file */
};

/* What the strings mean. */
struct settings_resolved {
    struct addr http[SETTINGS_LIST_MAX];
    struct addr https[SETTINGS_LIST_MAX];
    struct addr tcp[SETTINGS_LIST_MAX]; /* port 0 */
    struct addr dns[SETTINGS_LIST_MAX];
    size_t dns_count;                            /* 0 with is_dns_automatic */
    bool is_dns_automatic;                       /* listen.dns is "auto" */
    uint16_t public_ports[SETTINGS_LIST_MAX][2]; /* local, public */
    struct addr cluster_bind;
    struct addr hop;               /* where other nodes hand over traffic; its port may be 0 */
    struct addr hop_advertise;     /* what they connect to; never the any-address, the same port */
    uint16_t hop_udp_port;         /* 0: the number that `hop` gets */
    struct addr cluster_beat;      /* where beats for virtual addresses arrive; its port may be 0 */
    struct addr cluster_advertise; /* never the any-address */
    struct addr cluster_join[SETTINGS_LIST_MAX];
    size_t cluster_join_count; /* names are not among them: peers.h */
    struct addr admin_listen;  /* unset: none */
    bool admin_tls;            /* admin_listen speaks TLS */
    bool admin_tls_shared;
    struct addr monitoring_listen; /* unset: none */
    struct cidr vip_networks[SETTINGS_LIST_MAX];
    struct outbound_proxy outbound; /* borrows from the settings */
    enum log_level log_level;
    bool log_json;
    bool access_combined; /* the access log, instead of JSON */
};

/*
 * Read flags, environment and the file that --config or SKEIN_CONFIG names. Nothing is left to free
 * on failure. RC_INVALID: a setting is wrong; RC_IO: the file cannot be read. The text says which
 * setting, where it came from and what would be accepted.
 */
MUST_CHECK int settings_load(int argc, char **argv, struct settings *ret_settings,
                             struct err_info *err);

/* Parse addresses, resolve names of peers (blocks; start-up only), check enumerations. */
MUST_CHECK int settings_resolve(const struct settings *settings,
                                struct settings_resolved *ret_resolved, struct err_info *err);

/* The source address of packets to the peer, or of the default route if the peer is unset, with the
 * peer's port. No packet is sent. False: there is no route. */
bool settings_detect_address(const struct addr *peer, struct addr *ret_addr);

/* Borrows from both arguments. */
struct address_policy settings_address_policy(const struct settings *settings,
                                              const struct settings_resolved *resolved);

void settings_deinit(struct settings *settings);

/* Appends the names of the settings that differ, separated by ", ". Returns false if none does. */
bool settings_diff(const struct settings *one, const struct settings *other, struct buf *names);

/* The table as text for --help; to be freed with mem_free. */
char *settings_help(enum reference_format format);

/* Whether the data folder has a database, which means that the node has run before. */
bool settings_has_database(const struct settings *settings);

bool settings_api_only(const struct settings *settings);

/* Whether cluster.profile accepts the name. */
bool settings_has_profile(const char *name);

#endif
