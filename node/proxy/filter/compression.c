/*
 * compression of a route or of Settings: compresses response bodies as they stream.
 *
 * Output goes straight to the client's codec, which pauses the endpoint when the client is slow.
 * The encoder is flushed at the end of each event, so no data waits for the endpoint's next write.
 */
#include "node/proxy/filter/compression.h"
#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "node/base/tenant.h"
#include "node/proxy/cache/cache_request.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/filter/gzip.h"

#include <fnmatch.h>
#include <string.h>
#include <strings.h>

/*
 * Parses Accept-Encoding. Weights are in thousandths, and a malformed weight counts as 0.
 */

enum { UNLISTED = -1, WEIGHT_ONE = 1000 };

struct coding_text {
    const char *at;
    size_t len;
};

const char *coding_name(enum proxy_coding coding)
{
    static const char *const names[] = {
        [PROXY_GZIP] = "gzip",
        [PROXY_BROTLI] = "br",
        [PROXY_ZSTD] = "zstd",
        [PROXY_IDENTITY] = "identity",
    };
    return names[coding];
}

/* Removes the text up to the separator from *rest and returns it without surrounding blanks. */
static struct coding_text take_until(struct coding_text *rest, char separator)
{
    const char *end = memchr(rest->at, separator, rest->len);
    struct coding_text part = {rest->at, end != NULL ? (size_t)(end - rest->at) : rest->len};
    size_t used = MIN(part.len + 1, rest->len);
    *rest = (struct coding_text){rest->at + used, rest->len - used};
    ascii_trim(&part.at, &part.len);
    return part;
}

static bool equals(struct coding_text text, const char *word)
{
    return ascii_equals_nocase(text.at, text.len, word);
}

/* Parses "q=0.5". */
static int parse_weight(struct coding_text text)
{
    if (!equals(take_until(&text, '='), "q")) {
        return 0;
    }
    struct coding_text whole = take_until(&text, '.');
    if (!equals(whole, "0") && !equals(whole, "1")) {
        return 0;
    }
    int weight = equals(whole, "1") ? WEIGHT_ONE : 0;
    int scale = WEIGHT_ONE;
    for (size_t i = 0; i < text.len; i++) {
        if (text.at[i] < '0' || text.at[i] > '9') {
            return 0;
        }
        scale /= 10;
        weight += (text.at[i] - '0') * scale;
    }
    return weight <= WEIGHT_ONE ? weight : 0;
}

static int weight_of(struct coding_text list, enum proxy_coding coding)
{
    int wildcard = UNLISTED;
    while (list.len != 0) {
        struct coding_text item = take_until(&list, ',');
        struct coding_text name = take_until(&item, ';');
        int weight = item.len != 0 ? parse_weight(item) : WEIGHT_ONE;
        if (equals(name, coding_name(coding)) || (coding == PROXY_GZIP && equals(name, "x-gzip"))) {
            return weight;
        }
        if (equals(name, "*")) {
            wildcard = weight;
        }
    }
    return wildcard;
}

enum proxy_coding accept_encoding_choose(const char *value, size_t len,
                                         const enum proxy_coding *offered, size_t count)
{
    const struct coding_text list = {value, len};
    enum proxy_coding best = PROXY_IDENTITY;
    int best_weight = 0;
    for (size_t i = 0; i < count; i++) {
        int weight = weight_of(list, offered[i]);
        if (weight > best_weight) {
            best = offered[i];
            best_weight = weight;
        }
    }
    return weight_of(list, PROXY_IDENTITY) > best_weight ? PROXY_IDENTITY : best;
}

/* ---- Adapters for gzip.h, libbrotlienc and libzstd ---- */

#include <brotli/encode.h>
#include <zstd.h>

enum {
    OUTPUT_BYTES = 16384,
    WINDOW_BITS_MIN = 12,
    WINDOW_BITS_MAX = 17,
    LEVEL_BROTLI = 3,
    LEVEL_ZSTD = 2,
    ZSTD_MATCH_MIN = 5, /* text shrinks more than with the level's own 6, at the same speed */
};

struct encoder {
    enum proxy_coding coding;
    bool failed;
    encoder_sink *sink;
    void *ctx;
    union {
        struct gzip_stream *gzip;
        BrotliEncoderState *brotli;
        ZSTD_CCtx *zstd;
    };
};

static void emit(const struct encoder *encoder, const uint8_t *bytes, size_t len)
{
    if (len != 0) {
        encoder->sink(encoder->ctx, (const char *)bytes, len);
    }
}

/* ---- gzip ---- */

static bool gzip_open(struct encoder *encoder, int window_bits)
{
    encoder->gzip = gzip_stream_new(window_bits, encoder->sink, encoder->ctx);
    return encoder->gzip != NULL;
}

static bool gzip_write(struct encoder *encoder, const uint8_t *bytes, size_t len,
                       enum encoder_mode mode)
{
    return gzip_stream_write(encoder->gzip, bytes, len, mode);
}

static void gzip_close(struct encoder *encoder)
{
    gzip_stream_free(encoder->gzip);
}

/* ---- Brotli ---- */

static bool brotli_open(struct encoder *encoder, int window_bits)
{
    encoder->brotli = BrotliEncoderCreateInstance(NULL, NULL, NULL);
    return encoder->brotli != NULL &&
           BrotliEncoderSetParameter(encoder->brotli, BROTLI_PARAM_QUALITY, LEVEL_BROTLI) &&
           BrotliEncoderSetParameter(encoder->brotli, BROTLI_PARAM_LGWIN, (uint32_t)window_bits);
}

static bool brotli_write(struct encoder *encoder, const uint8_t *bytes, size_t len,
                         enum encoder_mode mode)
{
    static const BrotliEncoderOperation modes[] = {BROTLI_OPERATION_PROCESS, BROTLI_OPERATION_FLUSH,
                                                   BROTLI_OPERATION_FINISH};
    uint8_t out[OUTPUT_BYTES];
    do {
        uint8_t *next = out;
        size_t room = sizeof(out);
        if (!BrotliEncoderCompressStream(encoder->brotli, modes[mode], &len, &bytes, &room, &next,
                                         NULL)) {
            return false;
        }
        emit(encoder, out, sizeof(out) - room);
    } while (len != 0 || BrotliEncoderHasMoreOutput(encoder->brotli));
    return true;
}

static void brotli_close(struct encoder *encoder)
{
    BrotliEncoderDestroyInstance(encoder->brotli);
}

/* ---- Zstandard ---- */

static bool zstd_set(struct encoder *encoder, ZSTD_cParameter parameter, int value)
{
    return !ZSTD_isError(ZSTD_CCtx_setParameter(encoder->zstd, parameter, value));
}

static bool zstd_open(struct encoder *encoder, int window_bits)
{
    encoder->zstd = ZSTD_createCCtx();
    return encoder->zstd != NULL && zstd_set(encoder, ZSTD_c_compressionLevel, LEVEL_ZSTD) &&
           zstd_set(encoder, ZSTD_c_windowLog, window_bits) &&
           zstd_set(encoder, ZSTD_c_hashLog, window_bits - 2) &&
           zstd_set(encoder, ZSTD_c_minMatch, ZSTD_MATCH_MIN);
}

static bool zstd_write(struct encoder *encoder, const uint8_t *bytes, size_t len,
                       enum encoder_mode mode)
{
    static const ZSTD_EndDirective modes[] = {ZSTD_e_continue, ZSTD_e_flush, ZSTD_e_end};
    uint8_t out[OUTPUT_BYTES];
    ZSTD_inBuffer input = {.src = bytes, .size = len};
    size_t pending = 0;
    do {
        ZSTD_outBuffer output = {.dst = out, .size = sizeof(out)};
        pending = ZSTD_compressStream2(encoder->zstd, &output, &input, modes[mode]);
        if (ZSTD_isError(pending)) {
            return false;
        }
        emit(encoder, out, output.pos);
    } while (input.pos < len || (mode != ENCODER_BUFFER && pending != 0));
    return true;
}

static void zstd_close(struct encoder *encoder)
{
    (void)ZSTD_freeCCtx(encoder->zstd); /* fails only for a static context */
}

/* ---- the interface ---- */

static const struct {
    bool (*open)(struct encoder *encoder, int window_bits);
    bool (*write)(struct encoder *encoder, const uint8_t *bytes, size_t len,
                  enum encoder_mode mode);
    void (*close)(struct encoder *encoder);
} libraries[PROXY_CODINGS] = {
    [PROXY_GZIP] = {gzip_open, gzip_write, gzip_close},
    [PROXY_BROTLI] = {brotli_open, brotli_write, brotli_close},
    [PROXY_ZSTD] = {zstd_open, zstd_write, zstd_close},
};

struct encoder *encoder_new(enum proxy_coding coding, uint64_t size_hint, encoder_sink *sink,
                            void *ctx)
{
    /* A window larger than the input only costs memory and set-up time. */
    int window_bits = size_hint != 0 ? WINDOW_BITS_MIN : WINDOW_BITS_MAX;
    while (window_bits < WINDOW_BITS_MAX && size_hint >> window_bits != 0) {
        window_bits++;
    }
    struct encoder *encoder = mem_new(sizeof(*encoder));
    encoder->coding = coding;
    encoder->sink = sink;
    encoder->ctx = ctx;
    if (!libraries[coding].open(encoder, window_bits)) {
        encoder_free(encoder);
        return NULL;
    }
    return encoder;
}

void encoder_free(struct encoder *encoder)
{
    if (encoder != NULL) {
        libraries[encoder->coding].close(encoder);
        mem_free(encoder);
    }
}

bool encoder_write(struct encoder *encoder, const char *bytes, size_t len, enum encoder_mode mode)
{
    encoder->failed = encoder->failed ||
                      !libraries[encoder->coding].write(encoder, (const uint8_t *)bytes, len, mode);
    return !encoder->failed;
}

/* ---- the filter ---- */

enum { ENCODERS_MAX = 256, SPARE_ENCODERS = 64, MEDIA_TYPE_MAX = 256 };

static _Thread_local unsigned encoders_in_use; /* by this worker */
static _Thread_local struct tenant_tally *encoder_tally;

/* A response cannot give up its encoder, so there are spare ones for tenants that hold few. */
static bool has_encoder_for(uint64_t tenant)
{
    return encoders_in_use < ENCODERS_MAX ||
           encoders_in_use + tenant_tally_count(encoder_tally, tenant) <
               ENCODERS_MAX + SPARE_ENCODERS;
}

struct compression_config {
    enum proxy_coding codings[PROXY_CODINGS];
    size_t coding_count;
    uint32_t min_bytes;
    size_t type_count;
    const char *const *types; /* a star matches any text */
};

/* A queued flush cannot be cancelled, so a stream may outlive its exchange by one event. */
struct compression_stream {
    struct exchange *exchange;
    struct encoder *encoder; /* NULL: the exchange has ended */
    uint64_t tenant;
    struct task flush;
    bool flush_queued;
};

struct compression_state {
    enum proxy_coding coding;
    bool has_identity_copy; /* the client revalidates a response that was not compressed */
    struct compression_stream *stream;
};

static const char *const default_types[] = {
    "text/*",
    "application/json",
    "application/*+json",
    "application/x-ndjson",
    "application/xml",
    "application/*+xml",
    "application/javascript",
    "application/x-javascript",
    "application/wasm",
    "image/svg+xml",
    "font/ttf",
    "font/otf",
};

static void offer_coding(struct compression_config *config, Skein__Compression__Algorithm algorithm)
{
    enum proxy_coding coding = algorithm == SKEIN__COMPRESSION__ALGORITHM__Zstd     ? PROXY_ZSTD
                               : algorithm == SKEIN__COMPRESSION__ALGORITHM__Brotli ? PROXY_BROTLI
                                                                                    : PROXY_GZIP;
    for (size_t i = 0; i < config->coding_count; i++) {
        if (config->codings[i] == coding) {
            return;
        }
    }
    config->codings[config->coding_count++] = coding;
}

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    const Skein__Compression *spec =
        from->route->compression != NULL ? from->route->compression : from->settings->compression;
    if (spec == NULL) {
        return RC_OK;
    }
    struct compression_config *config = *ret_config = mem_new(sizeof(*config));
    if (spec->has_enabled && !spec->enabled) {
        return RC_OK; /* a configuration without codings overrides that of Settings */
    }
    *config = (struct compression_config){
        .codings = {PROXY_ZSTD, PROXY_BROTLI, PROXY_GZIP},
        .coding_count = spec->n_algorithms == 0 ? PROXY_CODINGS : 0,
        .min_bytes = spec->has_min_bytes ? spec->min_bytes : 1024,
        .type_count = spec->n_mime_types != 0 ? spec->n_mime_types : ARRAY_LEN(default_types),
        .types = spec->n_mime_types != 0 ? (const char *const *)spec->mime_types : default_types,
    };
    for (size_t i = 0; i < spec->n_algorithms; i++) {
        offer_coding(config, spec->algorithms[i]);
    }
    return RC_OK;
}

/* ---- the body ---- */

static void send_output(void *ctx, const char *bytes, size_t len)
{
    struct exchange *exchange = ctx;
    stat_add(&exchange->worker->stats, STAT_COMPRESSION_OUT, len);
    cache_keep_encoded(exchange, bytes, len);
    filter_send(exchange, FILTER_ROW_compression, bytes, len);
}

/* Returns false if no encoder is available. */
static bool start_stream(struct filter *filter, struct compression_state *state)
{
    static const enum stat_id counters[PROXY_CODINGS] = {
        [PROXY_GZIP] = STAT_COMPRESSED_GZIP,
        [PROXY_BROTLI] = STAT_COMPRESSED_BROTLI,
        [PROXY_ZSTD] = STAT_COMPRESSED_ZSTD,
    };
    struct exchange *exchange = filter->exchange;
    struct h1_head *head = filter->response->head;
    if (cache_send_encoded(exchange, state->coding, head)) {
        return true;
    }
    uint64_t size = head->length_announced ? head->content_length : 0;
    uint64_t tenant = exchange_tenant(exchange);
    struct encoder *encoder =
        has_encoder_for(tenant) ? encoder_new(state->coding, size, send_output, exchange) : NULL;
    if (encoder == NULL) {
        stat_add(&exchange->worker->stats, STAT_COMPRESSION_SKIPPED, 1);
        return false;
    }
    encoders_in_use++;
    tenant_tally_add(&encoder_tally, tenant);
    cache_begin_encoded(exchange, state->coding);
    stat_add(&exchange->worker->stats, counters[state->coding], 1);
    state->stream = mem_new(sizeof(*state->stream));
    *state->stream =
        (struct compression_stream){.exchange = exchange, .encoder = encoder, .tenant = tenant};
    filter_take_body(filter);
    return true;
}

static void flush_stream(struct task *task)
{
    struct compression_stream *stream = CONTAINER_OF(task, struct compression_stream, flush);
    stream->flush_queued = false;
    if (stream->encoder == NULL) {
        mem_free(stream);
    } else {
        (void)encoder_write(stream->encoder, "", 0, ENCODER_FLUSH); /* see on_body_end */
    }
}

static void on_body(void *state, const char *bytes, size_t len)
{
    struct compression_stream *stream = ((struct compression_state *)state)->stream;
    struct worker *worker = stream->exchange->worker;
    stat_add(&worker->stats, STAT_COMPRESSION_IN, len);
    (void)encoder_write(stream->encoder, bytes, len, ENCODER_BUFFER); /* see on_body_end */
    if (!stream->flush_queued) {
        stream->flush_queued = true;
        worker_defer(worker, &stream->flush, flush_stream);
    }
}

/* Also reports any earlier failure of the encoder. */
static bool on_body_end(void *state)
{
    struct compression_stream *stream = ((struct compression_state *)state)->stream;
    return encoder_write(stream->encoder, "", 0, ENCODER_FINISH);
}

static void on_close(void *state)
{
    struct compression_stream *stream = ((struct compression_state *)state)->stream;
    if (stream == NULL) {
        return;
    }
    encoder_free(stream->encoder);
    stream->encoder = NULL;
    encoders_in_use--;
    tenant_tally_remove(&encoder_tally, stream->tenant);
    if (!stream->flush_queued) {
        mem_free(stream);
    }
}

/* ---- the heads ---- */

static void join_if_named(struct buf *out, const char *name, size_t len, struct http_field field)
{
    if (field.name_len == len && strncasecmp(field.name, name, len) == 0) {
        (void)buf_puts(out, out->len != 0 ? "," : "");
        (void)buf_put(out, field.value, field.value_len);
    }
}

/* The value of a header of the current message after all edits, or "". Valid until the next call.
 */
static const char *header(const struct filter *filter, const char *name)
{
    const struct http_message *message =
        filter->response != NULL ? filter->response : &filter->request->message;
    struct buf *out = &filter->exchange->worker->value;
    size_t len = strlen(name);
    buf_reset(out);
    for (uint32_t i = 0; i < message->head->field_count; i++) {
        const struct h1_field *field = &message->head->fields[i];
        if (!field->drop && !field->hop) {
            join_if_named(out, name, len, http_field_of(field, message->bytes));
        }
    }
    struct http_fields rest = http_fields_of(filter->added);
    for (struct http_field field; http_fields_next(&rest, &field);) {
        join_if_named(out, name, len, field);
    }
    return out->len != 0 ? out->data : "";
}

static bool header_lists(const struct filter *filter, const char *name, const char *token)
{
    const char *value = header(filter, name);
    return h1_list_has(value, strlen(value), token);
}

static void remove_header(const struct filter *filter, const char *name)
{
    h1_drop_named(filter->response->head, filter->response->bytes, name, strlen(name));
    http_fields_remove(filter->added, name, strlen(name), false);
}

static enum reason on_request(struct filter *filter)
{
    const struct compression_config *config = filter->config;
    const char *accepted = header(filter, "Accept-Encoding");
    struct compression_state state = {.coding = accept_encoding_choose(accepted, strlen(accepted),
                                                                       config->codings,
                                                                       config->coding_count)};
    if (state.coding != PROXY_IDENTITY && !header_lists(filter, "Cache-Control", "no-transform")) {
        const char *tags = header(filter, "If-None-Match");
        state.has_identity_copy = tags[0] != '\0' && strstr(tags, "W/") == NULL;
        (void)filter_save(filter, &state, sizeof(state));
        FILTER_STEP(filter->exchange, "a compressible response is compressed with %s",
                    coding_name(state.coding));
    }
    return REASON_NONE;
}

static bool type_matches(const struct compression_config *config, const char *content_type)
{
    static const char grpc[] = "application/grpc"; /* has its own compression */
    char type[MEDIA_TYPE_MAX] = {0};
    memcpy(type, content_type, MIN(strcspn(content_type, ";, \t"), sizeof(type) - 1));
    if (strncasecmp(type, grpc, sizeof(grpc) - 1) == 0) {
        return false;
    }
    /* An event stream may hold an encoder for hours, so no wildcard selects it. */
    bool exact = strcasecmp(type, "text/event-stream") == 0;
    for (size_t i = 0; i < config->type_count; i++) {
        const char *pattern = config->types[i];
        if ((exact ? strcasecmp(pattern, type) : fnmatch(pattern, type, FNM_CASEFOLD)) == 0) {
            return true;
        }
    }
    return false;
}

static bool forbids_transformation(const struct filter *filter)
{
    static const char *const names[] = {"content-encoding", "content-digest", "repr-digest",
                                        "digest", "content-md5"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (header(filter, names[i])[0] != '\0' || header_lists(filter, "Trailer", names[i])) {
            return true;
        }
    }
    return header_lists(filter, "Cache-Control", "no-transform");
}

/* Whether some client would get this resource compressed. A 206 or 304 does not give the length of
 * the full response, and a 304 usually has no type, so those may be false positives. */
static bool is_compressible(const struct filter *filter)
{
    const struct compression_config *config = filter->config;
    const struct h1_head *head = filter->response->head;
    if (config->coding_count == 0 || head->upgrade || head->status == 204 || head->status == 205) {
        return false;
    }
    if (head->status != 206 && head->status != 304 && head->length_announced &&
        head->content_length < MAX(config->min_bytes, 1U)) {
        return false;
    }
    const char *type = header(filter, "Content-Type");
    return (type[0] != '\0' ? type_matches(config, type) : head->status == 304) &&
           !forbids_transformation(filter);
}

/* A strong ETag promises identical bytes (RFC 9110 8.8.1). If-None-Match compares weakly, so the
 * endpoint still recognises the weak form. */
static void weaken_etag(const struct filter *filter)
{
    const char *tag = header(filter, "ETag");
    if (tag[0] == '\0' || strncmp(tag, "W/", 2) == 0) {
        return;
    }
    remove_header(filter, "ETag");
    if (tag[0] == '"') { /* a malformed tag has no weak form */
        size_t mark = http_fields_open(filter->added, "ETag");
        (void)buf_puts(filter->added, "W/");
        (void)buf_puts(filter->added, tag);
        http_fields_close(filter->added, mark);
    }
}

static enum reason on_response(struct filter *filter)
{
    struct h1_head *head = filter->response->head;
    if (!is_compressible(filter)) {
        return REASON_NONE;
    }
    if (!header_lists(filter, "Vary", "accept-encoding") && !header_lists(filter, "Vary", "*")) {
        http_fields_add(filter->added, "Vary", "Accept-Encoding");
    }
    struct compression_state *state = filter_state(filter, NULL);
    if (state == NULL || head->status == 206 || (head->status == 304 && state->has_identity_copy)) {
        return REASON_NONE;
    }
    if (head->status != 304) {
        if (filter->exchange->method != H1_HEAD &&
            (http_message_is_complete(filter->response) || !start_stream(filter, state))) {
            return REASON_NONE;
        }
        http_fields_add(filter->added, "Content-Encoding", coding_name(state->coding));
    }
    head->length_announced = false;
    remove_header(filter, "Accept-Ranges");
    weaken_etag(filter);
    return REASON_NONE;
}

FILTER(compression) = {
    .name = "compression",
    .compile = compile,
    .free = mem_free,
    .on = {[FILTER_REQUEST] = on_request, [FILTER_RESPONSE] = on_response},
    .on_body = on_body,
    .on_body_end = on_body_end,
    .on_close = on_close,
};
