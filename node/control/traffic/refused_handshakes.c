/*
 * Keeps a score for each host with recent refusals, which successful handshakes lower.
 */
#include "node/control/traffic/refused_handshakes.h"

#include "node/base/timesrc.h"
#include "node/control/module/control.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_tls.h"
#include "node/tls/tls_trust.h"

#include <string.h>

enum {
    ALERT_SCORE = 3, /* a handshake that merely breaks off counts 1 */
    SUCCESS_SCORE = 3,
    FAULTY_SCORE_MIN = 3,
    SCORE_MAX = 30, /* which a certificate without a fault needs */
    SILENT_MS = 5 * 60 * 1000,
    VERIFICATIONS_PER_TICK = 4,
};

struct refused_host {
    struct proxy_handshakes latest; /* id 0: the slot is free */
    uint64_t certificate;           /* tls_cert_id of the one that was refused; 0: not known yet */
    uint64_t refused_ms;
    uint64_t score;
    enum tls_chain_state chain;
    uint64_t accepted_ms; /* 0: not since the first refusal */
    struct recent_clients clients;
};

struct refused_handshakes {
    const struct control *control;
    struct refused_host *hosts; /* PROXY_WATCHED_HOSTS_MAX of them; NULL while none is in use */
    struct tls_trust *trust;    /* loaded on demand */
};

struct refused_handshakes *refused_handshakes_new(const struct control *control)
{
    struct refused_handshakes *refused = mem_new(sizeof(*refused));
    refused->control = control;
    return refused;
}

void refused_handshakes_free(struct refused_handshakes *refused)
{
    tls_trust_free(refused->trust);
    mem_free(refused->hosts);
    mem_free(refused);
}

/* Returns the host's slot, or else the one with the lowest score. */
static struct refused_host *find_slot(struct refused_host *hosts, uint64_t id)
{
    struct refused_host *lowest = hosts;
    for (struct refused_host *host = hosts; host < hosts + PROXY_WATCHED_HOSTS_MAX; host++) {
        if (host->latest.id == id) {
            return host;
        }
        if (host->score < lowest->score) {
            lowest = host;
        }
    }
    return lowest;
}

void refused_handshakes_add(struct refused_handshakes *refused,
                            const struct proxy_handshakes *handshakes)
{
    uint64_t score = (uint64_t)handshakes->alerts * ALERT_SCORE + handshakes->broken;
    if (refused->hosts == NULL) {
        refused->hosts = mem_array(PROXY_WATCHED_HOSTS_MAX, sizeof(*refused->hosts));
    }
    struct refused_host *host = find_slot(refused->hosts, handshakes->id);
    if (host->latest.id != handshakes->id) {
        if (score == 0) {
            return;
        }
        *host = (struct refused_host){0};
    }
    if (score != 0) {
        host->latest = *handshakes;
        host->refused_ms = time_mono_ms();
        recent_clients_add(&host->clients, &handshakes->clients, host->refused_ms);
    }
    score += host->score;
    score -= MIN(score, (uint64_t)handshakes->accepted * SUCCESS_SCORE);
    host->score = MIN(score, (uint64_t)SCORE_MAX);
    if (handshakes->accepted != 0) {
        host->accepted_ms = time_mono_ms();
    }
}

static void report(const struct refused_host *slot, const struct route *route,
                   const struct shown_certificate *shown, struct findings *findings)
{
    struct client_sample clients = recent_clients_within(&slot->clients, time_mono_ms(), SILENT_MS);
    const char *name = route->host->name;
    struct problem_finding finding = {.code = PROBLEM_HandshakesRefused,
                                      .kind = "Route",
                                      .subject = route->id,
                                      .clients = &clients};
    if (shown->fault != CERTIFICATE_FITS) {
        finding.is_refuted =
            slot->accepted_ms != 0 && time_mono_ms() < slot->accepted_ms + SILENT_MS;
        char *text = shown_certificate_fault(shown, name);
        findings_add(findings, &finding, "clients refuse the TLS handshake: %s", text);
        mem_free(text);
        return;
    }
    if (shown->is_of_namespace) {
        finding.kind = "Certificate";
        finding.subject = shown->cert->id;
    }
    /* Only its clients can tell whether a private certificate is sound. */
    finding.is_refuted =
        slot->chain != TLS_CHAIN_INCOMPLETE &&
        (slot->chain != TLS_CHAIN_LEAF_ALONE || tls_cert_was_accepted(shown->cert->tls));
    if (slot->chain != TLS_CHAIN_TRUSTED) {
        findings_add(findings, &finding,
                     "clients of %s refuse the certificate: its chain lacks an intermediate, or "
                     "they do not trust its root; the issuer is %s",
                     name, tls_cert_info(shown->cert->tls)->issuer);
    } else if (slot->score == SCORE_MAX) {
        findings_add(
            findings, &finding,
            "clients of %s abort TLS handshakes, although this node trusts the certificate", name);
    }
}

/* Returns false if the host needs no further attention. */
static bool examine(struct refused_handshakes *refused, struct refused_host *slot,
                    struct findings *findings, size_t *verifications)
{
    const struct routing *routing = refused->control->routing;
    const char *name = slot->latest.server_name;
    const struct host *host =
        routing_find_host(routing, table_with_id(routing, slot->latest.table), BUILTIN_HTTPS, name);
    const struct route *route = host != NULL ? host_tls_decider(host) : NULL;
    if (route == NULL || time_mono_ms() >= slot->refused_ms + SILENT_MS) {
        return false;
    }
    const struct shown_certificate shown = host_shown_certificate(routing, host, name);
    uint64_t id = shown.cert != NULL ? tls_cert_id(shown.cert->tls) : 0;
    if (id == 0 || (slot->certificate != 0 && slot->certificate != id) ||
        shown.fault == CERTIFICATE_OUT_OF_DATE || strcmp(host->name, "*") == 0) {
        return false; /* it was replaced, or has a problem of its own */
    }
    slot->certificate = id;
    if (slot->score < FAULTY_SCORE_MIN) {
        return true;
    }
    if (shown.fault == CERTIFICATE_FITS && slot->chain == TLS_CHAIN_UNKNOWN &&
        (*verifications)++ < VERIFICATIONS_PER_TICK) {
        if (refused->trust == NULL) {
            refused->trust = tls_trust_new();
        }
        slot->chain = tls_trust_verify(refused->trust, shown.cert->tls);
    }
    if (shown.fault != CERTIFICATE_FITS || slot->chain != TLS_CHAIN_UNKNOWN) {
        report(slot, route, &shown, findings);
    }
    return true;
}

void refused_handshakes_find(struct refused_handshakes *refused, struct findings *findings)
{
    if (refused->hosts == NULL) {
        return;
    }
    struct routing_mark mark = routing_mark(refused->control->routing);
    uint64_t ids[PROXY_WATCHED_HOSTS_MAX];
    size_t count = 0, verifications = 0;
    for (size_t i = 0; i < PROXY_WATCHED_HOSTS_MAX; i++) {
        struct refused_host *slot = &refused->hosts[i];
        if (slot->latest.id != 0 && examine(refused, slot, findings, &verifications)) {
            ids[count++] = slot->latest.id;
        } else {
            *slot = (struct refused_host){0};
        }
    }
    routing_release(refused->control->routing, mark);
    proxy_watch_handshakes(refused->control->proxy, ids, count);
    if (count == 0) {
        MEM_FREE(refused->hosts);
    }
}
