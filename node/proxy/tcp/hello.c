/*
 * ClientHellos of accepted connections; see hello.h.
 */
#include "node/proxy/tcp/hello.h"

#include "node/base/host_address.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/client/client.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/route/forwarding.h"
#include "node/proxy/route/local_copy.h"
#include "node/proxy/route/server_name.h"
#include "node/proxy/tcp/hello_plan.h"
#include "node/proxy/tcp/listener_port.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/worker/blocked_clients.h"
#include "node/proxy/worker/challenges.h"
#include "node/proxy/worker/host_tally.h"
#include "node/proxy/worker/proxy_int.h"
#include "node/proxy/worker/successor.h"
#include "node/tls/crypto.h"

#include <errno.h>
#include <unistd.h>
#include <utlist.h>

enum { ALERT_DENIED = 49, ALERT_INTERNAL = 80, ALERT_UNRECOGNIZED = 112 };
enum { QUEUE_TIMEOUT_MS = 60000, HANDSHAKES_NS_PER_TURN = 500000 };

static const struct hello_refusal over_share = {
    SHAKE_LIMIT, STAT_TLS_FAILED, ALERT_INTERNAL,
    "too many handshakes of this host's namespace are waiting"};

static const char plain_answer[] =
    "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n"
    "Content-Length: 60\r\nConnection: close\r\n\r\n"
    "This port speaks TLS: use https:// instead of plain http://\n";

bool hello_is_full(struct worker *worker)
{
    const struct proxy_tls *tls = worker_tls(worker);
    return tls != NULL && atomic_load_explicit(&worker->proxy->handshakes, memory_order_relaxed) >=
                              tls->handshakes_max;
}

/* ---- ends ---- */

static void on_end(struct task *task)
{
    struct hello *hello = CONTAINER_OF(task, struct hello, end);
    mem_free(hello);
}

/* Returns the descriptor. What was gathered stays until the event is over. */
static int hello_end(struct hello *hello)
{
    struct worker *worker = hello->worker;
    int fd = hello->fd;
    hello->fd = -1;
    DL_DELETE(worker->hellos, hello);
    handshake_queue_remove(&worker->tls_hellos, &hello->ticket);
    name_pause_end(&hello->pause);
    wheel_clear(&worker->io.wheel, &hello->timer);
    if (hello->watched) {
        poller_remove(&worker->io.poller, fd, &hello->item);
    }
    worker_client_closed(worker);
    chunkq_clear(&worker->io.chunks, &hello->in);
    worker_defer(worker, &hello->end, on_end);
    return fd;
}

/* One that is accepted and known. */
struct arrival {
    struct acceptor *acceptor;
    int fd;
    const struct addr *peer;
    const struct addr *local;
    const char *bytes;
    size_t len;
    const char *server_name; /* of its hello; NULL: not known, "": none */
    uint64_t start_ns;
    bool here;  /* served by this node, whoever owns it */
    bool again; /* it has waited for that */
};

/* Say why, as far as the socket takes it at once, and close without losing it to a reset: what the
 * peer has sent is read first. */
static void refuse(struct worker *worker, const struct arrival *arrival,
                   const struct hello_refusal *refusal)
{
    uint8_t alert[TLS_ALERT_RECORD_LEN];
    const void *bytes = plain_answer;
    size_t len = refusal->failure == SHAKE_PLAIN ? sizeof(plain_answer) - 1 : 0;
    if (refusal->alert != 0) {
        tls_alert_record(refusal->alert, alert);
        bytes = alert;
        len = sizeof(alert);
    }
    stat_add(&worker->stats, refusal->stat, 1);
    if (len != 0) {
        (void)io_send(arrival->fd, bytes, len); /* nothing waits before it */
        io_shutdown_write(arrival->fd);
        (void)io_recv(arrival->fd, worker->io.scratch, sizeof(worker->io.scratch));
    }
    (void)close(arrival->fd); /* nobody is there to be told */
    shake_failed(worker, &(const struct shake_end){
                             .acceptor = arrival->acceptor,
                             .client = arrival->peer,
                             .server_name = arrival->server_name,
                             .why = refusal->why,
                             .failure = refusal->failure,
                             .start_ns = arrival->start_ns,
                         });
}

/* Not a byte came: a look at the port, as far as is known. */
static void end_empty(struct worker *worker, const struct arrival *arrival, enum stat_id stat)
{
    stat_add(&worker->stats, stat, 1);
    (void)close(arrival->fd); /* nothing was said */
    exchange_refused(worker, &(const struct exchange_refusal){
                                 .client = arrival->peer,
                                 .listener = arrival->acceptor->text,
                             });
}

/* ---- a whole one ---- */

static void refuse_internal(struct worker *worker, const struct arrival *arrival,
                            const struct host *host, const char *why)
{
    static _Thread_local struct log_limit limit;
    uint32_t suppressed;
    if (log_limit_pass(&limit, 1, &suppressed)) {
        log_error("a TLS client cannot be served", "host=%s reason=\"%s\"",
                  host != NULL ? host->name : "", why);
    }
    refuse(worker, arrival,
           &(const struct hello_refusal){SHAKE_INTERNAL, STAT_TLS_FAILED, ALERT_INTERNAL, why});
}

static struct tcp_origin relay_origin(const struct arrival *arrival)
{
    return (struct tcp_origin){.acceptor = arrival->acceptor,
                               .fd = arrival->fd,
                               .peer = arrival->peer,
                               .local = arrival->local,
                               .server_name = arrival->server_name,
                               .here = arrival->here || arrival->acceptor->hop,
                               .again = arrival->again};
}

static void terminate_stream(struct worker *worker, const struct arrival *arrival,
                             const struct hello_plan *plan, const uint8_t *domain)
{
    const struct tls_accept accept = {.policy = plan->policy,
                                      .cert = plan->cert,
                                      .domain = domain,
                                      .alpn = plan->passthrough->tls->alpn};
    struct tcp_origin origin = relay_origin(arrival);
    origin.accept = &accept;
    tcp_accept_through(worker, &origin, plan->passthrough, arrival->bytes, arrival->len);
}

void hello_ticket_domain(const struct hello_plan *plan, uint64_t table, uint8_t *ret_domain)
{
    hello_domain(plan->host, plan->policy, ret_domain);
    if (UNLIKELY(plan->name != NULL)) { /* the names of this host have different certificates */
        uint8_t text[TLS_DIGEST_BYTES + TLS_HELLO_NAME_MAX];
        size_t len = strnlen(plan->name, TLS_HELLO_NAME_MAX);
        memcpy(text, ret_domain, TLS_DIGEST_BYTES);
        memcpy(text + TLS_DIGEST_BYTES, plan->name, len);
        crypto_sha256(text, TLS_DIGEST_BYTES + len, ret_domain);
    }
    for (size_t i = 0; i < sizeof(uint64_t); i++) { /* a ticket is valid on one listener */
        ret_domain[i] ^= (uint8_t)(table >> 8 * i);
    }
}

static void terminate(struct worker *worker, const struct arrival *arrival,
                      const struct hello_plan *plan)
{
    uint8_t domain[TLS_DIGEST_BYTES];
    struct client_secure secure = {.policy = plan->policy, .server_name = arrival->server_name};
    struct err_info err = {.text = "TLS is not available"};
    if (plan->tickets) {
        hello_ticket_domain(plan, arrival->acceptor->table, domain);
    }
    if (UNLIKELY(plan->passthrough != NULL)) {
        terminate_stream(worker, arrival, plan, plan->tickets ? domain : NULL);
        return;
    }
    const struct tls_accept accept = {
        .policy = plan->policy,
        .cert = plan->cert,
        .acme = plan->acme,
        .pauses = worker->tcps != NULL || client_any_established(worker),
        .domain = plan->tickets ? domain : NULL,
        .h2 =
            host_offers_http2(plan->host != NULL ? plan->host->tls : NULL, worker_defaults(worker)),
    };
    if (worker->tls == NULL ||
        tls_lib_accept(worker->tls, &accept, &worker->io.cipher, &secure.engine, &err) != RC_OK) {
        refuse_internal(worker, arrival, plan->host, err.text);
        return;
    }
    const struct client_origin origin = {.acceptor = arrival->acceptor,
                                         .fd = arrival->fd,
                                         .peer = arrival->peer,
                                         .local = arrival->local};
    client_accept_tls(worker, &origin, &secure, arrival->bytes, arrival->len);
}

/* Responds to a pending TLS-ALPN-01 challenge, whichever node owns the host. */
static bool respond_to_challenge(struct worker *worker, const struct arrival *arrival)
{
    const struct challenges *challenges =
        worker_tls(worker) != NULL ? worker_challenges(worker) : NULL;
    struct tls_cert *cert =
        challenges != NULL ? challenges_find_tls(challenges, arrival->server_name) : NULL;
    if (cert != NULL) {
        const struct hello_plan plan = {.cert = cert, .policy = challenges->policy, .acme = true};
        terminate(worker, arrival, &plan);
    }
    return cert != NULL;
}

static void count_if_forwarded(struct worker *worker, uint64_t table, const char *name)
{
    const struct host *host = hosts_find_tls(&worker->catalog->hosts, table, name);
    if (host_is_forwarded(host)) {
        host_tally_add(worker, table, host, 0);
    }
}

const char *hello_address(const char *name, int fd, const struct addr *local,
                          char out[ADDR_TEXT_MAX])
{
    struct addr own;
    if (name[0] != '\0') {
        return "";
    }
    if (local != NULL && local->sa.sa_family != AF_UNSPEC) {
        return host_address_format(local, out);
    }
    return io_local_addr(fd, &own) ? host_address_format(&own, out) : "";
}

const struct host *hello_find_plan(struct worker *worker, uint64_t table, const char *name,
                                   const char *address, bool may_relay, struct hello_plan *ret_plan)
{
    const struct proxy_tls *defaults = worker_tls(worker); /* makes it online */
    const struct host *host = server_name_host(&worker->catalog->hosts, table, name, address);
    if (host_is_forwarded(host) &&
        (!may_relay || !host_has_usable_owner(host, worker_now(worker)))) {
        const struct host *copy = host_local_copy(host, table, true);
        host = copy != NULL ? copy : host;
    }
    struct proxy_tls of_listener;
    if (UNLIKELY(table != PROXY_TABLE_DEFAULT) && defaults != NULL) {
        of_listener = *defaults;
        listener_override_tls(worker, table, name[0] != '\0' ? name : address, &of_listener);
        defaults = &of_listener;
    }
    hello_plan(defaults, host, name[0] != '\0', ret_plan);
    struct name_match match;
    if (ret_plan->host != NULL && host->wildcard && ret_plan->passthrough == NULL &&
        name_certs_find(worker, table, host, name, &match)) {
        hello_plan_name(defaults, name, match.cert, (int64_t)(time_wall_ms() / 1000), ret_plan);
        ret_plan->is_approved = match.is_approved;
    }
    return host;
}

/* Returns true if it has refused a blocked client, which then costs no handshake. */
static bool refuse_blocked(struct worker *worker, const struct arrival *arrival)
{
    static const struct hello_refusal banned = {SHAKE_BANNED, STAT_CLIENT_BANNED, ALERT_DENIED,
                                                "the client is banned"};
    static const struct hello_refusal denied = {SHAKE_DENIED, STAT_CLIENT_DENIED, ALERT_DENIED,
                                                "Settings.denyFrom has the client"};
    enum reason reason =
        peer_block_reason(worker, arrival->peer, arrival->acceptor->table, arrival->server_name);
    if (reason != REASON_NONE) {
        refuse(worker, arrival, reason == REASON_BANNED ? &banned : &denied);
    }
    return reason != REASON_NONE;
}

/* A commit may have moved the host to the Listener that takes over this connection's address. */
static struct acceptor *follow_host(struct worker *worker, const struct arrival *arrival)
{
    char text[ADDR_TEXT_MAX];
    const char *name = arrival->server_name;
    const char *address = hello_address(name, arrival->fd, arrival->local, text);
    struct acceptor *next = successor_of_socket(arrival->acceptor, arrival->fd);
    bool has_moved = next != NULL &&
                     server_name_host(&worker->catalog->hosts, arrival->acceptor->table, name,
                                      address) == NULL &&
                     server_name_host(&worker->catalog->hosts, next->table, name, address) != NULL;
    return has_moved ? next : arrival->acceptor;
}

/* What is said in the hello decides. */
static void decide(struct worker *worker, const struct arrival *arrival)
{
    struct arrival moved;
    if (UNLIKELY(successor_is_needed(arrival->acceptor))) {
        worker_online(worker);
        moved = *arrival;
        moved.acceptor = follow_host(worker, arrival);
        arrival = &moved;
    }
    if (UNLIKELY(may_block_clients(worker, worker_settings(worker))) &&
        refuse_blocked(worker, arrival)) {
        return;
    }
    static const struct hello_refusal wrong = {SHAKE_NAME, STAT_TLS_NAME_UNKNOWN,
                                               ALERT_UNRECOGNIZED, "another node serves this host"};
    if (UNLIKELY(host_tally_is_on(worker)) && !arrival->here && !arrival->acceptor->hop) {
        count_if_forwarded(worker, arrival->acceptor->table, arrival->server_name);
    }
    struct hello_plan plan;
    char text[ADDR_TEXT_MAX];
    const char *address = hello_address(arrival->server_name, arrival->fd, arrival->local, text);
    const struct host *host =
        hello_find_plan(worker, arrival->acceptor->table, arrival->server_name, address,
                        !arrival->here && !arrival->acceptor->hop, &plan);
    if (plan.passthrough != NULL && plan.refusal == NULL &&
        UNLIKELY(host->tls->passthroughs != NULL)) {
        static const struct hello_refusal other_client = {
            SHAKE_NAME, STAT_TLS_NAME_UNKNOWN, ALERT_UNRECOGNIZED,
            "no route of this host matches the client's address"};
        plan.passthrough = host_passthrough_for(host, arrival->peer);
        plan.refusal = plan.passthrough == NULL ? &other_client : NULL;
    }
    if (plan.passthrough != NULL && tcp_rule_of(plan.passthrough)->forward == NULL &&
        !rule_is_exposed(tcp_rule_of(plan.passthrough), arrival->acceptor->hop)) {
        plan.refusal = &wrong;
    }
    if (plan.refusal != NULL) {
        refuse(worker, arrival, plan.refusal);
        return;
    }
    if (plan.cert != NULL) {
        static const struct hello_refusal blocked = {SHAKE_INTERNAL, STAT_TLS_FAILED,
                                                     ALERT_INTERNAL,
                                                     "handshakes for this host crashed nodes"};
        uint64_t subject = plan.host != NULL ? plan.host->tls->crash_subject : 0;
        crash_attribute(subject);
        if (crash_is_blocked(subject)) {
            refuse(worker, arrival, &blocked);
        } else {
            terminate(worker, arrival, &plan);
        }
        return;
    }
    const struct tcp_origin origin = relay_origin(arrival);
    const struct rule *rule = tcp_rule_of(plan.passthrough);
    if (UNLIKELY(rule->forward_refuse) && !origin.here) {
        forwarding_count(rule->forward, worker->io.idx, FORWARD_REFUSED, HOP_TLS);
        refuse(worker, arrival, &wrong);
        return;
    }
    tcp_accept_through(worker, &origin, plan.passthrough, arrival->bytes, arrival->len);
}

/* ---- of hosts that other nodes own ---- */

void hello_refuse_unserved(struct worker *worker, const struct tcp_origin *origin)
{
    static const struct hello_refusal unserved = {SHAKE_INTERNAL, STAT_TLS_FAILED, ALERT_INTERNAL,
                                                  "no node that owns this host could be reached"};
    const struct arrival arrival = {.acceptor = unconst(origin->acceptor),
                                    .fd = origin->fd,
                                    .peer = origin->peer,
                                    .local = origin->local,
                                    .start_ns = worker_turn_ns(worker)};
    refuse(worker, &arrival, &unserved);
}

bool hello_host(const struct tcp *tcp, const char *bytes, size_t len,
                char ret_host[PROXY_HOST_MAX + 1])
{
    struct tls_hello seen;
    if (tls_hello_read((const uint8_t *)bytes, len, &seen) != TLS_HELLO_OK) {
        return false;
    }
    char text[ADDR_TEXT_MAX];
    const char *address = hello_address(seen.server_name, tcp->client.fd, &tcp->local, text);
    const struct host *host = server_name_host(&tcp->worker->catalog->hosts, tcp->acceptor->table,
                                               seen.server_name, address);
    if (host != NULL) {
        (void)host_format(host, ret_host);
    }
    return host != NULL;
}

/* ---- gathering ---- */

/* It is over; what is known of it. peer and local: where its addresses are copied to. */
static struct arrival arrive(struct hello *hello, struct addr *peer, struct addr *local)
{
    *peer = hello->peer;
    *local = hello->local;
    struct arrival arrival = {.acceptor = hello->acceptor,
                              .peer = peer,
                              .local = hello->has_local ? local : NULL,
                              .start_ns = hello->start_ns,
                              .here = hello->is_here,
                              .again = hello->is_here};
    arrival.fd = hello_end(hello);
    return arrival;
}

/* It ended, or its time is over, before its hello was there. */
static void hello_gone(struct hello *hello, bool late)
{
    struct worker *worker = hello->worker;
    struct addr peer, local;
    bool empty = hello->in.len == 0, was_queued = handshake_is_queued(&hello->ticket);
    struct arrival arrival = arrive(hello, &peer, &local);
    if (empty) {
        end_empty(worker, &arrival, late ? STAT_TLS_HELLO_LATE : STAT_TLS_HELLO_NONE);
    } else {
        refuse(worker, &arrival, was_queued ? &over_share : hello_refusal_incomplete(late));
    }
}

/* Returns false if the listener has no nonTls backend. Other nodes forward only TLS. */
static bool relay_non_tls(struct hello *hello, const char *bytes, size_t len)
{
    struct worker *worker = hello->worker;
    worker_online(worker);
    const struct tls_settings *tls = hello->acceptor->hop ? NULL : worker->proxy->tls;
    for (size_t i = 0; tls != NULL && i < tls->non_tls_count; i++) {
        if (tls->non_tls[i].table == hello->acceptor->table) {
            struct addr peer, local;
            const struct arrival arrival = arrive(hello, &peer, &local);
            const struct tcp_origin origin = {.acceptor = arrival.acceptor,
                                              .fd = arrival.fd,
                                              .peer = arrival.peer,
                                              .local = arrival.local};
            tcp_accept_from(worker, &origin, tls->non_tls[i].rule, bytes, len);
            return true;
        }
    }
    return false;
}

/* ---- the queue of handshakes ---- */

/* Established connections have priority, so a turn has only a short time for new handshakes. */
static bool may_begin_handshake(struct worker *worker)
{
    if (handshake_thread_has_enough(&worker->io.handshakes)) {
        return false;
    }
    uint64_t now_ns = time_mono_ns();
    if (worker->hello_turn != worker->io.turn + 1) {
        worker->hello_turn = worker->io.turn + 1;
        worker->hello_turn_end_ns = now_ns + HANDSHAKES_NS_PER_TURN;
    }
    return now_ns < worker->hello_turn_end_ns;
}

static void find_plan(const struct hello *hello, const char *name, struct hello_plan *ret_plan)
{
    char text[ADDR_TEXT_MAX];
    const char *address = hello_address(name, hello->fd, &hello->local, text);
    (void)hello_find_plan(hello->worker, hello->acceptor->table, name, address,
                          !hello->is_here && !hello->acceptor->hop, ret_plan);
}

/* Returns false if the connection can go on now. Otherwise it waits in the queue or was refused. */
static bool wait_for_turn(struct hello *hello, const struct tls_hello *seen, const char *bytes,
                          size_t len)
{
    struct worker *worker = hello->worker;
    if (!worker->io.is_shared || (worker->tls_hellos.count == 0 && may_begin_handshake(worker))) {
        return false;
    }
    struct hello_plan plan;
    find_plan(hello, seen->server_name, &plan);
    if (plan.refusal != NULL || plan.cert == NULL) {
        return false;
    }
    /* A flood of direct clients must not delay those of other nodes, and the reverse. */
    uint64_t tenant = (plan.host != NULL ? plan.host->tls->tenant : 0) ^ hello->acceptor->hop;
    if (!handshake_queue_has_room(&worker->tls_hellos, tenant, acceptor_hellos_max(worker))) {
        struct addr peer, local;
        struct arrival arrival = arrive(hello, &peer, &local);
        arrival.server_name = seen->server_name;
        refuse(worker, &arrival, &over_share);
        return true;
    }
    if (hello->in.len == 0) {
        chunkq_put(&worker->io.chunks, &hello->in, bytes, len);
    }
    handshake_queue_add(&worker->tls_hellos, &hello->ticket, tenant,
                        tls_cert_signing_cost(plan.cert));
    wheel_clear(&worker->io.wheel, &hello->timer);
    worker_deadline(worker, &hello->timer, QUEUE_TIMEOUT_MS);
    return true;
}

/* Copies what was gathered to the scratch buffer, and returns its length. */
static size_t copy_gathered(struct hello *hello)
{
    struct io_loop *io = &hello->worker->io;
    size_t len = MIN(hello->in.len, sizeof(io->scratch)); /* bounded by WIRE_MAX twice */
    memcpy(io->scratch, chunkq_pull(&io->chunks, &hello->in, len), len);
    return len;
}

/* The ClientHello is whole or invalid. `bytes` are not in hello->in. */
static void hello_finish(struct hello *hello, enum tls_hello_result result,
                         const struct tls_hello *seen, const char *bytes, size_t len)
{
    struct worker *worker = hello->worker;
    struct addr peer, local;
    struct arrival arrival = arrive(hello, &peer, &local);
    arrival.bytes = bytes;
    arrival.len = len;
    if (result != TLS_HELLO_OK) {
        refuse(worker, &arrival, hello_refusal_of(result));
        return;
    }
    arrival.server_name = seen->server_name;
    if (UNLIKELY(seen->offers_acme) && respond_to_challenge(worker, &arrival)) {
        return;
    }
    decide(worker, &arrival);
}

/* The routes may have changed during the wait, so the decision is made now. */
static void begin_queued(struct worker *worker)
{
    while (worker->tls_hellos.count != 0 && may_begin_handshake(worker)) {
        struct hello *hello =
            CONTAINER_OF(handshake_queue_take(&worker->tls_hellos), struct hello, ticket);
        struct tls_hello seen;
        size_t len = copy_gathered(hello);
        const char *bytes = worker->io.scratch;
        hello_finish(hello, tls_hello_read((const uint8_t *)bytes, len, &seen), &seen, bytes, len);
        worker_settle(worker);
    }
    if (worker->tls_hellos.count != 0 && !handshake_thread_has_enough(&worker->io.handshakes)) {
        worker->io.has_work = true; /* otherwise the thread causes the next turn */
    }
}

/* ---- waiting for a certificate ---- */

static void on_pause_over(struct name_pause *pause)
{
    struct hello *hello = CONTAINER_OF(pause, struct hello, pause);
    struct tls_hello seen;
    size_t len = copy_gathered(hello);
    const char *bytes = hello->worker->io.scratch;
    enum tls_hello_result result = tls_hello_read((const uint8_t *)bytes, len, &seen);
    ASSERT(result == TLS_HELLO_OK); /* it was before the pause */
    if (!wait_for_turn(hello, &seen, bytes, len)) {
        hello_finish(hello, result, &seen, bytes, len);
    }
}

/* Returns false if the connection can go on now. The CA's validation never waits for its own order.
 */
static bool pause_for_certificate(struct hello *hello, const struct tls_hello *seen,
                                  const char *bytes, size_t len)
{
    struct worker *worker = hello->worker;
    const char *name = seen->server_name;
    if (LIKELY(!name_certs_are_used(worker)) || name[0] == '\0' || seen->offers_acme) {
        return false;
    }
    struct hello_plan plan;
    find_plan(hello, name, &plan);
    if (!plan.lacks_cert ||
        peer_block_reason(worker, &hello->peer, hello->acceptor->table, name) != REASON_NONE) {
        return false;
    }
    hello->pause.on_end = on_pause_over;
    if (!name_pause_begin(worker, &hello->pause, name, plan.is_approved, &hello->peer)) {
        return false;
    }
    if (hello->in.len == 0) {
        chunkq_put(&worker->io.chunks, &hello->in, bytes, len);
    }
    wheel_clear(&worker->io.wheel, &hello->timer);
    return true;
}

/* Its ClientHello is whole, so nothing more is read. */
static bool is_waiting(const struct hello *hello)
{
    return handshake_is_queued(&hello->ticket) || name_pause_is_active(&hello->pause);
}

/* ---- reading ---- */

/* What has come, once. The bytes are in the scratch, or with what came before in the queue. */
static void hello_read(struct hello *hello)
{
    struct worker *worker = hello->worker;
    ssize_t n = io_recv(hello->fd, worker->io.scratch, TLS_HELLO_WIRE_MAX);
    if (n < 0 && (errno == EAGAIN || errno == EINTR)) {
        return;
    }
    if (n <= 0) {
        hello_gone(hello, false);
        return;
    }
    const char *bytes = worker->io.scratch;
    size_t len = (size_t)n;
    if (hello->in.len != 0) {
        chunkq_put(&worker->io.chunks, &hello->in, worker->io.scratch, (size_t)n);
        len = copy_gathered(hello);
    }
    if (UNLIKELY(hello_is_foreign(bytes, len)) && relay_non_tls(hello, bytes, len)) {
        return;
    }
    struct tls_hello seen;
    enum tls_hello_result result = tls_hello_read((const uint8_t *)bytes, len, &seen);
    if (result == TLS_HELLO_MORE) {
        if (hello->in.len == 0) {
            chunkq_put(&worker->io.chunks, &hello->in, bytes, len);
        }
        return;
    }
    if (result != TLS_HELLO_OK || (!pause_for_certificate(hello, &seen, bytes, len) &&
                                   !wait_for_turn(hello, &seen, bytes, len))) {
        hello_finish(hello, result, &seen, bytes, len);
    }
}

static void on_events(struct poller_item *item, uint32_t events)
{
    struct hello *hello = CONTAINER_OF(item, struct hello, item);
    if (hello->fd >= 0 && !is_waiting(hello)) {
        hello_read(hello);
    }
    if (hello->fd < 0 || (events & (IO_PEER_CLOSED | IO_HANGUP | IO_ERROR)) == 0) {
        return;
    }
    if (!is_waiting(hello)) {
        hello_read(hello); /* the end behind it, which is told once */
    }
    if (hello->fd >= 0 && is_waiting(hello)) {
        static const struct hello_refusal left = {SHAKE_CLOSED, STAT_TLS_FAILED, 0,
                                                  "the client left while its handshake waited"};
        struct addr peer, local;
        struct arrival arrival = arrive(hello, &peer, &local);
        refuse(hello->worker, &arrival, &left);
    }
}

void hello_timeout(struct hello *hello)
{
    if (hello->in.len != 0 || !relay_non_tls(hello, NULL, 0)) {
        hello_gone(hello, true);
    }
}

void hello_shed(struct hello *hello)
{
    hello_gone(hello, true);
}

void hello_accept(struct worker *worker, struct acceptor *acceptor, int fd, const struct addr *peer,
                  const struct addr *local)
{
    const struct proxy_tls *tls = worker_tls(worker);
    struct hello *hello = mem_new(sizeof(*hello));
    hello->item.on_events = on_events;
    hello->fd = fd;
    hello->worker = worker;
    hello->acceptor = acceptor;
    hello->peer = *peer;
    hello->has_local = local != NULL;
    if (local != NULL) {
        hello->local = *local;
    }
    hello->start_ns = worker_turn_ns(worker);
    hello->timer.kind = WHEEL_HELLO;
    DL_PREPEND(worker->hellos, hello); /* those that are watched stand behind the fresh ones */
    worker_client_opened(worker);
    worker_deadline(worker, &hello->timer, tls != NULL ? tls->inspect_ms : 1);
}

void hello_go_on(struct worker *worker, const struct tcp_origin *origin, const char *bytes,
                 size_t len)
{
    struct tls_hello seen;
    enum tls_hello_result result = tls_hello_read((const uint8_t *)bytes, len, &seen);
    ASSERT(result == TLS_HELLO_OK); /* it was before it waited */
    hello_accept(worker, unconst(origin->acceptor), origin->fd, origin->peer, origin->local);
    struct hello *hello = worker->hellos;
    hello->is_here = true;
    if (!pause_for_certificate(hello, &seen, bytes, len)) {
        hello_finish(hello, result, &seen, bytes, len);
    }
}

/* The kernel is out of room for watching it. */
static void hello_unwatched(struct hello *hello)
{
    static const struct hello_refusal full = {SHAKE_INTERNAL, STAT_TLS_HELLO_FAULT, 0,
                                              "the node is out of resources"};
    struct worker *worker = hello->worker;
    struct addr peer, local;
    struct arrival arrival = arrive(hello, &peer, &local);
    refuse(worker, &arrival, &full);
}

void hello_read_fresh(struct worker *worker)
{
    struct hello *next;
    for (struct hello *hello = worker->hellos; hello != NULL && !hello->watched; hello = next) {
        next = hello->next;
        if (!is_waiting(hello)) {
            hello_read(hello);
        }
        if (hello->fd >= 0) {
            hello->watched = poller_add(&worker->io.poller, hello->fd, &hello->item, false);
            if (!hello->watched) {
                hello_unwatched(hello);
            }
        }
        worker_settle(worker);
    }
    begin_queued(worker);
}

void hello_cut(struct worker *worker)
{
    while (worker->hellos != NULL) {
        (void)close(hello_end(worker->hellos)); /* not its fault */
    }
}
