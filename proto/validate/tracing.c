/*
 * Validates Settings.tracing, decodes its headers, and keeps them secret.
 */
#include "proto/validate/tracing.h"

#include "node/base/mem.h"
#include "node/base/url.h"
#include "node/base/user_text.h"
#include "proto/validate/checks.h"
#include "proto/validate/route_auth.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum {
    URL_BYTES_MAX = 2048,
    HEADERS_BYTES_MAX = 8192,
    KEY_BYTES_MAX = 128,
    VALUE_BYTES_MAX = 256,
};

/* ---- headers ---- */

static void free_secret(char *text, size_t len)
{
    mem_wipe(text, len);
    mem_free(text);
}

/* Decodes percent escapes in place. Returns false unless the result is printable ASCII. */
static bool decode_value(char *text)
{
    char *out = text;
    for (const char *at = text; *at != '\0'; at++, out++) {
        int byte = *at == '%' ? url_escape_value(at, 3) : *at;
        if (byte < ' ' || byte > '~') {
            return false;
        }
        at += *at == '%' ? 2 : 0;
        *out = (char)byte;
    }
    *out = '\0';
    return text[strspn(text, " ")] != '\0';
}

static bool is_reserved_header(const char *name)
{
    static const char *const names[] = {"Content-Type",      "Content-Length", "Content-Encoding",
                                        "Transfer-Encoding", "Connection",     "Expect"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (strcasecmp(name, names[i]) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns what is wrong with the entry, or NULL. */
static const char *add_header(struct tracing_headers *headers, const char *entry, size_t len)
{
    const char *equals = memchr(entry, '=', len);
    if (equals == NULL) {
        return "has no '='; expected name=value,name=value, with %2C for a comma in a value";
    }
    char *name = user_text_trimmed(entry, (size_t)(equals - entry));
    char *value = user_text_trimmed(equals + 1, len - (size_t)(equals + 1 - entry));
    size_t value_len = strlen(value);
    const char *error = NULL;
    if (!is_token(name)) {
        error = "has no valid header name before its '='";
    } else if (is_reserved_header(name)) {
        error = "names a header that the exporter sets itself";
    } else if (route_secret_is_placeholder(value)) {
        error = "has a value that looks like a variable that was not replaced; if it is the real "
                "value, percent-encode its punctuation";
    } else if (!decode_value(value)) {
        error = "has a value that is empty, is not printable ASCII, or has a % that starts no "
                "escape; write %25 for that character";
    } else {
        headers->lines[headers->count++] = mem_printf("%s: %s", name, value);
    }
    free_secret(name, strlen(name));
    free_secret(value, value_len);
    return error;
}

int tracing_headers_parse(const char *text, struct tracing_headers *ret_headers,
                          struct err_info *err)
{
    *ret_headers = (struct tracing_headers){0};
    if (text != NULL && strlen(text) > HEADERS_BYTES_MAX) {
        return err_set(err, RC_INVALID, "is longer than %d bytes", HEADERS_BYTES_MAX);
    }
    while (text != NULL && text[strspn(text, " \t\r\n")] != '\0') {
        if (ret_headers->count == TRACING_HEADERS_MAX) {
            return err_set(err, RC_INVALID, "has more than %d headers", TRACING_HEADERS_MAX);
        }
        size_t len = strcspn(text, ",");
        const char *error = add_header(ret_headers, text, len);
        if (error != NULL) {
            return err_set(err, RC_INVALID, "entry %zu %s", ret_headers->count + 1, error);
        }
        text += len + (text[len] == ',');
    }
    return RC_OK;
}

void tracing_headers_deinit(struct tracing_headers *headers)
{
    while (headers->count != 0) {
        char *line = headers->lines[--headers->count];
        free_secret(line, strlen(line));
    }
}

/* ---- the URL ---- */

/* Returns where the authority starts, or NULL for another scheme. */
static const char *authority_of(const char *url)
{
    if (url == NULL) {
        return NULL;
    }
    const struct url_parts parts = url_split(url, strlen(url));
    return parts.has_plain_scheme ? parts.authority : NULL;
}

char *tracing_export_url(const char *url)
{
    const char *authority = authority_of(url);
    if (authority == NULL) {
        return mem_strdup("");
    }
    const char *path = authority + strcspn(authority, "/?");
    const char *query = path + strcspn(path, "?");
    return query - path > 1 ? mem_strdup(url)
                            : mem_printf("%.*s/v1/traces%s", (int)(path - url), url, query);
}

static bool is_visible_ascii(const char *text, size_t max)
{
    size_t len = 0;
    while (text != NULL && isgraph((unsigned char)text[len])) {
        len++;
    }
    return len != 0 && len <= max && text[len] == '\0';
}

static void check_url(struct faults *faults, const char *url)
{
    const char *start = authority_of(url);
    if (start == NULL || !is_visible_ascii(url, URL_BYTES_MAX) || strchr(url, '#') != NULL) {
        fault_field(faults, "url",
                    "expected the http:// or https:// URL of an OTLP/HTTP collector, such as "
                    "http://collector:4318, of at most %d bytes",
                    URL_BYTES_MAX);
        return;
    }
    char *authority = mem_strndup(start, strcspn(start, "/?"));
    if (strchr(authority, '@') != NULL) {
        fault_field(faults, "url", "has credentials; put them into headers, which are encrypted");
    } else {
        check_authority(faults, "url", authority);
    }
    mem_free(authority);
}

char *tracing_warning(const Skein__SettingsSpec *spec)
{
    static const char grpc_port[] = ":4317";
    const char *authority =
        spec != NULL && spec->tracing != NULL ? authority_of(spec->tracing->url) : NULL;
    size_t len = authority != NULL ? strcspn(authority, "/?") : 0;
    if (len <= strlen(grpc_port) ||
        strncmp(authority + len - strlen(grpc_port), grpc_port, strlen(grpc_port)) != 0) {
        return NULL;
    }
    return mem_strdup("tracing.url has port 4317, which is usually OTLP over gRPC; Skein exports "
                      "OTLP over HTTP, usually on port 4318");
}

/* ---- validation ---- */

static void check_attributes(struct faults *faults, const Skein__Tracing *tracing)
{
    size_t mark = faults_enter(faults, "attributes");
    for (size_t i = 0; i < tracing->n_attributes; i++) {
        const Skein__Pair *pair = tracing->attributes[i];
        if (!is_visible_ascii(pair->key, KEY_BYTES_MAX)) {
            fault_add(faults, "a key must have 1 to %d ASCII characters without spaces",
                      KEY_BYTES_MAX);
            continue;
        }
        size_t item = faults_enter_key(faults, pair->key);
        if (strcmp(pair->key, "service.name") == 0) {
            fault_add(faults, "is set by tracing.serviceName");
        } else if (strcmp(pair->key, "service.version") == 0 ||
                   strcmp(pair->key, "service.instance.id") == 0) {
            fault_add(faults, "is set by each node");
        }
        check_people_text(faults, NULL, pair->value, VALUE_BYTES_MAX);
        faults_leave(faults, item);
    }
    faults_leave(faults, mark);
}

void tracing_check(struct faults *faults, const Skein__Tracing *tracing)
{
    if (tracing == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "tracing");
    check_url(faults, tracing->url);
    if (tracing->has_percent && !(tracing->percent >= 0 && tracing->percent <= 100)) {
        fault_field(faults, "percent", "%g is not between 0 and 100", tracing->percent);
    }
    if (tracing->service_name != NULL && tracing->service_name[0] == '\0') {
        fault_field(faults, "serviceName", "is empty");
    }
    check_attributes(faults, tracing);
    struct tracing_headers headers;
    struct err_info err;
    if (tracing_headers_parse(tracing->headers, &headers, &err) != RC_OK) {
        fault_field(faults, "headers", "%s", err.text);
    }
    tracing_headers_deinit(&headers);
    check_pem(faults, "ca", tracing->ca, "CERTIFICATE");
    check_absent(faults, "ca",
                 tracing->ca != NULL && tracing->url != NULL &&
                     strncmp(tracing->url, "http://", strlen("http://")) == 0,
                 "with an http:// URL");
    faults_leave(faults, mark);
}

/* ---- the secret ---- */

static Skein__Tracing *tracing_of(const void *settings)
{
    const Skein__SettingsSpec *spec = ((const Skein__Settings *)settings)->spec;
    return spec != NULL ? spec->tracing : NULL;
}

void tracing_keep_secret(ProtobufCMessage *now, const ProtobufCMessage *before)
{
    Skein__Tracing *tracing = tracing_of(now);
    const Skein__Tracing *stored = tracing_of(before);
    if (tracing == NULL || tracing->headers != NULL || stored == NULL || stored->headers == NULL) {
        return;
    }
    char *url = tracing_export_url(tracing->url);
    char *stored_url = tracing_export_url(stored->url);
    if (stored->headers[0] == '\0' || strcmp(url, stored_url) == 0) { /* "" reveals nothing */
        tracing->headers = mem_strdup(stored->headers);
    }
    mem_free(url);
    mem_free(stored_url);
}

ProtobufCMessage *tracing_remove_secret(const ProtobufCMessage *settings, ProtobufCMessage *copy)
{
    if (tracing_of(settings) == NULL || tracing_of(settings)->headers == NULL) {
        return copy;
    }
    copy = copy != NULL ? copy : message_copy(settings);
    Skein__Tracing *tracing = tracing_of(copy);
    free_secret(tracing->headers, strlen(tracing->headers));
    tracing->headers = NULL;
    return copy;
}
