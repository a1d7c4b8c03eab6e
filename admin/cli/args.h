/*
 * The command line of skeinctl as words and options.
 *
 * Options may stand anywhere; "--" ends them. "--name value", "--name=value", "-n value" and
 * "-nvalue" are the same, flags may be joined ("-Ah"). Pure; strings are borrowed from argv.
 */
#ifndef SKEIN_ADMIN_CLI_ARGS_H
#define SKEIN_ADMIN_CLI_ARGS_H

#include "node/base/errors.h"
#include "node/base/flag_repeats.h"
#include "proto/codec/near.h"

enum {
    ARGS_WORDS_MAX = 1024, /* shell globs may name many objects */
    ARGS_FILES_MAX = 256,
    ARGS_HEADERS_MAX = 100,
    ARGS_DIRS_MAX = 16,
    ARGS_ACCEPTED_MAX = 256,
    ARGS_MAPPINGS_MAX = 16,
    ARGS_PURGES_MAX = 1024,
};

enum output_form {
    OUTPUT_UNSET = 0, /* the command's own default */
    OUTPUT_TABLE,
    OUTPUT_JSON,
    OUTPUT_YAML,
    OUTPUT_NAME,
};

/* One bit per option: which a command accepts, and which were given. */
__extension__ typedef unsigned __int128 option_set;
#define OPTION_BIT(number) ((option_set)1 << (number))

#define OPTION_CONTEXT    OPTION_BIT(64)
#define OPTION_PATCH      OPTION_BIT(65)
#define OPTION_PATCH_FILE OPTION_BIT(66)
#define OPTION_TYPE       OPTION_BIT(67)
#define OPTION_WEIGHT     OPTION_BIT(68)
#define OPTION_REASON     OPTION_BIT(69)
#define OPTION_TIMEOUT    OPTION_BIT(70)
#define OPTION_ZONE       OPTION_BIT(75)
#define OPTION_FOR        OPTION_BIT(76)

#define OPTION_CHECK_PATH    OPTION_BIT(47)
#define OPTION_SUCCESSES     OPTION_BIT(48)
#define OPTION_DRAIN_TIMEOUT OPTION_BIT(51)

#define OPTION_SEVERITY   OPTION_BIT(71)
#define OPTION_CODE       OPTION_BIT(72)
#define OPTION_CODES      OPTION_BIT(73)
#define OPTION_QUIET      OPTION_BIT(74)
#define OPTION_NAGIOS     OPTION_BIT(77)
#define OPTION_OPEN       OPTION_BIT(78)
#define OPTION_NO_CHANGES OPTION_BIT(79)

#define OPTION_ENDPOINT_TLS OPTION_BIT(89)

#define OPTION_SITE       OPTION_BIT(87)
#define OPTION_CLUSTER_CA OPTION_BIT(88)
#define OPTION_ACME       OPTION_BIT(90)
#define OPTION_ACME_CA    OPTION_BIT(91)
#define OPTION_ACME_EMAIL OPTION_BIT(92)
#define OPTION_BASIC_AUTH OPTION_BIT(93)
#define OPTION_HTPASSWD   OPTION_BIT(94)
#define OPTION_GUARD      OPTION_BIT(80)
#define OPTION_DETACH     OPTION_BIT(81)
#define OPTION_REFUSALS   OPTION_BIT(119)

#define OPTION_UNDO_PROTECTION OPTION_BIT(118)

#define OPTIONS_GUARD (OPTION_GUARD | OPTION_DETACH | OPTION_REFUSALS | OPTION_UNDO_PROTECTION)

#define OPTION_HELP           OPTION_BIT(0)
#define OPTION_SERVER         OPTION_BIT(1)
#define OPTION_OUTPUT         OPTION_BIT(2)
#define OPTION_NAMESPACE      OPTION_BIT(3)
#define OPTION_ALL_NAMESPACES OPTION_BIT(4)
#define OPTION_SELECTOR       OPTION_BIT(5)
#define OPTION_FILE           OPTION_BIT(6)
#define OPTION_DRY_RUN        OPTION_BIT(7)
#define OPTION_WAIT           OPTION_BIT(8)
#define OPTION_OUT            OPTION_BIT(9)
#define OPTION_SINCE          OPTION_BIT(10)
#define OPTION_VERSION        OPTION_BIT(11)
#define OPTION_IN_PARTS       OPTION_BIT(12)
#define OPTION_REVOKE         OPTION_BIT(13)
#define OPTION_FORCE          OPTION_BIT(14)
#define OPTION_KEEP           OPTION_BIT(15)
#define OPTION_DATA_DIR       OPTION_BIT(16)
#define OPTION_ACK            OPTION_BIT(17)
#define OPTION_TOKEN          OPTION_BIT(18)
#define OPTION_TOKEN_FILE     OPTION_BIT(19)
#define OPTION_CA             OPTION_BIT(20)
#define OPTION_INSECURE       OPTION_BIT(21)
#define OPTION_CERT           OPTION_BIT(22)
#define OPTION_KEY            OPTION_BIT(23)
#define OPTION_ROLE           OPTION_BIT(24)
#define OPTION_EXPIRES        OPTION_BIT(25)
#define OPTION_DESCRIPTION    OPTION_BIT(26)
#define OPTION_LIMIT          OPTION_BIT(27)
#define OPTION_USER           OPTION_BIT(28)
#define OPTION_NODE           OPTION_BIT(29)
#define OPTION_HEADER         OPTION_BIT(30)
#define OPTION_METHOD         OPTION_BIT(31)
#define OPTION_CLIENT         OPTION_BIT(32)
#define OPTION_LISTENER       OPTION_BIT(55)
#define OPTION_EVERY          OPTION_BIT(33)
#define OPTION_NAME           OPTION_BIT(34)
#define OPTION_PATH           OPTION_BIT(35)
#define OPTION_TLS            OPTION_BIT(36)
#define OPTION_ADVERTISE      OPTION_BIT(37)
#define OPTION_KEY_FILE       OPTION_BIT(38)
#define OPTION_CONFIG_DIR     OPTION_BIT(39)
#define OPTION_CLIENT_CERT    OPTION_BIT(40)
#define OPTION_CLIENT_KEY     OPTION_BIT(41)
#define OPTION_REFERENCE      OPTION_BIT(42)
#define OPTION_DOMAIN         OPTION_BIT(43)
#define OPTION_ALL_NODES      OPTION_BIT(44)
#define OPTION_WAF_BACKEND    OPTION_BIT(97)
#define OPTION_STREAM_MAPS    OPTION_BIT(86)
#define OPTION_FILES_FROM     OPTION_BIT(45)
#define OPTION_ALLOW_DIR      OPTION_BIT(46)
#define OPTION_ACK_TIMEOUT    OPTION_BIT(49)
#define OPTION_TROUBLED       OPTION_BIT(50)
#define OPTION_ISOLATED       OPTION_BIT(53)
#define OPTION_BACKUP         OPTION_BIT(54)
#define OPTION_RECURSIVE      OPTION_BIT(56)
#define OPTION_PRUNE          OPTION_BIT(57)
#define OPTION_STRICT         OPTION_BIT(58)
#define OPTION_YES            OPTION_BIT(59)
#define OPTION_TO             OPTION_BIT(60)
#define OPTION_CLEAR          OPTION_BIT(61)
#define OPTION_CHECK_VERSIONS OPTION_BIT(62)
#define OPTION_ADOPT          OPTION_BIT(63)

#define OPTION_ADMIN_LISTEN      OPTION_BIT(95)
#define OPTION_MONITORING_LISTEN OPTION_BIT(96)
#define OPTION_PROFILE           OPTION_BIT(100)
#define OPTION_RESPONSE_HEADER   OPTION_BIT(98)
#define OPTION_RESPONSE_STATUS   OPTION_BIT(99)

#define OPTION_PASSWORD_FILE OPTION_BIT(120)
#define OPTION_CURRENT       OPTION_BIT(117)
#define OPTION_NEXT          OPTION_BIT(121)
#define OPTION_REQUEST       OPTION_BIT(122)

#define OPTION_SHARED           OPTION_BIT(123)
#define OPTION_START            OPTION_BIT(124)
#define OPTION_CHECK            OPTION_BIT(125)
#define OPTION_VIRTUAL_ADDRESS  OPTION_BIT(126)
#define OPTION_VIRTUAL_NETWORKS OPTION_BIT(102)
#define OPTION_ADMIN_TOKEN_FILE OPTION_BIT(127)

#define OPTION_HEALTH_CHECK OPTION_BIT(115)

#define OPTION_BY             OPTION_BIT(108)
#define OPTION_ROUTE          OPTION_BIT(109)
#define OPTION_DOCKER         OPTION_BIT(104)
#define OPTION_ENTRY_POINT    OPTION_BIT(105)
#define OPTION_ROUTED_NETWORK OPTION_BIT(106)

#define OPTION_WITHOUT_SECRETS OPTION_BIT(107)

#define OPTION_ACCEPT  OPTION_BIT(103)
#define OPTIONS_STRICT (OPTION_STRICT | OPTION_ACCEPT)

#define OPTION_PREFIX OPTION_BIT(110)
#define OPTION_TAG    OPTION_BIT(111)
#define OPTION_HOST   OPTION_BIT(112)
#define OPTION_ALL    OPTION_BIT(113)
#define OPTION_SOFT   OPTION_BIT(114)
#define OPTION_SOURCE OPTION_BIT(116)

/* Every command accepts these. */
#define OPTIONS_ALL                                                                                \
    (OPTION_HELP | OPTION_SERVER | OPTION_TOKEN | OPTION_TOKEN_FILE | OPTION_CA | OPTION_CONTEXT | \
     OPTION_INSECURE | OPTION_CERT | OPTION_KEY)

struct args {
    option_set given; /* OPTION_* */
    struct flag_repeats repeats;
    char unknown_option[NEAR_WORD_MAX]; /* at which args_parse has failed, or "" */
    const char *server;
    const char *context;
    const char *patch;
    const char *patch_file;
    const char *type;
    const char *weight;
    const char *zone;
    const char *reason;
    const char *duration;
    const char *severity;
    const char *code;
    const char *source;
    const char *timeout;
    const char *check_path, *successes, *drain_timeout;
    enum output_form output;
    bool wide; /* OUTPUT_TABLE with all columns that there are */
    const char *namespace_;
    const char *selector;
    uint64_t ack_timeout_ms; /* 0: not given */
    const char *ack;
    const char *guard;
    const char *accepted[ARGS_ACCEPTED_MAX]; /* the values of --accept */
    size_t accepted_count;
    uint32_t accepted_warnings; /* the same as bits, except for import; see args_check */
    const char *out;
    const char *since;
    const char *to;
    const char *token;
    const char *token_file;
    const char *ca;
    const char *cert;
    const char *key;
    const char *role;
    const char *expires;
    const char *keep;
    const char *description;
    const char *limit;
    const char *user;
    const char *node;
    const char *data_dir;
    const char *backup;
    const char *method;
    const char *client;
    const char *listener;
    const char *every;
    const char *by;
    const char *health_check;
    const char *route;
    const char *name;
    const char *path;
    const char *endpoint_ca, *endpoint_name, *endpoint_verify;
    const char *acme_ca;
    const char *acme_email;
    const char *basic_auth;
    const char *htpasswd;
    const char *password_file;
    const char *advertise;
    const char *admin_listen;
    const char *monitoring_listen;
    const char *profile;
    const char *virtual_address;
    const char *virtual_networks;
    const char *admin_token_file;
    const char *key_file;
    const char *config_dir;
    const char *client_cert;
    const char *client_key;
    const char *reference;
    const char *domain;
    const char *files_from;
    const char *waf_backend;
    const char *engine, *machine, *machine_address, *linger;
    const char *entry_points[ARGS_MAPPINGS_MAX];
    size_t entry_point_count;
    const char *routed_networks[ARGS_MAPPINGS_MAX];
    size_t routed_network_count;
    const char *tcp_services, *udp_services;
    const char *allowed_dirs[ARGS_DIRS_MAX];
    size_t allowed_dir_count;
    const char *host;
    const char *prefixes[ARGS_PURGES_MAX];
    size_t prefix_count;
    const char *tags[ARGS_PURGES_MAX];
    size_t tag_count;
    const char *headers[ARGS_HEADERS_MAX]; /* "Name: value" */
    size_t header_count;
    const char *response_headers[ARGS_HEADERS_MAX];
    size_t response_header_count;
    const char *response_status;
    const char *files[ARGS_FILES_MAX];
    size_t file_count;
    const char *words[ARGS_WORDS_MAX]; /* the command first */
    size_t word_count;
};

/* argv[0] is skipped. RC_INVALID with a text that names the option and what would be accepted. */
MUST_CHECK int args_parse(int argc, char **argv, struct args *ret_args, struct err_info *err);

/* Returns RC_INVALID with a text about `unknown_option` that suggests only an accepted option. */
int args_refuse_unknown(const struct args *args, option_set accepted, struct err_info *err);

/* RC_INVALID, naming the option, unless every option given is among the accepted. It also
 * reads the kinds of warnings in --accept. */
MUST_CHECK int args_check(struct args *args, option_set accepted, const char *command,
                          struct err_info *err);

/* The accepted options by index, as "--name"; NULL: there are no more. */
const char *args_option(option_set accepted, size_t idx);

/* What the option word takes from the next one, as help has it ("FILE"); NULL: it is none, or takes
 * nothing. */
const char *args_wants(const char *word);

/* Lists the accepted options. */
struct reference;
void args_help(option_set accepted, struct reference *doc);

#endif
