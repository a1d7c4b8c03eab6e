/*
 * Reads /etc/hosts and /etc/nsswitch.conf only far enough to choose a resolver. Every unusual
 * configuration is left to getaddrinfo.
 */
#include "node/net/dns/resolver_int.h"

#include "node/base/addr.h"
#include "node/base/ascii.h"
#include "node/base/buf.h"
#include "node/base/mem.h"
#include "node/base/path_refusal.h"
#include "node/base/timesrc.h"

#include <ctype.h>
#include <ifaddrs.h>
#include <resolv.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { REFRESH_MS = 1000, WORDS_BYTES_MAX = 64 * 1024, WORD_BYTES = 260 };
enum { DOCKER_SERVER = 0x7f00000b /* 127.0.0.11 */, DOCKER_TTL_S = 600 };

/* Returns the words of the lines that start with prefix, each between single spaces. */
static char *read_words(FILE *file, const char *prefix, bool *is_partial)
{
    struct buf words;
    buf_init(&words, WORDS_BYTES_MAX);
    (void)buf_putc(&words, ' ');
    char line[4096];
    while (file != NULL && !words.full && fgets(line, sizeof(line), file) != NULL) {
        *is_partial |= strlen(line) == sizeof(line) - 1;
        line[strcspn(line, "#")] = '\0';
        char *rest = strncmp(line, prefix, strlen(prefix)) == 0 ? line + strlen(prefix) : NULL;
        while (rest != NULL) {
            const char *word = strsep(&rest, " \t\r\n");
            if (word[0] != '\0') {
                (void)buf_puts(&words, word);
                (void)buf_putc(&words, ' ');
            }
        }
    }
    *is_partial |= file == NULL || words.full;
    size_t len = 0;
    return buf_take(&words, &len);
}

static char *to_lower(char *text)
{
    return ascii_lower(text, strlen(text));
}

/* c-ares ignores AI_ADDRCONFIG. As in glibc, all addresses except 127.0.0.1 and ::1 count. */
static int configured_family(void)
{
    struct ifaddrs *list = NULL;
    if (getifaddrs(&list) != 0) {
        return AF_UNSPEC;
    }
    bool v4 = false;
    bool v6 = false;
    for (const struct ifaddrs *at = list; at != NULL; at = at->ifa_next) {
        struct addr addr = {0};
        if (at->ifa_addr != NULL) {
            addr_from_sockaddr(at->ifa_addr, &addr);
        }
        v4 |= addr.sa.sa_family == AF_INET && addr.in4.sin_addr.s_addr != htonl(INADDR_LOOPBACK);
        v6 |= addr.sa.sa_family == AF_INET6 && !addr_is_loopback(&addr);
    }
    freeifaddrs(list);
    if (v4 == v6) {
        return AF_UNSPEC;
    }
    return v4 ? AF_INET : AF_INET6;
}

void name_sources_read(struct name_sources *sources, FILE *hosts, FILE *nsswitch, FILE *resolv_conf)
{
    bool is_partial = false;
    mem_free(sources->hosts);
    sources->hosts = to_lower(read_words(hosts, "", &is_partial));
    char *modules = read_words(nsswitch, "hosts:", &is_partial);
    const char *dns = strstr(modules, " dns ");
    if (!is_partial && (dns == modules || strstr(modules, " files dns ") == modules)) {
        sources->others = NAME_SOURCE_DNS;
    } else if (dns != NULL || strstr(modules, " resolve ") != NULL || modules[1] == '\0') {
        sources->others = NAME_SOURCE_UNKNOWN;
    } else {
        sources->others = NAME_SOURCE_NSS;
    }
    mem_free(modules);
    dns_search_read(&sources->search, resolv_conf);
}

static FILE *open_source(const char *path)
{
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        path_refusal_check(path, R_OK);
    }
    return file;
}

void name_sources_refresh(struct name_sources *sources)
{
    if (time_mono_ms() < sources->expiry_ms) {
        return;
    }
    FILE *files[] = {open_source("/etc/hosts"), open_source("/etc/nsswitch.conf"),
                     open_source("/etc/resolv.conf")};
    name_sources_read(sources, files[0], files[1], files[2]);
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        if (files[i] != NULL) {
            (void)fclose(files[i]);
        }
    }
    sources->family = configured_family();
    sources->expiry_ms = time_mono_ms() + REFRESH_MS;
}

enum name_source name_sources_find(const struct name_sources *sources, const char *host)
{
    size_t len = strlen(host);
    len -= len > 0 && host[len - 1] == '.';
    char word[WORD_BYTES];
    (void)snprintf(word, sizeof(word), " %.*s ", (int)len, host);
    bool is_local = strstr(sources->hosts, to_lower(word)) != NULL ||
                    strcmp(word, " localhost ") == 0 || strstr(word, ".localhost ") != NULL;
    return is_local ? NAME_SOURCE_HOSTS : sources->others;
}

void name_sources_deinit(struct name_sources *sources)
{
    mem_free(sources->hosts);
    dns_search_deinit(&sources->search);
}

static bool is_on_link(const struct addr *addr)
{
    struct ifaddrs *list = NULL;
    if (getifaddrs(&list) != 0) {
        return false;
    }
    bool is_v4 = addr->sa.sa_family == AF_INET;
    size_t start =
        is_v4 ? offsetof(struct sockaddr_in, sin_addr) : offsetof(struct sockaddr_in6, sin6_addr);
    size_t end = start + (is_v4 ? sizeof(struct in_addr) : sizeof(struct in6_addr));
    bool found = false;
    for (const struct ifaddrs *at = list; at != NULL && !found; at = at->ifa_next) {
        const uint8_t *own = (const uint8_t *)at->ifa_addr;
        const uint8_t *mask = (const uint8_t *)at->ifa_netmask;
        found = own != NULL && mask != NULL && at->ifa_addr->sa_family == addr->sa.sa_family;
        for (size_t i = start; i < end && found; i++) {
            found = ((own[i] ^ ((const uint8_t *)addr)[i]) & mask[i]) == 0;
        }
    }
    freeifaddrs(list);
    return found;
}

/* The server also forwards other names, and marks neither kind of answer. But its own records have
 * a fixed TTL, and it only reveals containers that share a network with the client. */
bool dns_records_are_of_container(const struct dns_records *records)
{
    struct addr servers[RESOLVER_SYSTEM_SERVERS_MAX];
    return records->ttl_s == DOCKER_TTL_S && records->addrs != NULL &&
           resolver_system_servers(servers) == 1 && servers[0].sa.sa_family == AF_INET &&
           servers[0].in4.sin_addr.s_addr == htonl(DOCKER_SERVER) && is_on_link(records->addrs);
}

size_t resolver_system_servers(struct addr ret_servers[RESOLVER_SYSTEM_SERVERS_MAX])
{
    size_t count = 0;
    struct __res_state state = {0};
    if (res_ninit(&state) != 0) {
        return 0;
    }
    for (int i = 0; i < state.nscount && count < RESOLVER_SYSTEM_SERVERS_MAX; i++) {
        /* glibc keeps IPv6 addresses in a list of their own. */
        const void *from = state.nsaddr_list[i].sin_family == AF_INET
                               ? (const void *)&state.nsaddr_list[i]
                               : (const void *)state._u._ext.nsaddrs[i];
        if (from != NULL) {
            addr_from_sockaddr(from, &ret_servers[count++]);
        }
    }
    res_nclose(&state);
    return count;
}
