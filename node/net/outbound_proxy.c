/*
 * Validates the proxy settings, and decides which URLs use the proxy.
 */
#include "node/net/outbound_proxy.h"

#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "node/base/url.h"

#include <string.h>

enum { PROXY_URL_MAX = 2048 };

static struct outbound_proxy current = {.url = ""};

static bool is_proxy_url(const char *url)
{
    const struct url_parts parts = url_split(url, strlen(url));
    bool valid = parts.authority != NULL && strlen(url) <= PROXY_URL_MAX;
    for (const char *at = url; valid && *at != '\0'; at++) {
        valid = *at > ' ' && *at <= '~';
    }
    if (!valid) {
        return false;
    }
    const char *authority = parts.authority;
    const char *user_end = strchr(authority, '@');
    char *bare = mem_printf("%.*s%s", (int)(authority - url), url,
                            user_end != NULL ? user_end + 1 : authority);
    struct url_origin origin;
    valid = url_origin_parse(bare, &origin) && origin.states_port &&
            (parts.rest[0] == '\0' || strcmp(parts.rest, "/") == 0);
    mem_free(bare);
    return valid;
}

int outbound_proxy_check(const struct outbound_proxy *proxy, struct err_info *err)
{
    if (proxy->url[0] != '\0' && !is_proxy_url(proxy->url)) {
        return err_set(err, RC_INVALID,
                       "outbound.proxy: expected http://HOST:PORT or https://HOST:PORT in at most "
                       "%d bytes; a percent-encoded USER:PASSWORD@ may precede the host",
                       PROXY_URL_MAX);
    }
    for (size_t i = 0; i < proxy->exception_count; i++) {
        const char *text = proxy->exceptions[i];
        struct cidr network;
        if (text[strspn(text, URL_NAME_CHARS)] != '\0' &&
            cidr_parse(text, &network, NULL) != RC_OK) {
            return err_set(err, RC_INVALID,
                           "outbound.noProxy: \"%.80s\" is not a domain, an IP address or a CIDR",
                           text);
        }
    }
    return RC_OK;
}

void outbound_proxy_set(struct outbound_proxy proxy)
{
    current = proxy;
}

static bool covers(const char *exception, const char *host)
{
    struct addr address;
    if (addr_parse_ip(host, strlen(host), &address) == RC_OK) {
        const struct cidr own = cidr_of_addr(&address);
        struct cidr network;
        return cidr_parse(exception, &network, NULL) == RC_OK &&
               cidr_has(&network, own.addr, own.len);
    }
    return url_host_is_within(host, exception + (exception[0] == '.'));
}

const char *outbound_proxy_for(const char *url)
{
    if (current.url[0] == '\0') {
        return NULL;
    }
    struct url_origin origin;
    bool is_known = url_origin_parse(url, &origin);
    for (size_t i = 0; is_known && i < current.exception_count; i++) {
        if (covers(current.exceptions[i], origin.host)) {
            return "";
        }
    }
    return current.url;
}
