/*
 * Header names that an application cannot tell apart. CGI, WSGI, Rack and PHP map both X-Name and
 * X_Name (PHP also X.Name) to HTTP_X_NAME, so a node that sets a header must drop its aliases.
 * Thread: any; pure.
 */
#ifndef SKEIN_NODE_HTTP_HEADER_ALIAS_H
#define SKEIN_NODE_HTTP_HEADER_ALIAS_H

#include "node/base/defs.h"

/* Compares len bytes of two tokens, ignoring case. A received "_" or "." also matches "-". */
static inline bool header_alias_matches(const char *received, const char *name, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        int lower = received[i] | 0x20;
        bool same =
            lower >= 'a' && lower <= 'z' ? lower == (name[i] | 0x20) : received[i] == name[i];
        if (!same && (name[i] != '-' || (received[i] != '_' && received[i] != '.'))) {
            return false;
        }
    }
    return true;
}

/* Returns whether the name is X-Forwarded-For, -Host, -Port or -Proto in any such spelling. */
static inline bool header_alias_is_forwarded(const char *name, size_t len)
{
    return (len == 15 && header_alias_matches(name, "x-forwarded-for", len)) ||
           (len == 16 && header_alias_matches(name, "x-forwarded-host", len)) ||
           (len == 16 && header_alias_matches(name, "x-forwarded-port", len)) ||
           (len == 17 && header_alias_matches(name, "x-forwarded-proto", len));
}

enum header_claim : uint8_t { HEADER_CLAIM_NONE, HEADER_CLAIM_ADDRESS, HEADER_CLAIM_OTHER };

/* Returns what applications take the header for: a proxy's word about the client, or nothing. */
enum header_claim header_alias_claim(const char *name, size_t len);

#endif
