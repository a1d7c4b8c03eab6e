/*
 * Certificates near their end: told in the log once per certificate and stage, counted, and listed
 * by how soon they end.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_CERT_EXPIRY_H
#define SKEIN_NODE_CONTROL_ROUTING_CERT_EXPIRY_H

#include "node/base/defs.h"

enum cert_stage {
    CERT_STAGE_FAR = 0,
    CERT_STAGE_MONTH, /* 30 days or less */
    CERT_STAGE_WEEK,  /* 7 */
    CERT_STAGE_DAY,   /* 1 */
    CERT_STAGE_EXPIRED,
};

enum {
    CERT_DAY_S = 86400,
    CERT_SERIES_MAX = 1000, /* certificates with a series of their own: those that end first */
};

/* Unix times. Pure. */
enum cert_stage cert_stage_of(int64_t not_after_s, int64_t now_s);

struct object;
struct tls_cert_info;

/* As cert_stage_of, but an ACME certificate is only expiring once its renewal is overdue. */
enum cert_stage cert_stage_of_object(const struct object *object, const struct tls_cert_info *info,
                                     int64_t now_s);

struct routing;

/* Look at all of them; about every ten seconds. */
void certs_watch(struct routing *routing, int64_t now_s);

struct findings;

/* Adds those that are in use and need renewal, of the ones that certs_watch has last noticed. */
void certs_find_problems(const struct routing *routing, int64_t now_s, struct findings *findings);

#endif
