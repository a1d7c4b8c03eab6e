/*
 * Route auth.apiKey: requires one of the route's API keys, whose name becomes the verified user.
 */
#include "node/auth/api_key.h"
#include "node/base/shared_value.h"
#include "node/proxy/auth/auth.h"
#include "node/proxy/auth/auth_int.h"
#include "node/proxy/exchange/filter_table.h"

struct api_key_config {
    const Skein__ApiKeyAuth *spec;
    struct route_credential where;
    struct api_keys *keys;
};

static void config_deinit(void *arg)
{
    struct api_key_config *config = arg;
    api_keys_free(config->keys);
}

static struct shared_type configs = {.deinit = config_deinit};

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    const Skein__ApiKeyAuth *spec = from->route->auth != NULL ? from->route->auth->api_key : NULL;
    *ret_config = shared_find_for(&configs, spec);
    if (spec == NULL || *ret_config != NULL) {
        return RC_OK;
    }
    struct api_key_config *config = *ret_config = shared_new(&configs, sizeof(*config));
    config->spec = spec;
    config->where = route_credential(from->route->auth);
    config->keys = api_keys_new(spec->n_keys);
    for (size_t i = 0; i < spec->n_keys; i++) {
        const Skein__ApiKey *key = spec->keys[i];
        if (key->sha256 != NULL && !api_keys_add(config->keys, key->name, key->sha256)) {
            return err_set(err, RC_INVALID, "auth.apiKey.keys[%zu]: the hash is invalid", i);
        }
    }
    shared_attach_to(config, spec);
    return RC_OK;
}

static enum reason on_request(struct filter *filter)
{
    const struct api_key_config *config = filter->config;
    if (auth_is_exempt(filter)) {
        return REASON_NONE;
    }
    struct auth_credential key = auth_find_credential(filter, &config->where, NULL);
    const struct auth_identity identity = {
        .user = key.len != 0 ? api_keys_find(config->keys, key.at, key.len) : NULL};
    if (identity.user == NULL) {
        http_fields_add(filter->added, "WWW-Authenticate", "ApiKey");
        return auth_reject(filter, REASON_UNAUTHORIZED,
                           key.len != 0 ? "the API key is unknown"
                                        : "the request does not have exactly one API key");
    }
    (void)filter_save(filter, &identity, sizeof(identity));
    FILTER_STEP(filter->exchange, "the API key belongs to %s", identity.user);
    if (!config->spec->keep_key || !key.in_query) {
        identity_strip_query(filter->exchange, &filter->request->message);
    }
    return auth_accept(filter);
}

static enum reason on_forward(struct filter *filter)
{
    const struct api_key_config *config = filter->config;
    const struct auth_identity *identity = filter_state(filter, NULL);
    const struct http_message *request = &filter->request->message;
    const char *header = config->where.header;
    identity_strip_head(filter->exchange, request, true);
    auth_drop_aliases(filter, header);
    if (!config->spec->keep_key) {
        h1_drop_named(request->head, request->bytes, header, strlen(header));
    }
    if (config->spec->user_header != NULL && identity != NULL) {
        http_fields_add(filter->added, config->spec->user_header, identity->user);
    }
    return REASON_NONE;
}

FILTER(auth_api_key) = {
    .name = "auth.apiKey",
    .compile = compile,
    .free = shared_unref,
    .on = {[FILTER_REQUEST] = on_request, [FILTER_FORWARD] = on_forward},
};
