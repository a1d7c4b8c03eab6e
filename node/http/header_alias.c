/*
 * The names of the headers in which proxies describe a client.
 */
#include "node/http/header_alias.h"

bool header_alias_is_claim(const char *name, size_t len)
{
#define PREFIX(text)                                                                               \
    {                                                                                              \
        text, sizeof(text) - 1, true                                                               \
    }
#define WHOLE(text)                                                                                \
    {                                                                                              \
        text, sizeof(text) - 1, false                                                              \
    }
    static const struct {
        const char *text;
        uint8_t len;
        bool is_prefix;
    } claims[] = {
        PREFIX("x-forwarded-"),     PREFIX("x-ssl"),
        WHOLE("x-real-ip"),         WHOLE("x-client-ip"),
        WHOLE("client-ip"),         WHOLE("true-client-ip"),
        PREFIX("cf-connecting-ip"), WHOLE("x-cluster-client-ip"),
        WHOLE("fastly-client-ip"),  WHOLE("x-original-forwarded-for"),
        WHOLE("x-forwarded"),       WHOLE("forwarded-for"),
    };
#undef PREFIX
#undef WHOLE
    int first = len != 0 ? name[0] | 0x20 : 0;
    if (first != 'x' && first != 'c' && first != 't' && first != 'f') {
        return false;
    }
#pragma GCC unroll 16
    for (size_t i = 0; i < ARRAY_LEN(claims); i++) {
        bool fits = claims[i].is_prefix ? len >= claims[i].len : len == claims[i].len;
        if (fits && header_alias_matches(name, claims[i].text, claims[i].len)) {
            return true;
        }
    }
    return false;
}
