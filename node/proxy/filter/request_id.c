/*
 * Settings.uniqueId: gives each request an ID and sends it to the endpoint.
 */
#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/filter/policy_keep.h"

#include <ctype.h>

enum { ID_HEADER_MAX = 256 };

struct request_id_config {
    char header[ID_HEADER_MAX];
    char lower_header[ID_HEADER_MAX];
    size_t header_len;
    struct template *format; /* NULL: random */
};

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    const char *header = from->base->request_id_header;
    if (header == NULL) {
        return RC_OK;
    }
    const char *format = from->settings->unique_id->format;
    size_t len = strlen(header);
    if (!h1_is_token(header, len) || len > ID_HEADER_MAX || h1_edit_refuses(header, len)) {
        return err_set(err, RC_INVALID, "uniqueId: header %.60s cannot be set", header);
    }
    struct request_id_config *config = mem_new(sizeof(*config));
    *ret_config = config;
    config->header_len = len;
    for (size_t i = 0; i < len; i++) {
        config->header[i] = header[i];
        config->lower_header[i] = (char)tolower((unsigned char)header[i]);
    }
    int rc = format != NULL ? template_new(format, TEMPLATE_IN_ID, &config->format, err) : RC_OK;
    return rc != RC_OK ? err_prefix(err, rc, "uniqueId.format") : RC_OK;
}

static void free_config(void *arg)
{
    struct request_id_config *config = arg;
    template_free(config->format);
    mem_free(config);
}

void request_id_randomize(struct exchange *exchange)
{
    for (size_t half = 0; half < 2; half++) {
        uint64_t number = rng_next(&exchange->worker->io.rng);
        hex_encode(&number, sizeof(number), exchange->request_id + (half * 16));
    }
    exchange->request_id_len = 32;
}

static bool set_id(struct exchange *exchange, const char *id, size_t len)
{
    if (len == 0 || len > sizeof(exchange->request_id)) {
        return false;
    }
    memcpy(exchange->request_id, id, len);
    exchange->request_id_len = (uint8_t)len;
    return true;
}

static bool keep_incoming_id(struct filter *filter)
{
    const struct request_id_config *config = filter->config;
    const struct http_message *request = &filter->request->message;
    const struct h1_field *field =
        h1_find_named(request->head, request->bytes, config->lower_header, config->header_len);
    return field != NULL &&
           set_id(filter->exchange, request->bytes + field->value.off, field->value.len);
}

static bool format_id(struct filter *filter, const struct template *format)
{
    struct exchange *exchange = filter->exchange;
    struct request_source source = request_source_of(filter);
    struct buf *out = &exchange->worker->lines;
    buf_reset(out);
    template_render(format, request_value, &source, out);
    return set_id(exchange, out->data, MIN(out->len, sizeof(exchange->request_id)));
}

static enum reason on_arrival(struct filter *filter)
{
    const struct request_id_config *config = filter->config;
    struct exchange *exchange = filter->exchange;
    bool has_id = exchange->request_id_len != 0 || /* from the node that forwarded the request */
                  (exchange->peer_trusted && keep_incoming_id(filter)) ||
                  (config->format != NULL && format_id(filter, config->format));
    if (!has_id) {
        request_id_randomize(exchange);
    }
    return REASON_NONE;
}

static enum reason on_forward(struct filter *filter)
{
    const struct request_id_config *config = filter->config;
    const struct http_message *request = &filter->request->message;
    const struct http_field field = {config->header, config->header_len,
                                     filter->exchange->request_id,
                                     filter->exchange->request_id_len};
    h1_drop_named(request->head, request->bytes, field.name, field.name_len);
    http_fields_put(filter->added, &field);
    return REASON_NONE;
}

FILTER(request_id) = {
    .name = "uniqueId",
    .compile = compile,
    .free = free_config,
    .on = {[FILTER_ARRIVAL] = on_arrival, [FILTER_FORWARD] = on_forward},
};
