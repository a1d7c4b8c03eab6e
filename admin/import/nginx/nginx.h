/*
 * Translates nginx.conf; see docs/migration/nginx.md. Pure. Thread: the owner's.
 */
#ifndef SKEIN_ADMIN_IMPORT_NGINX_NGINX_H
#define SKEIN_ADMIN_IMPORT_NGINX_NGINX_H

#include "admin/import/import.h"

/* A whole configuration, or a fragment of its http or stream block. */
struct nginx_source {
    const char *file;
    const char *text;
    size_t len;
    struct import_inputs inputs;
};

/* The nginx that keeps serving files and FastCGI. */
struct nginx_remainder {
    const char *host; /* a name, an IP address (IPv6 in brackets) or unix:/PATH; NULL: none */
    uint16_t port;    /* 0: the port and protocol on which the request arrived */
    bool tls;
};

/* Translates all sources as one configuration. */
void import_nginx(struct import *import, const struct nginx_source *sources, size_t count,
                  struct nginx_remainder remainder);

#endif
