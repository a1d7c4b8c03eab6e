/*
 * Shared parts of the authentication filters; see auth.h.
 */
#include "node/proxy/filter/auth.h"

#include "node/base/mem.h"

#include <strings.h>

const struct proxy_auth *auth_spec(const struct filter_source *from, enum proxy_auth_method method)
{
    const struct proxy_auth *spec = from->route->auth;
    return spec != NULL && spec->method == method ? spec : NULL;
}

char *auth_copy_text(const char *text)
{
    return text != NULL ? mem_strdup(text) : NULL;
}

char **auth_copy_list(struct proxy_texts texts)
{
    char **list = mem_array(texts.count + 1, sizeof(*list));
    for (size_t i = 0; i < texts.count; i++) {
        list[i] = mem_strdup(texts.items[i]);
    }
    return list;
}

void auth_free_list(char **list)
{
    for (size_t i = 0; list[i] != NULL; i++) {
        mem_free(list[i]);
    }
    mem_free(list);
}

void auth_config_init(struct auth_config *config, const struct proxy_auth *spec)
{
    config->headers = auth_copy_list(spec->headers);
    config->service = spec->service;
    config->service.host = auth_copy_text(spec->service.host);
    config->service.path = auth_copy_text(spec->service.path);
    if (config->service.backend != NULL) {
        backend_ref(config->service.backend);
    }
}

void auth_config_deinit(struct auth_config *config)
{
    auth_free_list(config->headers);
    mem_free(unconst(config->service.host));
    mem_free(unconst(config->service.path));
    backend_put(config->service.backend);
}

struct template_value auth_credentials(const struct filter *filter, const char *scheme)
{
    const struct template_value none = {.at = ""};
    const struct http_message *request = &filter->request->message;
    const struct h1_field *field = h1_find(request->head, H1_AUTHORIZATION);
    /* A non-owner removes a field that Connection lists, and the endpoint never gets it. */
    if (field == NULL || field->hop || h1_find_next(request->head, field) != NULL) {
        return none;
    }
    const char *value = request->bytes + field->value.off;
    size_t skip = strlen(scheme);
    if (field->value.len <= skip || strncasecmp(value, scheme, skip) != 0 || value[skip] != ' ') {
        return none;
    }
    while (skip < field->value.len && value[skip] == ' ') {
        skip++;
    }
    return (struct template_value){.at = value + skip, .len = field->value.len - skip};
}

enum reason auth_reject(const struct filter *filter, enum reason reason, const char *cause)
{
    access_note(filter->exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
    FILTER_CAUSE(filter->exchange, "%s", cause);
    return reason;
}
