/*
 * Publishes the sign-outs to the workers, and checks the session of a request against them.
 */
#include "node/auth/oidc_message.h"
#include "node/base/mem.h"
#include "node/proxy/auth/auth_int.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/worker/proxy_int.h"

/* Immutable once published. */
struct published_sign_outs {
    struct qsbr_node retired;
    struct sign_out_list sorted;
};

static void release(struct qsbr_node *node)
{
    struct published_sign_outs *published = CONTAINER_OF(node, struct published_sign_outs, retired);
    mem_free(published->sorted.items);
    mem_free(published);
}

void proxy_oidc_set_sign_outs(struct proxy_oidc *port, struct proxy *proxy, unsigned bucket,
                              struct sign_out_list sorted)
{
    const struct published_sign_outs next = {.sorted = sorted};
    struct published_sign_outs *old = atomic_exchange(
        &port->sign_outs[bucket], sorted.items != NULL ? mem_dup(&next, sizeof(next)) : NULL);
    if (old != NULL && proxy != NULL) {
        qsbr_defer(&proxy->catalog.qsbr, &old->retired, release);
        proxy_reclaim(proxy);
    } else if (old != NULL) {
        release(&old->retired);
    }
}

struct sign_out_list proxy_oidc_sign_outs(const struct proxy_oidc *port, uint64_t user)
{
    const struct published_sign_outs *published =
        atomic_load(&port->sign_outs[sign_out_bucket(user)]);
    return published != NULL ? published->sorted : (struct sign_out_list){0};
}

static bool has_ended(struct worker *worker, const struct sign_out *session)
{
    worker_online(worker);
    struct sign_out_list ended = proxy_oidc_sign_outs(worker->proxy->oidc, session->user);
    return sign_outs_cover_session(ended.items, ended.count, session);
}

void oidc_session_identify(const struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    struct oidc_state *state = filter_state(filter, NULL);
    const struct oidc_record *session = state->cookies.session;
    if (session == NULL) {
        return;
    }
    state->claims = jwt_claims_parse(session->texts[OIDC_SESSION_CLAIMS]);
    char *subject = oidc_subject(&state->claims);
    state->session_key = (struct sign_out){.tenant = tenant_of(exchange->rule->route->name),
                                           .client = sign_out_hash(exchange->policy->oidc_id),
                                           .user = sign_out_hash(subject != NULL ? subject : ""),
                                           .start_ms = session->numbers[OIDC_SESSION_START_MS]};
    mem_free(subject);
    state->is_signed_out = has_ended(exchange->worker, &state->session_key);
    if (state->is_signed_out) {
        oidc_record_free(state->cookies.session);
        state->cookies.session = NULL;
    }
}

bool auth_is_signed_out(struct exchange *exchange)
{
    const struct oidc_state *state =
        filter_state(&(struct filter){.exchange = exchange, .row = FILTER_ROW_auth_oidc}, NULL);
    return state != NULL && state->identity.token != NULL &&
           has_ended(exchange->worker, &state->session_key);
}
