/*
 * The names of the headers in which proxies describe a client or its request.
 */
#include "node/http/header_alias.h"

enum header_claim header_alias_claim(const char *name, size_t len)
{
#define CLAIM(text, is_prefix, kind)                                                               \
    {                                                                                              \
        text, sizeof(text) - 1, is_prefix, HEADER_CLAIM_##kind                                     \
    }
    static const struct {
        const char *text;
        uint8_t len;
        bool is_prefix;
        enum header_claim kind;
    } claims[] = {
        CLAIM("x-forwarded-", true, OTHER),
        CLAIM("x-ssl", true, OTHER),
        CLAIM("ssl-client-", true, OTHER),
        CLAIM("x-original-url", false, OTHER),
        CLAIM("x-rewrite-url", false, OTHER),
        CLAIM("x-scheme", false, OTHER),
        CLAIM("cf-visitor", false, OTHER),
        CLAIM("x-real-ip", false, ADDRESS),
        CLAIM("x-client-ip", false, ADDRESS),
        CLAIM("client-ip", false, ADDRESS),
        CLAIM("true-client-ip", false, ADDRESS),
        CLAIM("cf-connecting-ip", true, ADDRESS),
        CLAIM("x-cluster-client-ip", false, ADDRESS),
        CLAIM("fastly-client-ip", false, ADDRESS),
        CLAIM("x-envoy-external-address", false, ADDRESS),
        CLAIM("x-original-forwarded-for", false, ADDRESS),
        CLAIM("x-forwarded", false, ADDRESS),
        CLAIM("forwarded-for", false, ADDRESS),
    };
#undef CLAIM
    /* The second letter spares the Sec-* headers of browsers. */
    int first = len > 1 ? name[0] | 0x20 : 0;
    if (first != 'x' && first != 'c' && first != 't' && first != 'f' &&
        (first != 's' || (name[1] | 0x20) != 's')) {
        return HEADER_CLAIM_NONE;
    }
#pragma GCC unroll 32
    for (size_t i = 0; i < ARRAY_LEN(claims); i++) {
        bool fits = claims[i].is_prefix ? len >= claims[i].len : len == claims[i].len;
        if (fits && header_alias_matches(name, claims[i].text, claims[i].len)) {
            return claims[i].kind;
        }
    }
    return HEADER_CLAIM_NONE;
}
