/*
 * Route auth.basic: checks a user name and password against an htpasswd file.
 */
#include "node/base/mem.h"
#include "node/proxy/auth/auth.h"
#include "node/proxy/auth/auth_credential.h"
#include "node/proxy/auth/password_queue.h"
#include "node/proxy/exchange/filter_table.h"

enum { QUEUE_TIMEOUT_MS = 30000 };

struct basic_config {
    const Skein__BasicAuth *spec;
    struct htpasswd file;
    char *challenge;
};

struct basic_state {
    struct auth_identity identity;
    struct password_check check;
};

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    const Skein__BasicAuth *spec = from->route->auth != NULL ? from->route->auth->basic : NULL;
    if (spec == NULL) {
        return RC_OK;
    }
    struct basic_config *config = *ret_config = mem_new(sizeof(*config));
    config->spec = spec;
    config->challenge = mem_printf("Basic realm=\"%s\", charset=\"UTF-8\"",
                                   spec->realm != NULL ? spec->realm : "Restricted");
    return htpasswd_init(&config->file, spec->users != NULL ? spec->users : "", err);
}

static void free_config(void *arg)
{
    struct basic_config *config = arg;
    htpasswd_deinit(&config->file);
    mem_free(config->challenge);
    mem_free(config);
}

static enum reason challenge(const struct filter *filter, const char *cause)
{
    const struct basic_config *config = filter->config;
    http_fields_add(filter->added, "WWW-Authenticate", config->challenge);
    return auth_reject(filter, REASON_UNAUTHORIZED, cause);
}

static enum reason act_on_result(const struct filter *filter, struct basic_state *state)
{
    const struct password_check *check = &state->check;
    switch (check->result) {
    case PASSWORD_CORRECT:
        state->identity.user = check->input.login.user;
        return auth_accept(filter);
    case PASSWORD_PENDING:
        filter_suspend(filter, QUEUE_TIMEOUT_MS, REASON_AUTH_UNAVAILABLE);
        return EXCHANGE_SUSPENDED;
    case PASSWORD_OVERLOAD:
        return auth_reject(filter, REASON_AUTH_UNAVAILABLE, "the password queue is full");
    case PASSWORD_WRONG:
        break;
    }
    return challenge(filter, check->input.unknown_user ? "unknown user" : "wrong password");
}

static enum reason on_request(struct filter *filter)
{
    const struct basic_config *config = filter->config;
    struct basic_state *state = filter_state(filter, NULL);
    if (state != NULL) {
        return act_on_result(filter, state);
    }
    if (auth_is_exempt(filter)) {
        return REASON_NONE;
    }
    if (config->file.count == 0) {
        return challenge(filter, "auth.basic has no users");
    }
    state = filter_save(filter, &(struct basic_state){.check.exchange = filter->exchange},
                        sizeof(*state));
    struct password_check *check = &state->check;
    struct auth_credential credentials = auth_find_credential(
        filter, &(struct route_credential){.header = "Authorization"}, "Basic");
    if (!login_decode(credentials.at, credentials.len, &check->input.login)) {
        return challenge(filter, "the request has no Basic credentials");
    }
    if (filter->exchange->trace != NULL) {
        FILTER_STEP(filter->exchange, "explain does not check passwords; a wrong one gets 401");
        state->identity.user = check->input.login.user;
        return REASON_NONE;
    }
    const char *hash = htpasswd_find(&config->file, check->input.login.user);
    check->input.unknown_user = hash == NULL;
    hash = hash != NULL ? hash : config->file.users[0].hash;
    memcpy(check->input.hash, hash, strlen(hash) + 1);
    password_check_start(check);
    return act_on_result(filter, state);
}

static enum reason on_forward(struct filter *filter)
{
    const struct basic_config *config = filter->config;
    const struct basic_state *state = filter_state(filter, NULL);
    identity_strip_head(filter->exchange, &filter->request->message, true);
    if (!config->spec->keep_authorization) {
        filter->out->drop |= H1_BIT(H1_AUTHORIZATION);
    }
    if (config->spec->user_header != NULL && state != NULL) {
        http_fields_add(filter->added, config->spec->user_header, state->identity.user);
    }
    return REASON_NONE;
}

static void on_close(void *arg)
{
    struct basic_state *state = arg;
    password_check_end(&state->check);
}

FILTER(auth_basic) = {
    .name = "auth.basic",
    .compile = compile,
    .free = free_config,
    .on = {[FILTER_REQUEST] = on_request, [FILTER_FORWARD] = on_forward},
    .on_close = on_close,
    .start = password_queue_start,
    .stop = password_queue_stop,
};
