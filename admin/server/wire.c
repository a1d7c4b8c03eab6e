/*
 * The bytes of a connection: as they are, or through TLS.
 *
 * Engines share one output buffer, emptied after every call; an idle connection holds no buffer of
 * ours. A connection that has not shown a credential is kept for a short while only, and the oldest
 * such makes room when there are many: who opens connections and says nothing cannot keep others
 * out.
 */
#include "admin/server/server.h"

#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/tls/tls_lib.h"

#include <string.h>
#include <utlist.h>

enum {
    CIPHER_BYTES_MAX = 256 * 1024,
    PLAIN_BYTES_MAX = 64 * 1024,
    ALERT_LINGER_MS = 1000,
    PROBE_GRACE_MS = 500,
    FRESH_MAX = 64, /* connections without a credential so far */
    ROOM_MIN = 8,   /* places that are kept for who comes next */
};

/* ---- what the server is configured with ---- */

int wire_set_tls(struct admin *admin, const struct admin_tls *tls, struct err_info *err)
{
    if (admin->tls_lib == NULL) {
        struct tls_lib_config config = {.keylog_fd = -1, .certs_max = 4, .contexts_max = 4};
        int rc = tls_lib_new(&config, &admin->tls_lib, err);
        if (rc != RC_OK) {
            admin->tls_lib = NULL;
            return rc;
        }
        buf_init(&admin->cipher, CIPHER_BYTES_MAX);
    }
    tls_cert_ref(tls->cert);
    tls_policy_ref(tls->policy);
    tls_cert_unref(admin->tls.cert);
    tls_policy_unref(admin->tls.policy);
    admin->tls = *tls;
    return RC_OK;
}

void wire_deinit(struct admin *admin)
{
    tls_cert_unref(admin->tls.cert);
    tls_policy_unref(admin->tls.policy);
    tls_lib_free(admin->tls_lib);
    admin->tls_lib = NULL;
    buf_deinit(&admin->cipher);
}

/* ---- room ---- */

/* Each port has its own limit, so a flood on one closes no connection of the other. */
void wire_make_room(struct admin *admin, bool is_monitoring)
{
    size_t fresh = 0, total = 0;
    struct conn *conn, *oldest = NULL;
    DL_FOREACH (admin->conns, conn) {
        if (!(is_monitoring ? conn->is_monitoring : conn->tls) || !stream_is_open(conn->stream)) {
            continue;
        }
        total++;
        if (!conn->known) {
            oldest = oldest != NULL ? oldest : conn;
            fresh++;
        }
    }
    /* No probe shows a credential, so a burst of them would close each other before being read. */
    if (oldest != NULL && is_monitoring &&
        uv_now(admin->loop) - oldest->accepted_ms < PROBE_GRACE_MS) {
        return;
    }
    if (oldest != NULL && (fresh > FRESH_MAX || total + ROOM_MIN > ADMIN_CONNECTIONS_MAX)) {
        admin->count.displaced++;
        stream_close(oldest->stream, STREAM_LOCAL, "made room for another connection");
    }
}

static bool is_api_port_crowded(const struct admin *admin)
{
    size_t total = 0;
    for (const struct conn *conn = admin->conns; conn != NULL; conn = conn->next) {
        total += !conn->is_monitoring && !stream_is_unix(conn->stream);
    }
    return total + ROOM_MIN >= ADMIN_CONNECTIONS_MAX;
}

bool wire_open(struct conn *conn)
{
    struct admin *admin = conn->admin;
    conn->wire = (struct tls_stream){.stream = conn->stream, .cipher = &admin->cipher};
    if (conn->is_monitoring) {
        wire_make_room(admin, true);
        return true;
    }
    if (!stream_is_unix(conn->stream) && is_api_port_crowded(admin)) {
        shares_displace_conn(admin);
    }
    if (stream_is_unix(conn->stream) || admin->tls_lib == NULL) {
        return true;
    }
    conn->tls = true;
    struct tls_accept accept = {.policy = admin->tls.policy, .cert = admin->tls.cert};
    struct err_info err = {0};
    if (tls_lib_accept(admin->tls_lib, &accept, &admin->cipher, &conn->wire.engine, &err) !=
        RC_OK) {
        static struct log_limit limit;
        uint32_t suppressed = 0;
        if (log_limit_pass(&limit, 1, &suppressed)) {
            log_error("admin: no TLS for a connection", "reason=\"%s\" left_out=%u", err.text,
                      suppressed);
        }
        conn->wire.engine = NULL;
        return false;
    }
    wire_make_room(admin, false);
    return true;
}

void wire_close(struct conn *conn)
{
    tls_engine_free(conn->wire.engine);
    conn->wire.engine = NULL;
}

/* ---- out ---- */

int wire_write(struct conn *conn, const void *bytes, size_t len)
{
    struct tls_stream_result result = tls_stream_write(&conn->wire, bytes, len);
    return result.tls != RC_OK ? RC_CLOSED : result.write;
}

void wire_finish(struct conn *conn, uint64_t linger_ms)
{
    (void)tls_stream_end(&conn->wire); /* the connection ends either way */
    stream_finish(conn->stream, linger_ms);
}

/* ---- in ---- */

/* Plain HTTP on a port that speaks TLS: said in plain HTTP, as the client would not see else. */
static void refuse_plain(struct conn *conn)
{
    static const char text[] = "HTTP/1.1 400 Bad Request\r\n"
                               "Content-Type: text/plain; charset=utf-8\r\n"
                               "Content-Length: 46\r\nConnection: close\r\n\r\n"
                               "This port speaks TLS: use https:// to reach it";
    conn->state = CONN_CLOSING;
    conn->admin->count.handshakes_failed++;
    if (stream_write(conn->stream, text, sizeof(text) - 1) != RC_OK) {
        stream_close(conn->stream, STREAM_LOCAL, NULL);
        return;
    }
    stream_finish(conn->stream, ALERT_LINGER_MS);
}

/* The handshake or a record failed, and the alert was sent. */
static void fail(struct conn *conn)
{
    bool was_open = conn->state != CONN_CLOSING && conn->handshaken;
    log_debug("admin: TLS failed", "reason=\"%s\"", tls_engine_error(conn->wire.engine));
    conn->admin->count.handshakes_failed += !conn->handshaken;
    if (was_open) {
        stream_close(conn->stream, STREAM_RESET, "TLS failed");
        return;
    }
    conn->state = CONN_CLOSING;
    stream_finish(conn->stream, ALERT_LINGER_MS);
}

static bool wants_input(const struct conn *conn)
{
    return stream_is_open(conn->stream) && conn->state != CONN_CLOSING;
}

struct decrypted {
    struct conn *conn;
    struct buf plain;
};

static bool on_decrypted(void *arg)
{
    struct decrypted *input = arg;
    struct conn *conn = input->conn;
    conn->handshaken = tls_engine_state(conn->wire.engine) != TLS_HANDSHAKE;
    if (input->plain.len > 0) {
        conn_data(conn, (const uint8_t *)input->plain.data, input->plain.len);
        buf_reset(&input->plain);
    }
    return wants_input(conn);
}

void wire_data(struct conn *conn, const uint8_t *bytes, size_t len)
{
    if (conn->wire.engine == NULL) {
        conn_data(conn, bytes, len);
        return;
    }
    if (!conn->begun && len > 0) {
        conn->begun = true;
        if (bytes[0] >= 'A' && bytes[0] <= 'Z') {
            refuse_plain(conn);
            return;
        }
    }
    if (!wants_input(conn)) {
        return;
    }
    struct decrypted input = {.conn = conn};
    buf_init(&input.plain, PLAIN_BYTES_MAX);
    input.plain.wipes = true;
    struct tls_stream_result result =
        tls_stream_feed(&conn->wire, bytes, len, &input.plain, on_decrypted, &input);
    buf_deinit(&input.plain);
    if (result.tls == RC_PEER) {
        fail(conn);
    } else if (result.write != RC_OK) {
        stream_close(conn->stream, STREAM_LOCAL, "the client reads too slowly");
    } else if (result.tls == RC_CLOSED && wants_input(conn)) {
        conn_ended(conn);
    }
}
