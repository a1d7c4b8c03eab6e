/*
 * Hides the credentials of health checks in documents, and restores them in what is written back.
 */
#include "proto/check_secrets.h"

#include "node/base/mem.h"
#include "proto/header_secrets.h"

#include <string.h>
#include <strings.h>

static bool is_secret(const char *name)
{
    static const char *const words[] = {"auth", "cookie", "key", "password", "secret", "token"};
    for (size_t i = 0; name != NULL && i < ARRAY_LEN(words); i++) {
        if (strcasestr(name, words[i]) != NULL) {
            return true;
        }
    }
    return false;
}

void check_secrets_hide(json_t *spec)
{
    json_t *headers = json_object_get(json_object_get(spec, "healthCheck"), "headers");
    for (void *at = json_object_iter(headers); at != NULL;
         at = json_object_iter_next(headers, at)) {
        if (is_secret(json_object_iter_key(at))) {
            json_object_iter_set_new(headers, at, json_string(HEADER_SECRET_HIDDEN));
        }
    }
}

static Skein__HealthCheck *check_of(const ProtobufCMessage *object)
{
    const ProtobufCMessage *spec =
        object != NULL ? ((const struct object_message *)(const void *)object)->spec : NULL;
    if (spec == NULL) {
        return NULL;
    }
    if (spec->descriptor == &skein__backend_spec__descriptor) {
        return ((const Skein__BackendSpec *)spec)->health_check;
    }
    if (spec->descriptor == &skein__settings_spec__descriptor) {
        return ((const Skein__SettingsSpec *)spec)->health_check;
    }
    return NULL;
}

static bool is_hidden(const Skein__Pair *header)
{
    return is_secret(header->key) && header->value != NULL &&
           strcmp(header->value, HEADER_SECRET_HIDDEN) == 0;
}

bool check_secrets_exist(const ProtobufCMessage *object)
{
    const Skein__HealthCheck *check = check_of(object);
    for (size_t i = 0; check != NULL && i < check->n_headers; i++) {
        if (is_secret(check->headers[i]->key)) {
            return true;
        }
    }
    return false;
}

static const char *stored_value(const Skein__HealthCheck *check, const char *name)
{
    const char *value = NULL;
    for (size_t i = 0; check != NULL && i < check->n_headers; i++) {
        const Skein__Pair *header = check->headers[i];
        if (header->key != NULL && strcmp(header->key, name) == 0) {
            return header->value;
        }
        if (header->key != NULL && strcasecmp(header->key, name) == 0) {
            value = header->value;
        }
    }
    return value;
}

void check_secrets_keep(ProtobufCMessage *now, const ProtobufCMessage *before, bool replaces_all)
{
    const Skein__HealthCheck *check = check_of(now);
    for (size_t i = 0; check != NULL && i < check->n_headers; i++) {
        Skein__Pair *header = check->headers[i];
        bool is_kept = replaces_all ? is_secret(header->key) : is_hidden(header);
        const char *value = is_kept ? stored_value(check_of(before), header->key) : NULL;
        if (value != NULL) {
            mem_free(header->value);
            header->value = mem_strdup(value);
        }
    }
}

const char *check_secrets_find_missing(const Skein__HealthCheck *check)
{
    for (size_t i = 0; i < check->n_headers; i++) {
        if (is_hidden(check->headers[i])) {
            return check->headers[i]->key;
        }
    }
    return NULL;
}
