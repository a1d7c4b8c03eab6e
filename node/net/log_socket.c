/*
 * Parses the address of a log receiver, and keeps a datagram socket connected to it.
 */
#include "node/net/log_socket.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/base/url.h"
#include "node/base/user_text.h"

#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum {
    SYSLOG_PORT = 514,
    FACILITY_LOCAL0 = 16,
    RESOLVE_EVERY_MS = 30000,
    RESOLVE_RETRY_MS = 5000,
    UNIX_PATH_MAX_LEN = sizeof(((struct sockaddr_un *)NULL)->sun_path) - 1,
};

/* ---- parsing ---- */

static bool has_scheme(const char *text, const char *scheme)
{
    size_t len = strlen(scheme);
    return strncasecmp(text, scheme, len) == 0 && (text[len] == '\0' || text[len] == ':');
}

bool log_target_is_socket(const char *text)
{
    struct stat info;
    if (stat(text, &info) == 0 && !S_ISDIR(info.st_mode)) {
        /* /dev/stdout and /proc/self/fd/1 are stream sockets under a service manager. */
        return S_ISSOCK(info.st_mode) && strncmp(text, "/dev/std", strlen("/dev/std")) != 0 &&
               strstr(text, "/fd/") == NULL;
    }
    return has_scheme(text, "syslog") || has_scheme(text, "journald") ||
           strcmp(text, "/dev/log") == 0 ||
           strncmp(text + strspn(text, URL_NAME_CHARS), "://", strlen("://")) == 0;
}

static int parse_host(const char *text, struct log_target *target, struct err_info *err)
{
    bool is_ipv6 = text[0] == '[';
    const char *host = text + is_ipv6;
    size_t len = strspn(host, is_ipv6 ? URL_NAME_CHARS ":%" : URL_NAME_CHARS);
    bool good = len > 0 && len <= LOG_SERVER_MAX && (!is_ipv6 || host[len] == ']');
    const char *rest = good ? host + len + is_ipv6 : "";
    unsigned long port = SYSLOG_PORT;
    if (rest[0] != '\0') {
        good = rest[0] == ':' && rest[1 + strspn(rest + 1, "0123456789")] == '\0';
        port = strtoul(rest + 1, NULL, 10);
    }
    if (!good || port == 0 || port > UINT16_MAX) {
        return err_set(err, RC_INVALID,
                       "server: \"%.80s\" is not HOST, HOST:PORT, [IPV6]:PORT or the absolute path "
                       "of a socket",
                       text);
    }
    (void)snprintf(target->server, sizeof(target->server), "%.*s", (int)len, host);
    target->port = (uint16_t)port;
    return RC_OK;
}

static int parse_server(const char *text, struct log_target *target, struct err_info *err)
{
    text += strncmp(text, "unix:", strlen("unix:")) == 0 ? strlen("unix:") : 0;
    text += strncmp(text, "//", 2) == 0 ? 2 : 0;
    if (text[0] != '/') {
        return target->is_journal ? err_set(err, RC_INVALID,
                                            "server: journald needs the absolute path of a socket")
                                  : parse_host(text, target, err);
    }
    if (strlen(text) > UNIX_PATH_MAX_LEN) {
        return err_set(err, RC_INVALID, "server: the path of a socket has at most %d bytes",
                       UNIX_PATH_MAX_LEN);
    }
    (void)snprintf(target->server, sizeof(target->server), "%s", text);
    target->port = 0;
    return RC_OK;
}

static int parse_facility(const char *text, struct log_target *target, struct err_info *err)
{
    static const char *const names[] = {
        "kern",   "user",   "mail",     "daemon", "auth",   "syslog", "lpr",    "news",
        "uucp",   "cron",   "authpriv", "ftp",    "ntp",    "audit",  "alert",  "clock",
        "local0", "local1", "local2",   "local3", "local4", "local5", "local6", "local7"};
    for (unsigned i = 0; i < ARRAY_LEN(names); i++) {
        if (strcasecmp(text, names[i]) == 0) {
            target->facility = i;
            return RC_OK;
        }
    }
    return err_set(
        err, RC_INVALID,
        "facility: \"%.40s\" is not a syslog facility, such as daemon, user or local0 to local7",
        text);
}

static int parse_option(char *text, bool is_first, struct log_target *target, struct err_info *err)
{
    char *value = text;
    const char *name = strsep(&value, "=");
    if (value == NULL && is_first) {
        return parse_server(text, target, err);
    }
    if (value != NULL && strcmp(name, "server") == 0) {
        return parse_server(value, target, err);
    }
    if (value != NULL && strcmp(name, "facility") == 0) {
        return parse_facility(value, target, err);
    }
    if (value == NULL || strcmp(name, "tag") != 0) {
        return err_set(err, RC_INVALID,
                       "\"%.40s\" is not an option; accepted: server=ADDRESS, facility=NAME and "
                       "tag=NAME, separated by commas",
                       name);
    }
    size_t len = strspn(value, URL_NAME_CHARS);
    if (len == 0 || len > LOG_TAG_MAX || value[len] != '\0') {
        return err_set(err, RC_INVALID,
                       "tag: expected 1 to %d letters, digits, dots, dashes or underscores",
                       LOG_TAG_MAX);
    }
    memcpy(target->tag, value, len + 1);
    return RC_OK;
}

int log_target_parse(const char *text, struct log_target *ret_target, struct err_info *err)
{
    *ret_target = (struct log_target){.is_journal = has_scheme(text, "journald"),
                                      .facility = FACILITY_LOCAL0,
                                      .tag = "skein-access"};
    if (text[0] == '/') {
        return parse_server(text, ret_target, err);
    }
    if (!ret_target->is_journal && !has_scheme(text, "syslog")) {
        return err_set(err, RC_INVALID,
                       "\"%.80s\" is not supported; write syslog:server=HOST:PORT for UDP, or "
                       "syslog:server=/PATH for a Unix socket",
                       text);
    }
    int rc = parse_server(ret_target->is_journal ? "/run/systemd/journal/socket" : "/dev/log",
                          ret_target, err);
    const char *colon = strchr(text, ':');
    for (const char *at = colon; rc == RC_OK && at != NULL; at = strchr(at + 1, ',')) {
        char *option = user_text_trimmed(at + 1, strcspn(at + 1, ","));
        rc = parse_option(option, at == colon, ret_target, err);
        mem_free(option);
    }
    return rc;
}

/* ---- sending ---- */

void log_socket_init(struct log_socket *sender, const struct log_target *target)
{
    *sender = (struct log_socket){.target = *target, .fd = -1};
    if (target->port == 0) {
        struct sockaddr_un local = {.sun_family = AF_UNIX};
        memcpy(local.sun_path, target->server, strnlen(target->server, UNIX_PATH_MAX_LEN));
        memcpy(&sender->address, &local, sizeof(local));
        sender->address_len = sizeof(local);
        sender->resolve_at_ms = UINT64_MAX;
    }
}

void log_socket_close(struct log_socket *sender)
{
    if (sender->fd >= 0) {
        (void)close(sender->fd); /* a datagram socket has nothing to flush */
        sender->fd = -1;
    }
}

/* A failed lookup keeps the last address. IPv4 is preferred, as UDP cannot tell which one works. */
static void resolve(struct log_socket *sender)
{
    char port[8];
    (void)snprintf(port, sizeof(port), "%u", sender->target.port);
    const struct addrinfo hints = {.ai_socktype = SOCK_DGRAM, .ai_flags = AI_NUMERICSERV};
    struct addrinfo *found = NULL;
    bool good = getaddrinfo(sender->target.server, port, &hints, &found) == 0;
    sender->resolve_at_ms = time_mono_ms() + (good ? RESOLVE_EVERY_MS : RESOLVE_RETRY_MS);
    if (!good) {
        return;
    }
    const struct addrinfo *best = found;
    while (best->ai_family != AF_INET && best->ai_next != NULL) {
        best = best->ai_next;
    }
    memcpy(&sender->address, best->ai_addr, best->ai_addrlen);
    sender->address_len = best->ai_addrlen;
    freeaddrinfo(found);
    log_socket_close(sender);
}

static int send_once(struct log_socket *sender, const char *bytes, size_t len, int wait_ms)
{
    if (sender->fd < 0) {
        sender->fd =
            socket(sender->address.ss_family, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        if (sender->fd < 0 || connect(sender->fd, (const struct sockaddr *)&sender->address,
                                      sender->address_len) != 0) {
            return errno;
        }
    }
    struct pollfd room = {.fd = sender->fd, .events = POLLOUT};
    while (send(sender->fd, bytes, len, MSG_NOSIGNAL) < 0) {
        if (errno != EAGAIN) {
            return errno;
        }
        if (poll(&room, 1, wait_ms) <= 0) {
            return EAGAIN;
        }
    }
    /* ICMP reports that this datagram or an earlier one found no receiver. */
    int error = 0;
    socklen_t size = sizeof(error);
    if (sender->target.port != 0) {
        (void)getsockopt(sender->fd, SOL_SOCKET, SO_ERROR, &error, &size);
    }
    return error;
}

int log_socket_send(struct log_socket *sender, const char *bytes, size_t len, int wait_ms)
{
    if (time_mono_ms() >= sender->resolve_at_ms) {
        resolve(sender);
    }
    if (sender->address_len == 0) {
        return ENXIO;
    }
    bool was_connected = sender->fd >= 0;
    int error = send_once(sender, bytes, len, wait_ms);
    if (error == ECONNREFUSED && was_connected && sender->target.port == 0) {
        log_socket_close(sender); /* a receiver that restarts binds a new socket */
        error = send_once(sender, bytes, len, wait_ms);
    }
    if (error != 0) {
        log_socket_close(sender);
    }
    return error;
}
