/*
 * Life of the server: listeners, clocks, the end; and what the node tells it.
 */
#include "admin/server/server.h"

#include "admin/server/list/summary_cache.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/tls/tls_cert.h"

#include <string.h>
#include <utlist.h>

enum { WATCH_RING_EVENTS = 8192, UNIX_MODE = 0660, FIRST_REQUEST_MS = 1000 };

static void on_tick(uv_timer_t *timer)
{
    struct admin *admin = timer->data;
    uint64_t now = uv_now(admin->loop);
    monitoring_expire(admin);
    summary_cache_tick(admin->summaries);
    wire_make_room(admin, true); /* a full listener accepts nothing, so no new client does this */
    bool overdue = admin->stopping && now - admin->stop_ms > ADMIN_STOP_MS;
    struct conn *conn, *next;
    DL_FOREACH_SAFE (admin->conns, conn, next) { /* closing is never done from within */
        if (overdue) {
            stream_close(conn->stream, STREAM_SHUTDOWN, NULL);
        } else {
            conn_tick(conn, now);
        }
    }
}

bool admin_must_wait(const struct admin *admin)
{
    const struct view *view = &admin->view;
    return !admin->stopping && view->ops->is_compiling != NULL &&
           view->ops->is_compiling(view->ctx);
}

static void on_kick(uv_idle_t *idle)
{
    struct admin *admin = idle->data;
    uint64_t end_ns = uv_hrtime() + admin->turn_ns;
    (void)uv_idle_stop(idle); /* cannot fail */
    size_t left = admin->conn_count;
    for (bool late = false; left > 0 && !late; left--) {
        struct conn *conn = admin->conns;
        DL_DELETE(admin->conns, conn);
        DL_APPEND(admin->conns, conn); /* those behind it come first next time */
        if (conn->state == CONN_STREAM && stream_is_open(conn->stream)) {
            admin->count.slices += !conn->call->is_watch;
            conn_pump(conn); /* closing is never done from within */
        }
        late = uv_hrtime() >= end_ns;
    }
    admin->count.slices += admin->jobs.turned != NULL;
    bool more = (admin->jobs.turned != NULL && admin_must_wait(admin)) || jobs_turn(&admin->jobs);
    if (more || left > 0) {
        admin_kick(admin);
    }
    shares_turn(admin);
}

void admin_kick(struct admin *admin)
{
    /* No timer: one of no time that is started by its own callback may run again before the loop
     * has looked at anything else. */
    if (!uv_is_closing((uv_handle_t *)&admin->kick)) {
        (void)uv_idle_start(&admin->kick, on_kick); /* fails only without a callback */
    }
}

/* ---- the end ---- */

static void on_part_closed(void *owner)
{
    struct admin *admin = owner;
    admin->handles--;
    admin_check_closed(admin);
}

static void on_handle_closed(uv_handle_t *handle)
{
    on_part_closed(handle->data);
}

void admin_check_closed(struct admin *admin)
{
    if (!admin->stopping || admin->conn_count > 0 || admin->call_count > 0) {
        return;
    }
    if (!uv_is_closing((uv_handle_t *)&admin->tick)) {
        uv_close((uv_handle_t *)&admin->tick, on_handle_closed);
        uv_close((uv_handle_t *)&admin->kick, on_handle_closed);
        if (admin->audit != NULL) {
            audit_close(admin->audit, on_part_closed, admin); /* no call waits for it any more */
        }
        return;
    }
    if (admin->handles > 0) {
        return;
    }
    void (*closed)(void *arg) = admin->closed;
    void *arg = admin->closed_arg;
    watch_ring_deinit(&admin->ring);
    summary_cache_free(admin->summaries);
    wire_deinit(admin);
    buf_deinit(&admin->metrics);
    mem_free(admin);
    if (closed != NULL) {
        closed(arg);
    }
}

void admin_stop(struct admin *admin, void (*closed)(void *arg), void *arg)
{
    ASSERT(!admin->stopping);
    admin->stopping = true;
    admin->stop_ms = uv_now(admin->loop);
    admin->closed = closed;
    admin->closed_arg = arg;
    jobs_stop(&admin->jobs);
    if (admin->unix_listener != NULL) {
        listener_close(admin->unix_listener, on_part_closed, admin);
    }
    if (admin->tcp_listener != NULL) {
        listener_close(admin->tcp_listener, on_part_closed, admin);
    }
    if (admin->monitoring_listener != NULL) {
        listener_close(admin->monitoring_listener, on_part_closed, admin);
    }
    struct conn *conn, *next;
    DL_FOREACH_SAFE (admin->conns, conn, next) {
        conn_close_when_idle(conn);
    }
    admin_check_closed(admin); /* never ends here: the timers close through the loop */
}

/* ---- the beginning ---- */

static int open_listeners(struct admin *admin, const struct admin_config *config,
                          struct err_info *err)
{
    struct listener_config listener = {.streams_max = ADMIN_CONNECTIONS_MAX,
                                       .on_accept = conn_accept,
                                       .owner = admin,
                                       .inherited = config->inherited};
    if (config->unix_path != NULL && config->unix_path[0] != '\0') {
        int rc = listener_open_unix(admin->loop, config->unix_path, UNIX_MODE, &listener,
                                    &admin->unix_listener, err);
        if (rc != RC_OK) {
            return err_prefix(err, rc, "admin");
        }
        admin->handles++;
    }
    if (config->listen != NULL) {
        char text[ADDR_TEXT_MAX];
        if (admin->tls.cert == NULL && !addr_is_loopback(config->listen)) {
            return err_set(err, RC_INVALID,
                           "admin: %s is not a loopback address; without TLS only 127.0.0.1 and "
                           "[::1] are accepted",
                           addr_format(config->listen, text));
        }
        int rc =
            listener_open_tcp(admin->loop, config->listen, &listener, &admin->tcp_listener, err);
        if (rc != RC_OK) {
            return err_prefix(err, rc, "admin");
        }
        admin->handles++;
        listener_addr(admin->tcp_listener, &admin->listen_addr);
    }
    if (config->monitoring != NULL) {
        listener.on_accept = conn_accept_monitoring;
        int rc = listener_open_tcp(admin->loop, config->monitoring, &listener,
                                   &admin->monitoring_listener, err);
        if (rc != RC_OK) {
            return err_prefix(err, rc, "monitoring.listen");
        }
        admin->handles++;
        listener_addr(admin->monitoring_listener, &admin->monitoring_addr);
    }
    return RC_OK;
}

static void start_timers(struct admin *admin)
{
    int rc = uv_timer_init(admin->loop, &admin->tick);
    rc |= uv_idle_init(admin->loop, &admin->kick);
    admin->tick.data = admin;
    admin->kick.data = admin;
    rc |= uv_timer_start(&admin->tick, on_tick, ADMIN_TICK_MS, ADMIN_TICK_MS);
    ASSERT(rc == 0); /* timers need nothing that could be missing */
    admin->handles += 2;
}

int admin_start(uv_loop_t *loop, const struct admin_config *config, const struct admin_ops *ops,
                void *ctx, struct admin **ret_admin, struct err_info *err)
{
    struct admin *admin = mem_new(sizeof(*admin));
    admin->loop = loop;
    admin->jobs.loop = loop;
    admin->turn_ns = ADMIN_TURN_NS;
    admin->view = (struct view){.ops = ops, .ctx = ctx};
    admin->body_bytes_max =
        config->body_bytes_max != 0 ? config->body_bytes_max : (size_t)ADMIN_BODY_BYTES_DEFAULT;
    admin->reads_proxy_protocol = config->reads_proxy_protocol;
    watch_ring_init(&admin->ring, WATCH_RING_EVENTS, ops->revision(ctx));
    admin->summaries = summary_cache_new(&admin->view);
    throttle_init(&admin->throttle);
    start_timers(admin);
    if (config->audit_path != NULL && config->audit_path[0] != '\0') {
        admin->audit = audit_open(loop, config->audit_path, AUDIT_FILE_BYTES);
        admin->handles++;
    }
    int rc = config->tls != NULL ? wire_set_tls(admin, config->tls, err) : RC_OK;
    rc = rc != RC_OK ? err_prefix(err, rc, "admin") : open_listeners(admin, config, err);
    if (rc != RC_OK) {
        admin_stop(admin, NULL, NULL); /* what is open closes through the loop, then it is freed */
        return rc;
    }
    *ret_admin = admin;
    return RC_OK;
}

void admin_pause(struct admin *admin, struct inherited *set)
{
    struct listener **listeners[] = {&admin->unix_listener, &admin->tcp_listener,
                                     &admin->monitoring_listener};
    for (size_t i = 0; i < ARRAY_LEN(listeners); i++) {
        if (*listeners[i] != NULL) {
            listener_share(*listeners[i], set);
            listener_close(*listeners[i], on_part_closed, admin);
            *listeners[i] = NULL;
        }
    }
}

int admin_resume(struct admin *admin, struct inherited *set, const char *unix_path,
                 struct err_info *err)
{
    bool has_tcp = admin->listen_addr.sa.sa_family != AF_UNSPEC;
    bool monitors = admin->monitoring_addr.sa.sa_family != AF_UNSPEC;
    const struct admin_config config = {
        .inherited = set,
        .unix_path = admin->unix_listener == NULL ? unix_path : NULL,
        .listen = has_tcp && admin->tcp_listener == NULL ? &admin->listen_addr : NULL,
        .monitoring =
            monitors && admin->monitoring_listener == NULL ? &admin->monitoring_addr : NULL,
    };
    return open_listeners(admin, &config, err);
}

bool admin_is_idle(const struct admin *admin)
{
    for (const struct conn *conn = admin->conns; conn != NULL; conn = conn->next) {
        /* The request of a new connection is on its way, and its client would not retry it. */
        bool is_new = uv_now(admin->loop) - conn->accepted_ms < FIRST_REQUEST_MS;
        if (conn->state != CONN_STREAM &&
            (conn->state != CONN_HEAD || conn->in.len > 0 || is_new)) {
            return false;
        }
    }
    return true;
}

int admin_set_tls(struct admin *admin, const struct admin_tls *tls, struct err_info *err)
{
    ASSERT(admin->tls_lib != NULL);
    return wire_set_tls(admin, tls, err);
}

bool admin_has_tls(const struct admin *admin)
{
    return admin->tls.cert != NULL;
}

void admin_listen_addr(const struct admin *admin, struct addr *ret_addr)
{
    *ret_addr = admin->listen_addr;
}

void admin_monitoring_addr(const struct admin *admin, struct addr *ret_addr)
{
    *ret_addr = admin->monitoring_addr;
}

void admin_notify(struct admin *admin, const struct object *object, bool deleted, uint64_t revision)
{
    watch_ring_add(&admin->ring, object->kind, object->id, deleted, revision);
    summary_cache_change(admin->summaries, object, deleted);
    if (admin->watchers > 0) {
        admin_kick(admin);
    }
}

void admin_notify_member(struct admin *admin, const char *id, const char *name, bool forgotten,
                         uint64_t revision)
{
    char text[ADMIN_NAME_MAX + 24];
    (void)snprintf(text, sizeof(text), "%s/%s", id, name);
    watch_ring_add(&admin->ring, NULL, text, forgotten, revision);
    summary_cache_invalidate(admin->summaries); /* only the reports of running members count */
    if (admin->watchers > 0) {
        admin_kick(admin);
    }
}

void admin_notify_move(struct admin *admin, const char *name, uint64_t revision)
{
    watch_ring_add(&admin->ring, kind_by_name("VirtualAddress"), name, false, revision)->moved =
        true;
    if (admin->watchers > 0) {
        admin_kick(admin);
    }
}

int admin_audit_result(const struct admin *admin)
{
    return admin->audit != NULL ? audit_last_result(admin->audit) : RC_OK;
}

void admin_metrics(const struct admin *admin, struct buf *out)
{
    size_t jobs = admin->jobs.running != NULL;
    const struct job *job;
    DL_FOREACH (admin->jobs.waiting, job) {
        jobs++;
    }
    count_format(&admin->count, out);
    text_counter(out, "skein_admin_slices_total",
                 "Slices of long API calls that ran in a later turn of the control loop.",
                 admin->count.slices);
    text_counter(
        out, "skein_admin_overtaking_changes_total",
        "Changes of endpoints that preceded a large write in progress, which kept its work.",
        admin->count.overtaken);
    text_counter(out, "skein_admin_previewed_objects_total",
                 "Objects that impact checks have put into a preview.", admin->count.previewed);
    text_counter(out, "skein_admin_write_restarts_total",
                 "Times that a write which had reserved the node began again after a change.",
                 admin->count.restarts);
    text_counter(out, "skein_admin_list_summaries_total",
                 "Objects whose status was computed for the cache of sorted lists.",
                 summary_cache_computed(admin->summaries));
    text_gauge(out, "skein_admin_connections", "Open connections to the admin API.",
               admin->conn_count);
    text_gauge(out, "skein_admin_watchers", "Open watches.", admin->watchers);
    text_gauge(out, "skein_admin_jobs",
               "Large admin API requests and responses that are queued or being processed.", jobs);
    if (admin->tls.cert != NULL) {
        text_gauge_real(out, "skein_admin_certificate_not_after_seconds",
                        "Expiry of the admin API's certificate, as Unix time.",
                        (double)tls_cert_info(admin->tls.cert)->not_after);
    }
    if (admin->audit != NULL) {
        text_counter(out, "skein_admin_audit_lost_total",
                     "Audit records that could not be written.", audit_lost(admin->audit));
    }
}
