/*
 * --http3: keeps tls.http3 on in the Settings object, and changes no other field. An annotation
 * records that this controller turned it on, so that it turns off only its own change.
 */
#ifndef SKEIN_ADMIN_KUBE_HTTP3_SETTING_H
#define SKEIN_ADMIN_KUBE_HTTP3_SETTING_H

#include "admin/kube/tier.h"

struct http3_setting {
    const struct tier *tier;
    bool is_wanted;
    struct transfer transfer;
    bool is_writing; /* the transfer is the write, and not the readiness check before it */
    uint64_t due_ms;
};

/* Call it on each turn of the loop. may_write: this replica leads and has listed Skein. */
void http3_setting_step(struct http3_setting *setting, bool may_write, uint64_t now);

/* Whether the stored Settings still differ from the flag. */
bool http3_setting_is_pending(const struct http3_setting *setting);

#endif
