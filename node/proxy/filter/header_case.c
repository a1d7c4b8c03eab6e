/*
 * Settings.headerNameCase: respells received header names for peers that compare them with case.
 */
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"

#include <strings.h>

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    *ret_config = from->settings->n_header_name_case != 0 ? unconst(from->settings) : NULL;
    return RC_OK;
}

/* Writes into the receive buffer, which is safe because all its readers ignore the case of names.
 */
static void respell(const Skein__SettingsSpec *settings, const struct http_message *message)
{
    char *bytes = unconst(message->bytes);
    for (size_t j = 0; j < settings->n_header_name_case; j++) {
        const char *spelling = settings->header_name_case[j];
        size_t len = strlen(spelling);
        for (uint32_t i = 0; i < message->head->field_count; i++) {
            struct h1_span name = message->head->fields[i].name;
            if (name.len == len && strncasecmp(bytes + name.off, spelling, len) == 0) {
                memcpy(bytes + name.off, spelling, name.len);
            }
        }
    }
}

static enum reason on_forward(struct filter *filter)
{
    respell(filter->config, &filter->request->message);
    return REASON_NONE;
}

static enum reason on_response(struct filter *filter)
{
    respell(filter->config, filter->response);
    return REASON_NONE;
}

FILTER(header_case) = {
    .name = "Settings.headerNameCase",
    .compile = compile,
    .on = {[FILTER_FORWARD] = on_forward, [FILTER_RESPONSE] = on_response},
};
