/*
 * Counts the handshakes of TLS clients, checks their subjects and describes them to endpoints.
 */
#include "node/proxy/exchange/tls_client.h"

#include "node/base/match_budget.h"
#include "node/base/mem.h"
#include "node/base/regex.h"
#include "node/proxy/route/rules.h"
#include "node/proxy/worker/proxy_int.h"
#include "node/tls/tls_variables.h"

#include <stdio.h>

struct client_tls *tls_client_new(struct worker *worker, struct acceptor *acceptor,
                                  struct tls_engine *engine, const struct tls_policy *policy,
                                  const char *server_name)
{
    size_t name_size = strlen(server_name) + 1;
    struct client_tls *tls = mem_new(sizeof(*tls) + name_size);
    tls->engine = engine;
    memcpy(tls->policy, tls_policy_digest(policy), TLS_DIGEST_BYTES);
    memcpy(tls->server_name, server_name, name_size);
    tls->start_ns = worker_turn_ns(worker);
    tls->counted = tls->fresh = true;
    shake_begin(acceptor);
    atomic_fetch_add_explicit(&worker->proxy->handshakes, 1, memory_order_relaxed);
    return tls;
}

static void end_handshake(struct worker *worker, struct client_tls *tls, enum stat_id stat)
{
    tls->counted = false;
    atomic_fetch_sub_explicit(&worker->proxy->handshakes, 1, memory_order_relaxed);
    stat_add(&worker->stats, stat, 1);
}

/* Counts a full handshake for its host. Names without a route do not count, since anyone can send
 * them. `refuser` is NULL for a success. */
static void record_handshake(struct worker *worker, const struct acceptor *acceptor,
                             const char *name, const struct addr *refuser, bool is_alert)
{
    struct recorder *recorder = &worker->recorder;
    struct recorder_table *table = recorder_open(recorder);
    const struct host *host = NULL;
    if (name[0] != '\0' && (refuser != NULL || table->used.handshakes != 0 ||
                            atomic_load(&recorder->watched_count) != 0)) {
        worker_online(worker);
        host = hosts_find_tls(&worker->catalog->hosts, acceptor->table, name);
    }
    struct proxy_handshakes *counts = NULL;
    if (host != NULL && host->tls != NULL) {
        uint64_t id = (recorder_hash(host->name, host->name_len) + acceptor->table) | 1;
        counts = recorder_handshakes(recorder, table, id, refuser != NULL);
    }
    if (counts != NULL && refuser == NULL) {
        counts->accepted++;
    } else if (counts != NULL) {
        counts->table = acceptor->table;
        counts->alerts += is_alert;
        counts->broken += !is_alert;
        if (is_alert) { /* scanners merely close the connection */
            client_sample_add(&counts->clients, client_hash(refuser));
        }
        (void)snprintf(counts->server_name, sizeof(counts->server_name), "%s", name);
    }
    recorder_close(recorder, table);
}

bool tls_client_opened(struct worker *worker, struct acceptor *acceptor, struct client_tls *tls)
{
    struct tls_facts facts;
    tls_engine_facts(tls->engine, &facts);
    tls->took_ns = uv_hrtime() - tls->start_ns;
    end_handshake(worker, tls, facts.resumed ? STAT_TLS_RESUMED : STAT_TLS_FULL);
    shake_done(acceptor, facts.version, facts.resumed, tls->took_ns);
    if (!facts.resumed) {
        record_handshake(worker, acceptor, tls->server_name, NULL, false);
    }
    return facts.h2;
}

void tls_client_failed(struct worker *worker, struct acceptor *acceptor, const struct addr *client,
                       struct client_tls *tls, bool has_engine)
{
    struct shake_end end = {
        .acceptor = acceptor,
        .client = client,
        .began = true,
        .server_name = tls->server_name,
        .failure = tls->failure != SHAKE_NONE ? tls->failure : SHAKE_CLOSED,
        .start_ns = tls->start_ns,
    };
    if (has_engine) {
        const struct tls_engine *eng = tls->engine;
        const char *verify = tls_engine_verify_text(eng);
        end.why = verify[0] != '\0' ? verify : tls_engine_error(eng);
        if (tls->failure == SHAKE_NONE) {
            end.failure = shake_of(tls_engine_failure(eng), tls_engine_peer_alert(eng));
        }
    }
    end_handshake(worker, tls, STAT_TLS_FAILED);
    shake_failed(worker, &end);
    if (end.failure == SHAKE_ALERT || end.failure == SHAKE_CLOSED ||
        end.failure == SHAKE_PROTOCOL) {
        record_handshake(worker, acceptor, tls->server_name, client, end.failure == SHAKE_ALERT);
    }
}

bool tls_client_is_allowed(struct worker *worker, const struct client_tls *tls,
                           const struct client_cert *wanted, const char *route)
{
    char *subject = tls_engine_peer_name(tls->engine, TLS_PEER_SUBJECT);
    if (subject == NULL) {
        return !wanted->required;
    }
    bool allowed = wanted->subject_count == 0;
    for (size_t i = 0; i < wanted->subject_count && !allowed; i++) {
        allowed = tls_subject_matches(wanted->subjects[i], subject);
    }
    if (allowed && wanted->has_pattern) {
        match_budget_begin(route, 0);
        allowed =
            regex_match(wanted->pattern, subject, strlen(subject), &worker->regex) == MATCH_YES;
        (void)match_budget_end();
    }
    mem_free(subject);
    return allowed;
}

struct proxy_header_told tls_client_tlvs(const struct client_tls *tls, unsigned tlvs,
                                         struct tls_facts *facts, struct tls_peer *peer)
{
    struct proxy_header_told told = {0};
    if (tls == NULL) {
        return told;
    }
    if ((tlvs & PROXY_TLV_AUTHORITY) != 0) {
        told.authority = tls->server_name;
    }
    if ((tlvs & PROXY_TLV_TLS) != 0) {
        tls_engine_facts(tls->engine, facts);
        told.secure = true;
        told.version = facts->version;
        told.cipher = facts->cipher;
        told.resumed = facts->resumed;
        told.verified = tls_engine_peer(tls->engine, peer);
        told.common_name = peer->common_name;
    }
    return told;
}
