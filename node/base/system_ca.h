/*
 * Where the host keeps its trusted CA certificates. The paths that are compiled into OpenSSL and
 * libcurl fit only the distribution that built them. Thread: any.
 */
#ifndef SKEIN_NODE_BASE_SYSTEM_CA_H
#define SKEIN_NODE_BASE_SYSTEM_CA_H

#include <stdbool.h>

struct system_ca {
    const char *file;    /* SSL_CERT_FILE, or the distribution's bundle, or NULL */
    const char *folders; /* SSL_CERT_DIR, or NULL */
    bool is_overridden;  /* file is SSL_CERT_FILE, which need not exist */
};

struct system_ca system_ca_find(void);

/* The same, but ignores an SSL_CERT_FILE that cannot be read. For the admin API's clients. */
struct system_ca system_ca_find_readable(void);

#endif
