/*
 * connect -> (TLS: handshake) -> (TCP: good) -> write the request -> read and judge -> close.
 *
 * The memory is freed when the stream has closed. The engine is freed as soon as the probe ends.
 */
#include "node/health/look.h"

#include "node/base/crash_config.h"
#include "node/base/mem.h"
#include "node/health/probe_steps.h"
#include "node/net/proxy_header.h"
#include "node/net/socket_endpoint.h"
#include "node/net/tls_stream.h"
#include "node/tls/tls_hint.h"

#include <stdio.h>

struct look {
    struct tls_stream io;
    bool closing;
    bool connected;
    bool asked;                /* the request was written */
    enum tls_hint hint;        /* added to the message if the probe fails */
    struct buf cipher;         /* that the engine wants to send */
    struct buf plain;          /* that it has decrypted */
    size_t request_used;       /* of the request, sent so far */
    struct check_spec *spec;   /* one reference */
    struct judge judge;        /* unless CHECK_TCP */
    struct probe_h2 *h2;       /* NULL unless the probe uses HTTP/2 */
    struct probe_steps *steps; /* NULL unless the check has steps */
    struct buf request;
    struct endpoint_addr addr; /* a copy */
    look_done_fn done;         /* NULL once cancelled or called */
    void *arg;
};

static void look_free(struct look *look)
{
    probe_h2_free(look->h2);
    probe_steps_free(look->steps);
    if (look->spec->type != CHECK_TCP) {
        judge_deinit(&look->judge);
    }
    buf_deinit(&look->request);
    buf_deinit(&look->cipher);
    buf_deinit(&look->plain);
    check_spec_unref(look->spec);
    endpoint_addr_deinit(&look->addr);
    mem_free(look);
}

void look_cancel(struct look *look)
{
    if (!look->closing) {
        look->closing = true;
        look->done = NULL;
        tls_engine_free(look->io.engine);
        look->io.engine = NULL;
        stream_close(look->io.stream, STREAM_LOCAL, NULL);
    }
}

/* Closed first, so that the owner may do as it likes. */
static void look_finish(struct look *look, enum look_result result, const char *why)
{
    look_done_fn done = look->done;
    void *arg = look->arg;
    char text[LOOK_TEXT_MAX];
    if (look->hint == TLS_HINT_NONE && look->io.engine != NULL) {
        look->hint =
            tls_hint_of_allowance(look->io.engine, look->judge.body.framing == H1_BODY_UNTIL_CLOSE);
    }
    if (result != LOOK_GOOD && look->hint != TLS_HINT_NONE) {
        (void)snprintf(text, sizeof(text), "%.200s; %s%s", why,
                       look->hint == TLS_HINT_EXPECTS_TLS ? "the endpoint expects TLS: " : "",
                       tls_hint_remedy(look->hint));
        why = text;
    }
    look_cancel(look);
    if (done != NULL) {
        done(arg, result, why);
    }
}

/* Descriptors, ports and memory are this node's; everything else may well be the endpoint's. */
static enum look_result result_of(int uv_code)
{
    return uv_code == UV_EMFILE || uv_code == UV_ENFILE || uv_code == UV_ENOBUFS ||
                   uv_code == UV_ENOMEM || uv_code == UV_EADDRNOTAVAIL || uv_code == UV_EADDRINUSE
               ? LOOK_LOCAL
               : LOOK_CONNECT;
}

static enum look_result connect_failed(const struct endpoint_addr *addr, int uv_code,
                                       char why[LOOK_TEXT_MAX])
{
    char where[ENDPOINT_TEXT_MAX];
    (void)snprintf(why, LOOK_TEXT_MAX, "connect to %s: %s", endpoint_addr_format(addr, where),
                   addr->socket != NULL ? socket_endpoint_error_text(-uv_code)
                                        : uv_strerror(uv_code));
    return result_of(uv_code);
}

static void lost(struct look *look, int uv_code)
{
    char why[LOOK_TEXT_MAX];
    (void)snprintf(why, sizeof(why), "connection lost: %s", uv_strerror(uv_code));
    look_finish(look, LOOK_CLOSED, why);
}

/* rc is an error of stream_write. */
static void write_failed(struct look *look, int rc)
{
    lost(look, rc == RC_FULL ? UV_ENOBUFS : stream_error(look->io.stream));
}

static void tls_failed(struct look *look)
{
    char why[LOOK_TEXT_MAX];
    const char *verify = tls_engine_verify_text(look->io.engine);
    look->hint = tls_hint_of_handshake(look->io.engine);
    if (verify[0] != '\0') {
        (void)snprintf(why, sizeof(why), "certificate: %s", verify);
    } else {
        (void)snprintf(why, sizeof(why), "TLS: %s", tls_engine_error(look->io.engine));
    }
    look_finish(look, LOOK_TLS, why);
}

/* Finishes the probe if the result is an error. */
static void check_sent(struct look *look, struct tls_stream_result result)
{
    if (result.tls != RC_OK) {
        tls_failed(look);
    } else if (result.write != RC_OK) {
        write_failed(look, result.write);
    }
}

/* Sends what is new in the request buffer. */
static struct tls_stream_result send_request(struct look *look)
{
    size_t from = look->request_used;
    look->asked = true;
    look->request_used = look->request.len;
    return tls_stream_write(&look->io, look->request.data + from, look->request.len - from);
}

/* Runs the steps as far as the bytes allow. May finish the probe. */
static void feed_steps(struct look *look, const char *bytes, size_t len)
{
    char why[LOOK_TEXT_MAX] = "";
    look->asked = true;
    enum look_result result = probe_steps_feed(look->steps, bytes, len, &look->request, why);
    struct tls_stream_result sent = {0};
    if (look->request_used < look->request.len) {
        sent = send_request(look);
    }
    if (result == LOOK_PENDING) {
        check_sent(look, sent);
    } else { /* an endpoint may close before the last step's farewell */
        look_finish(look, result, why);
    }
}

/* The handshake is done. May finish the look. */
static void secured(struct look *look)
{
    if (look->steps != NULL) {
        feed_steps(look, "", 0);
        return;
    }
    if (look->spec->type == CHECK_TCP) {
        (void)tls_stream_end(&look->io); /* nothing is waited for */
        look_finish(look, LOOK_GOOD, "");
        return;
    }
    struct tls_facts facts;
    tls_engine_facts(look->io.engine, &facts);
    if (look->h2 != NULL && !facts.h2) {
        look_finish(look, LOOK_TLS, "TLS: the endpoint did not select h2 by ALPN");
        return;
    }
    check_sent(look, send_request(look));
}

/* HTTP/2 may have frames to send in return. May finish the probe. */
static void feed_response(struct look *look, const char *bytes, size_t len)
{
    if (look->steps != NULL) {
        feed_steps(look, bytes, len);
        return;
    }
    char why[LOOK_TEXT_MAX] = "";
    enum look_result result = look->h2 == NULL ? judge_feed(&look->judge, bytes, len, why)
                                               : probe_h2_feed(look->h2, bytes, len, why);
    if (result != LOOK_PENDING) {
        look_finish(look, result, why);
    } else if (look->request_used < look->request.len) {
        struct tls_stream_result sent = send_request(look);
        if (look->io.engine != NULL) { /* in plaintext, the next read reports a failure */
            check_sent(look, sent);
        }
    }
}

/* notified: the endpoint sent close_notify. Without it, a TLS response may be truncated. */
static void end_response(struct look *look, bool notified)
{
    if (!look->asked) {
        look->hint = TLS_HINT_NO_HANDSHAKE;
        look_finish(look, LOOK_TLS, "TLS: closed in the middle of the handshake");
    } else if (look->steps != NULL) {
        char why[LOOK_TEXT_MAX];
        look_finish(look, probe_steps_end(look->steps, why), why);
    } else if (look->io.engine != NULL && !notified && !tls_engine_accepts_eof(look->io.engine)) {
        look_finish(look, LOOK_CLOSED, "closed before the response was complete");
    } else if (look->h2 != NULL) {
        look_finish(look, LOOK_CLOSED, "connection closed without a complete HTTP/2 response");
    } else {
        char why[LOOK_TEXT_MAX] = "";
        enum look_result result = judge_end(&look->judge, why);
        look_finish(look, result, why);
    }
}

static bool on_decrypted(void *owner)
{
    struct look *look = owner;
    if (tls_engine_state(look->io.engine) == TLS_OPEN && !look->asked) {
        secured(look);
    }
    /* What arrives before the request is no response. */
    if (!look->closing && look->asked && look->plain.len > 0) {
        feed_response(look, look->plain.data, look->plain.len);
    }
    buf_reset(&look->plain);
    return !look->closing;
}

static int begin_tls(struct look *look, struct tls_lib *lib)
{
    struct err_info err = {0};
    /* Two records and a flight of handshake messages; more is sent in pieces. */
    buf_init(&look->cipher, (size_t)64 * 1024);
    buf_init(&look->plain, LOOK_READ_BYTES);
    int rc = tls_lib_connect(lib, look->spec->tls, NULL, &look->cipher, &look->io.engine, &err);
    if (rc == RC_OK && look->h2 != NULL) {
        tls_engine_offer_h2(look->io.engine);
    }
    return rc;
}

/* ---- stream callbacks ---- */

static void on_data(void *owner, const uint8_t *bytes, size_t len)
{
    struct look *look = owner;
    CRASH_SCOPE(look->spec->crash_subject);
    if (look->io.engine == NULL) {
        if (look->hint == TLS_HINT_NO_RESPONSE) {
            look->hint = tls_hint_of_response((const char *)bytes, len);
        }
        /* The parsers check their input limits once per piece. */
        for (size_t at = 0; at < len && !look->closing; at += LOOK_READ_BYTES) {
            feed_response(look, (const char *)bytes + at, MIN(len - at, (size_t)LOOK_READ_BYTES));
        }
        return;
    }
    struct tls_stream_result result =
        tls_stream_feed(&look->io, bytes, len, &look->plain, on_decrypted, look);
    if (look->closing) {
        return;
    }
    if (result.tls == RC_PEER) {
        tls_failed(look);
    } else if (result.write != RC_OK) {
        write_failed(look, result.write);
    } else if (result.tls == RC_CLOSED) {
        end_response(look, true);
    }
}

static void on_eof(void *owner)
{
    struct look *look = owner;
    CRASH_SCOPE(look->spec->crash_subject);
    end_response(look, false);
}

/* The node itself is the client of a probe. Returns the result of stream_write. */
static int send_proxy_header(struct look *look)
{
    uint8_t version = look->spec->proxy_version;
    if (version != 1 && version != 2) {
        return 0;
    }
    struct addr local;
    stream_local_addr(look->io.stream, &local);
    char header[PROXY_HEADER_OUT_MAX + 1];
    size_t len = version == 1 ? proxy_header_v1(header, &local, &look->addr.ip)
                              : proxy_header_v2(header, &local, &look->addr.ip);
    return stream_write(look->io.stream, header, len);
}

static void on_open(void *owner)
{
    struct look *look = owner;
    CRASH_SCOPE(look->spec->crash_subject);
    look->connected = true;
    int rc = send_proxy_header(look);
    if (rc != RC_OK) {
        write_failed(look, rc);
    } else if (look->io.engine != NULL) {
        check_sent(look, tls_stream_start(&look->io));
    } else if (look->steps != NULL) {
        feed_steps(look, "", 0);
    } else if (look->spec->type == CHECK_TCP) {
        look_finish(look, LOOK_GOOD, "");
    } else {
        look->hint = TLS_HINT_NO_RESPONSE; /* until the first byte arrives */
        check_sent(look, send_request(look));
    }
}

static void on_closed(void *owner, enum stream_reason reason, const char *text)
{
    struct look *look = owner;
    CRASH_SCOPE(look->spec->crash_subject);
    (void)text;
    if (reason == STREAM_CONNECT || reason == STREAM_REFUSED) {
        char why[LOOK_TEXT_MAX];
        enum look_result result = connect_failed(&look->addr, stream_error(look->io.stream), why);
        look_finish(look, result, why);
    } else if (!look->closing) {
        lost(look, stream_error(look->io.stream));
    }
    look_free(look);
}

static const struct stream_ops probe_stream_ops = {
    .on_open = on_open,
    .on_data = on_data,
    .on_eof = on_eof,
    .on_closed = on_closed,
    .write_cap_bytes = (size_t)CHECK_REQUEST_BYTES_MAX * 4, /* the request buffer, encrypted */
    .reads_after_write_error = true,
};

/* ---- begin and end ---- */

static struct look *look_new(const struct check_spec *spec, const struct endpoint_addr *addr)
{
    struct look *look = mem_new(sizeof(*look));
    look->spec = check_spec_ref(unconst(spec));
    look->addr = endpoint_addr_copy(addr);
    if (spec->port != 0 && addr->socket == NULL) {
        addr_set_port(&look->addr.ip, spec->port);
    }
    look->io.cipher = &look->cipher;
    buf_init(&look->request, CHECK_REQUEST_BYTES_MAX * 2);
    if (spec->type != CHECK_TCP) {
        judge_init(&look->judge, spec);
    }
    return look;
}

/* What was made of the check before anything is sent; LOOK_PENDING: go on. */
static enum look_result prepare(struct look *look, const struct look_ask *ask,
                                char why[LOOK_TEXT_MAX])
{
    const struct check_spec *spec = look->spec;
    if (spec->step_count != 0) {
        look->steps = probe_steps_new(spec);
    } else if (spec->http2) {
        look->h2 = probe_h2_new(&look->judge, ask->host, &look->request);
    } else if (spec->type == CHECK_HTTP &&
               check_spec_request(spec, ask->host, &look->request) != RC_OK) {
        (void)snprintf(why, LOOK_TEXT_MAX, "the request of the check is too long");
        return LOOK_LOCAL;
    }
    if (spec->tls != NULL && begin_tls(look, ask->tls) != RC_OK) {
        (void)snprintf(why, LOOK_TEXT_MAX, "no TLS connection can be made here");
        return LOOK_LOCAL;
    }
    return LOOK_PENDING;
}

enum look_result look_start(const struct look_ask *ask, struct look **ret_look,
                            char why[LOOK_TEXT_MAX])
{
    *ret_look = NULL;
    struct look *look = look_new(ask->spec, ask->addr);
    enum look_result result = prepare(look, ask, why);
    if (result != LOOK_PENDING) {
        look_free(look);
        return result;
    }
    look->io.stream = stream_connect_endpoint(ask->loop, &look->addr, &probe_stream_ops, look);
    if (!stream_is_open(look->io.stream)) {
        result = connect_failed(&look->addr, stream_error(look->io.stream), why);
        look_cancel(look);
        return result;
    }
    look->done = ask->done;
    look->arg = ask->arg;
    *ret_look = look;
    return LOOK_PENDING;
}

const char *look_waits_for(const struct look *look)
{
    if (!look->connected) {
        return look->addr.socket != NULL ? "connect to a full listen queue" : "connect";
    }
    if (look->steps != NULL && look->asked) {
        return "expected response";
    }
    return look->io.engine != NULL && tls_engine_state(look->io.engine) == TLS_HANDSHAKE
               ? "TLS handshake"
               : "response";
}

uint16_t look_status(const struct look *look)
{
    return look->judge.status;
}
