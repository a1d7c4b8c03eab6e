/*
 * The keywords of HAProxy 1.5 to 3.2, and which of them an import may leave out.
 *
 * A keyword is harmless only if it cannot affect routing, health, access or what the endpoint
 * receives. Whatever this file does not list is an error.
 */
#include "admin/import/haproxy/config.h"

#define FRONT  KEYWORD_FRONTEND
#define BACK   KEYWORD_BACKEND
#define BOTH   (KEYWORD_FRONTEND | KEYWORD_BACKEND)
#define HTTP   KEYWORD_HTTP
#define ADDS   KEYWORD_ADDS
#define OWN    (KEYWORD_ADDS | KEYWORD_NO_DEFAULTS)
#define CLOSES KEYWORD_CLOSES
#define CHECK  (KEYWORD_BACKEND | KEYWORD_CHECK)

#define SILENT KEYWORD_SILENT

#define HARMLESS  IMPORT_TUNING
#define ON_DEMAND IMPORT_NOTE
#define ESSENTIAL IMPORT_ERROR

static const struct keyword keywords[] = {
    /* The process, its resources, logs and libraries. */
    {"global", NULL, HARMLESS, 0,
     "anonkey busy-polling chroot close-spread-time cluster-secret cpu-map cpu-policy cpu-set "
     "daemon debug debug. default-path description expose-deprecated-directives "
     "expose-experimental-directives external-check fd-hard-limit force-cfg-parser-pause gid grace "
     "group h1-case-adjust h1-case-adjust-file h2-workaround-bogus-websocket-clients "
     "hard-stop-after httpclient. insecure-fork-wanted insecure-setuid-wanted limited-quic "
     "localpeer log log-send-hostname log-tag lua-prepend-path master-worker max-spread-checks "
     "maxcompcpuusage maxcomprate maxconn maxconnrate maxpipes maxsessrate maxsslconn maxsslrate "
     "maxzlibmem mworker-max-reloads nbproc nbthread no-memory-trimming no-quic node noepoll "
     "noevports nogetaddrinfo nokqueue nopoll noreuseport nosepoll nosplice numa-cpu-mapping "
     "ocsp-update. pidfile pp2-never-send-local prealloc-fd profiling. quiet server-state-base "
     "server-state-file set-dumpable spread-checks stats stats-file strict-limits thread-group "
     "thread-groups thread-hard-limit trace tune. uid ulimit-n unix-bind user "
     "warn-blocked-traffic-after zero-warning 51degrees- deviceatlas- wurfl- "
     "h1-accept-payload-with-any-method h1-do-not-close-on-insecure-transfer-encoding "
     "http-err-codes http-fail-codes dns-accept-family",
     NULL},
    {"global", NULL, HARMLESS, 0,
     "ssl-default-bind-ciphers ssl-default-bind-ciphersuites ssl-default-bind-client-sigalgs "
     "ssl-default-bind-curves ssl-default-bind-sigalgs ssl-default-server-ciphers "
     "ssl-default-server-ciphersuites ssl-default-server-client-sigalgs ssl-default-server-curves "
     "ssl-default-server-options ssl-default-server-sigalgs ssl-dh-param-file ssl-engine "
     "ssl-mode-async ssl-propquery ssl-provider ssl-provider-path ssl-security-level",
     "the TLS profile chooses the algorithms"},
    {"global", NULL, HARMLESS, 0,
     "ca-base crt-base key-base issuers-chain-path ssl-load-extra-del-ext ssl-load-extra-files "
     "ssl-skip-self-issued-ca acme.",
     NULL},
    {"global", NULL, ESSENTIAL, 0,
     "lua-load lua-load-per-thread harden. set-var set-var-fmt setenv presetenv resetenv unsetenv "
     "ssl-default-bind-options ssl-server-verify",
     NULL},

    /* Sections that matter only through the lines of a proxy that refer to them. */
    {"resolvers", NULL, HARMLESS, 0,
     "nameserver parse-resolv-conf accepted_payload_size hold resolve_retries timeout "
     "resolution_pool_size",
     NULL},
    {"peers", NULL, HARMLESS, 0,
     "bind default-bind default-server disabled enabled log peer server shards table", NULL},
    {"cache", NULL, HARMLESS, 0,
     "total-max-size max-object-size max-age process-vary max-secondary-entries", NULL},
    {"program", NULL, HARMLESS, 0, "command user group option", NULL},
    {"mailers", NULL, HARMLESS, 0, "mailer timeout", NULL},
    {"ring", NULL, HARMLESS, 0, "backing-file description format maxlen server size timeout", NULL},
    {"traces", NULL, HARMLESS, 0, "trace", NULL},
    {"log-profile", NULL, HARMLESS, 0, "log-tag on", NULL},
    {"acme", NULL, HARMLESS, 0, "account-key bits challenge contact curves directory keytype map",
     NULL},
    {"crt-store", NULL, HARMLESS, 0, "crt-base key-base load", NULL},
    {"http-errors", NULL, HARMLESS, 0, "errorfile", NULL},
    {"userlist", NULL, HARMLESS, 0, "user group", NULL},
    {"fcgi-app", NULL, HARMLESS, 0,
     "acl docroot index log-stderr option pass-header path-info set-param", NULL},
    {"log-forward", NULL, HARMLESS, 0, "backlog log maxconn option timeout", NULL},
    {"log-forward", NULL, ESSENTIAL, 0, "bind dgram-bind", "Skein does not relay syslog"},

    /* Options. */
    {"proxy", "option", HARMLESS, BOTH | SILENT,
     "clitcpka srvtcpka tcpka http-keep-alive http-use-htx http-no-delay splice-auto "
     "splice-request splice-response tcp-smart-accept tcp-smart-connect",
     NULL},
    {"proxy", "option", HARMLESS, BOTH,
     "contstats dontlog-normal dontlognull http-ignore-probes log-health-checks "
     "log-separate-errors logasap socket-stats abortonclose disable-h2-upgrade "
     "http-buffer-request idle-close-on-response independent-streams independant-streams nolinger "
     "prefer-last-server",
     NULL},
    {"proxy", "option", HARMLESS, BOTH | KEYWORD_NO_NEGATION, "httplog httpslog tcplog", NULL},
    {"proxy", "option", HARMLESS, BOTH,
     "httpclose forceclose http-server-close http-pretend-keepalive http-use-proxy-header",
     "Skein keeps connections alive"},
    {"proxy", "option", IMPORT_PROTOCOL, FRONT | HTTP,
     "accept-invalid-http-request accept-unsafe-violations-in-http-request",
     "Skein refuses malformed messages, but accepts UTF-8 in a URL without this option"},
    {"proxy", "option", ON_DEMAND, BOTH,
     "accept-invalid-http-response accept-unsafe-violations-in-http-response", NULL},
    {"proxy", "option", ON_DEMAND, BOTH | HTTP | KEYWORD_NO_NEGATION, "forwardfor", NULL},
    {"proxy", "option", ON_DEMAND, BOTH | HTTP, "http-restrict-req-hdr-names", NULL},
    {"proxy", "option", ESSENTIAL, BOTH | HTTP | CLOSES, "originalto http-tunnel http_proxy", NULL},
    {"proxy", "option", ESSENTIAL, FRONT | HTTP | CLOSES,
     "h1-case-adjust-bogus-client http-drop-response-trailers", NULL},
    {"proxy", "option", ESSENTIAL, BACK | HTTP,
     "checkcache forwarded h1-case-adjust-bogus-server http-drop-request-trailers", NULL},
    {"proxy", "option", ESSENTIAL, BACK, "allbackups persist redispatch transparent", NULL},
    {"proxy", "option", ESSENTIAL, CHECK | KEYWORD_CHECK_TYPE | KEYWORD_NO_NEGATION,
     "httpchk tcp-check external-check ldap-check mysql-check pgsql-check redis-check smtpchk "
     "spop-check ssl-hello-chk",
     NULL},

    /* Timeouts. */
    {"proxy", "timeout", ON_DEMAND, BOTH,
     "check client client-fin connect queue server server-fin tunnel", NULL},
    {"proxy", "timeout", IMPORT_TIMEOUTS, FRONT, "client-hs",
     "see timeouts.clientHeader of Settings"},
    {"proxy", "timeout", IMPORT_TIMEOUTS, FRONT | HTTP, "http-request",
     "see timeouts.clientHeader of Settings"},
    {"proxy", "timeout", IMPORT_TIMEOUTS, FRONT | HTTP, "http-keep-alive",
     "see timeouts.keepAlive of Settings"},
    {"proxy", "timeout", HARMLESS, BOTH, "tarpit", NULL},

    /* Other keywords of proxies. */
    {"proxy", "stats", HARMLESS, BOTH,
     "admin auth enable hide-version http-request realm refresh scope show-desc show-legends "
     "show-modules show-node show-version uri",
     NULL},
    {"proxy", "tcp-request", HARMLESS, BOTH, "inspect-delay", NULL},
    {"proxy", "tcp-response", HARMLESS, BOTH, "inspect-delay", NULL},
    {"proxy", "tcp-request", ESSENTIAL, FRONT | ADDS, "connection session", NULL},
    {"proxy", "tcp-request", ESSENTIAL, BOTH | ADDS, "content", NULL},
    {"proxy", "tcp-response", ESSENTIAL, BACK | ADDS, "content", NULL},
    {"proxy", NULL, HARMLESS, BOTH | SILENT, "description id guid", NULL},
    {"proxy", NULL, HARMLESS, BOTH,
     "backlog bind-process capture clitcpka-cnt clitcpka-idle clitcpka-intvl declare "
     "dynamic-cookie-key email-alert error-log-format fullconn grace http-reuse log log-format "
     "log-format-sd log-steps log-tag max-keep-alive-queue max-session-srv-conns quic-initial "
     "srvtcpka-cnt srvtcpka-idle srvtcpka-intvl stick-table unique-id-format",
     NULL},
    {"proxy", NULL, IMPORT_HEALTH, BACK, "load-server-state-from-file server-state-file-name",
     "the cluster stores the state of endpoints"},
    {"proxy", NULL, IMPORT_LIMITS, FRONT, "rate-limit",
     "clients queue only at listen.maxConnections of a node"},
    {"proxy", NULL, IMPORT_LIMITS, FRONT, "maxconn",
     "clients queue only at listen.maxConnections of a node, or at the maxconn of a server"},
    {"proxy", NULL, IMPORT_STATUS, BOTH | HTTP | ADDS, "errorloc errorloc302 errorloc303",
     "see errorPages of a Route or of Settings"},
    {"proxy", NULL, ON_DEMAND, BOTH,
     "acl compression default-server default_backend disabled enabled errorfile errorfiles mode "
     "http-error unique-id-header",
     NULL},
    {"proxy", NULL, ESSENTIAL, FRONT | CLOSES, "monitor-net", NULL},
    {"proxy", NULL, ESSENTIAL, FRONT | HTTP, "monitor-uri", NULL},
    {"proxy", NULL, ESSENTIAL, FRONT | OWN, "bind crt ssl-f-use use_backend", NULL},
    {"proxy", NULL, ESSENTIAL, FRONT | OWN | HTTP, "monitor", NULL},
    {"proxy", NULL, ESSENTIAL, BACK,
     "balance hash-balance-factor hash-preserve-affinity hash-type persist retries retry-on source "
     "transparent",
     NULL},
    {"proxy", NULL, ESSENTIAL, BACK | HTTP, "cookie appsession http-send-name-header", NULL},
    {"proxy", NULL, ESSENTIAL, BACK | OWN,
     "dispatch force-persist ignore-persist server server-template stick use-fcgi-app use-server",
     NULL},
    {"proxy", NULL, ESSENTIAL, CHECK | ADDS, "http-check tcp-check external-check", NULL},
    {"proxy", NULL, ESSENTIAL, BOTH | OWN, "filter", NULL},
    {"proxy", NULL, ESSENTIAL, BOTH | ADDS | HTTP, "http-request http-response http-after-response",
     NULL},
    {"proxy", NULL, ESSENTIAL, BOTH | OWN | HTTP | CLOSES, "reqipass reqisetbe reqpass reqsetbe",
     NULL},
    {"proxy", NULL, ESSENTIAL, BOTH | OWN | HTTP,
     "block redirect reqadd reqallow reqdel reqdeny reqiallow reqidel reqideny reqirep reqitarpit "
     "reqrep reqtarpit rspadd rspdel rspdeny rspidel rspideny rspirep rsprep",
     NULL},
};

/* The options of a bind line that bind_options.c does not read. The head tells whether an
 * option has a value. */
static const struct keyword bind_keywords[] = {
    {"bind", NULL, HARMLESS, SILENT, "no-ca-names", NULL},
    {"bind", "value", HARMLESS, SILENT, "name id guid-prefix label", NULL},
    {"bind", NULL, HARMLESS, 0,
     "defer-accept tfo allow-0rtt prefer-client-ciphers quic-force-retry", NULL},
    {"bind", "value", HARMLESS, 0,
     "backlog cc gid group idle-ping maxconn mode mss nice npn process quic-cc-algo quic-socket "
     "shards tcp-ut thread tls-ticket-keys uid user ocsp ocsp-update issuer sctl",
     NULL},
    {"bind", "value", HARMLESS, 0, "ciphers ciphersuites client-sigalgs curves ecdhe sigalgs",
     "the TLS profile chooses the algorithms"},
    {"bind", NULL, ESSENTIAL, 0, "generate-certificates", NULL},
    {"bind", "value", ESSENTIAL, 0, "interface", "bind the IP addresses of the interface instead"},
    {"bind", "value", ESSENTIAL, 0, "ca-ignore-err crt-ignore-err",
     "see the policy Unverified of tls.clientAuth"},
    {"bind", "value", ESSENTIAL, 0,
     "accept-netscaler-cip ca-sign-file ca-sign-pass namespace nbconn tcp-md5sig", NULL},
};

static bool is_named(const char *text, const char *names)
{
    size_t text_len = strlen(text);
    while (*names != '\0') {
        size_t len = strcspn(names, " ");
        bool is_prefix = names[len - 1] == '.' || names[len - 1] == '-';
        if ((is_prefix ? text_len > len : text_len == len) && memcmp(text, names, len) == 0) {
            return true;
        }
        names += len + (names[len] == ' ');
    }
    return false;
}

const struct keyword *hap_keyword(const char *section, const char *first, const char *second)
{
    section = among(section, "defaults frontend listen backend") ? "proxy" : section;
    for (size_t i = 0; i < ARRAY_LEN(keywords); i++) {
        const struct keyword *row = &keywords[i];
        if (same(row->sections, section) && (row->head == NULL || same(row->head, first)) &&
            is_named(row->head != NULL ? second : first, row->names)) {
            return row;
        }
    }
    return NULL;
}

const struct keyword *hap_bind_keyword(const char *name, bool *ret_has_value)
{
    for (size_t i = 0; i < ARRAY_LEN(bind_keywords); i++) {
        if (is_named(name, bind_keywords[i].names)) {
            *ret_has_value = bind_keywords[i].head != NULL;
            return &bind_keywords[i];
        }
    }
    *ret_has_value = false;
    return NULL;
}

size_t hap_fixed_words(const char *first)
{
    static const char *const by_count[] = {
        [2] =
            "acl balance bind ca-base compression cookie crt-base default_backend errorfiles "
            "filter group http-after-response http-check http-request http-response "
            "http-send-name-header max-age max-object-size mode monitor-uri option process-vary "
            "retries source ssl-default-bind-ciphers ssl-default-bind-ciphersuites "
            "ssl-default-bind-curves ssl-default-server-ciphers ssl-server-verify stats tcp-check "
            "total-max-size tune.bufsize tune.http.maxhdr unique-id-format unique-id-header user",
        [3] = "errorfile hold nameserver presetenv server setenv stick tcp-request timeout",
        [4] = "server-template",
    };
    size_t count = ARRAY_LEN(by_count) - 1;
    while (count > 1 && !among(first, by_count[count])) {
        count--;
    }
    return count;
}
