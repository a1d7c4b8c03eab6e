/*
 * Compares the mirrored Settings object with the flag --http3, and writes the difference.
 */
#include "admin/kube/http3_setting.h"

#include "node/base/log.h"
#include "node/base/mem.h"

#define OWNER_ANNOTATION "skein.dev/http3"

enum { REQUEST_MS = 10000, PAUSE_MS = 1000, REFUSED_PAUSE_MS = 30000 };

bool http3_setting_is_pending(const struct http3_setting *setting)
{
    const json_t *settings = setting->tier->settings;
    if (setting->is_wanted) {
        return !json_is_true(value_at(settings, "spec.tls.http3"));
    }
    const json_t *owner =
        json_object_get(value_at(settings, "metadata.annotations"), OWNER_ANNOTATION);
    return strcmp(text_of(owner), setting->tier->ledger->owner) == 0;
}

static void start_write(struct http3_setting *setting)
{
    const struct tier *tier = setting->tier;
    json_t *change = json_pack("{s{s{ss?}} s{s{so?}}}", "metadata", "annotations", OWNER_ANNOTATION,
                               setting->is_wanted ? tier->ledger->owner : NULL, "spec", "tls",
                               "http3", setting->is_wanted ? json_true() : NULL);
    char *body = json_dumps(change, JSON_COMPACT);
    bool creates = tier->settings == NULL;
    transfer_start(&setting->transfer, &tier->nodes[tier->current], creates ? "PUT" : "PATCH", body,
                   REQUEST_MS, "/v1/settings/default");
    if (creates) {
        transfer_set_header(&setting->transfer, "If-None-Match", "*");
    }
    mem_free(body);
    json_decref(change);
    setting->is_writing = true;
}

/* Returns the time until the next attempt. */
static uint64_t finish_write(struct http3_setting *setting)
{
    long status = setting->transfer.status;
    if (status == 200 || status == 201) {
        log_info("changed Settings", "tls.http3=%s", setting->is_wanted ? "true" : "false");
    } else if (status != 404 && status != 412) { /* after these, the watch brings the change */
        log_warn("cannot change tls.http3 of Settings", "error=\"%s\"",
                 transfer_problem(&setting->transfer));
        return REFUSED_PAUSE_MS;
    }
    return PAUSE_MS;
}

void http3_setting_step(struct http3_setting *setting, bool may_write, uint64_t now)
{
    const struct tier *tier = setting->tier;
    struct transfer *transfer = &setting->transfer;
    if (!may_write || transfer->remote != &tier->nodes[tier->current]) {
        transfer_end(transfer);
    }
    bool is_pending = may_write && http3_setting_is_pending(setting);
    if (transfer->state == TRANSFER_IDLE && is_pending && now >= setting->due_ms) {
        /* A node that has not caught up would replace the cluster's Settings with its own. */
        transfer_start(transfer, &tier->nodes[tier->current], "GET", NULL, REQUEST_MS, "/readyz");
        setting->is_writing = false;
    } else if (transfer->state == TRANSFER_DONE) {
        if (!setting->is_writing && transfer->status == 200 && is_pending) {
            start_write(setting);
            return;
        }
        setting->due_ms = now + (setting->is_writing ? finish_write(setting) : PAUSE_MS);
        transfer_end(transfer);
    }
}
