/*
 * HTTP transfers; see the header.
 */
#include "admin/reconcile/http.h"

#include "node/base/file_read.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/base/system_ca.h"

#include <ctype.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdarg.h>
#include <stdio.h>

enum { FILE_BYTES_MAX = 4 << 20, BODY_BYTES_MAX = 1 << 30, URL_SIZE = 8192, CONNECT_MS = 5000 };
enum { RETRY_AFTER_MAX_S = 60, KEEPALIVE_IDLE_S = 2, KEEPALIVE_INTERVAL_S = 1 };

char *read_whole_file(const char *path)
{
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return NULL;
    }
    struct buf text;
    buf_init(&text, FILE_BYTES_MAX);
    int error = file_read_all(file, &text);
    fclose(file);
    size_t len;
    char *result = buf_take(&text, &len);
    if (error != 0) {
        MEM_FREE(result);
        errno = error;
    }
    return result;
}

char *read_text_file(const char *path)
{
    char *text = read_whole_file(path);
    size_t len = text != NULL ? strlen(text) : 0;
    while (len > 0 && isspace((unsigned char)text[len - 1])) {
        text[--len] = '\0';
    }
    return text;
}

void remote_deinit(struct remote *remote)
{
    plugin_free(remote->plugin);
    struct material *all[] = {&remote->token, &remote->ca, &remote->cert, &remote->key};
    for (size_t i = 0; i < ARRAY_LEN(all); i++) {
        MEM_FREE(all[i]->data);
        MEM_FREE(all[i]->path);
    }
    MEM_FREE(remote->url);
    MEM_FREE(remote->proxy);
    MEM_FREE(remote->pin);
    curl_free(remote->tls_url);
    curl_slist_free_all(remote->connect_to);
}

void set_next_page(char **query, const char *token)
{
    MEM_FREE(*query);
    if (token[0] != '\0') {
        char *escaped = curl_easy_escape(NULL, token, 0);
        *query = mem_printf("&continue=%s", escaped);
        curl_free(escaped);
    }
}

static size_t on_body(char *bytes, size_t size, size_t count, void *arg)
{
    struct buf *body = arg;
    buf_put(body, bytes, size * count);
    return body->full ? 0 : size * count;
}

static void set_pem(CURL *easy, const struct material *pem, CURLoption by_path, CURLoption by_blob)
{
    if (pem->data != NULL) {
        struct curl_blob blob = {pem->data, strlen(pem->data), CURL_BLOB_COPY};
        (curl_easy_setopt)(easy, by_blob, &blob);
        (curl_easy_setopt)(easy, by_path, NULL);
    } else if (pem->path != NULL) {
        (curl_easy_setopt)(easy, by_path, pem->path);
    }
}

static void add_header(struct transfer *transfer, const char *line)
{
    transfer->headers = curl_slist_append(transfer->headers, line);
}

static void set_credentials(struct transfer *transfer, const struct remote *remote)
{
    CURL *easy = transfer->easy;
    struct system_ca host = system_ca_find_readable();
    if (host.file != NULL || host.folders != NULL) {
        curl_easy_setopt(easy, CURLOPT_CAINFO, host.file);
        curl_easy_setopt(easy, CURLOPT_PROXY_CAINFO, host.file);
    }
    if (host.folders != NULL) {
        curl_easy_setopt(easy, CURLOPT_CAPATH, host.folders);
    }
    set_pem(easy, &remote->ca, CURLOPT_CAINFO, CURLOPT_CAINFO_BLOB);
    struct material bearer = remote->token, cert = remote->cert, key = remote->key;
    if (remote->plugin != NULL) {
        const struct plugin_credential *credential = plugin_current(remote->plugin);
        transfer->generation = plugin_generation(remote->plugin);
        bearer.data = credential->token;
        cert.data = credential->cert;
        key.data = credential->key;
    }
    set_pem(easy, &cert, CURLOPT_SSLCERT, CURLOPT_SSLCERT_BLOB);
    set_pem(easy, &key, CURLOPT_SSLKEY, CURLOPT_SSLKEY_BLOB);
    if (remote->ca.data != NULL || remote->ca.path != NULL) {
        curl_easy_setopt(easy, CURLOPT_CAPATH, NULL); /* the system's CAs no longer count */
        curl_easy_setopt(easy, CURLOPT_CA_CACHE_TIMEOUT, 0L);
    }
    bool is_pinned = remote->pin != NULL &&
                     curl_easy_setopt(easy, CURLOPT_PINNEDPUBLICKEY, remote->pin) == CURLE_OK;
    if (remote->insecure || is_pinned) {
        curl_easy_setopt(easy, CURLOPT_SSL_VERIFYPEER, 0L);
        curl_easy_setopt(easy, CURLOPT_SSL_VERIFYHOST, 0L);
    }
    char *current = bearer.path != NULL ? read_text_file(bearer.path) : NULL;
    const char *token = current != NULL ? current : bearer.data;
    if (token != NULL) {
        char *line = mem_printf("Authorization: Bearer %.*s", (int)strcspn(token, "\r\n"), token);
        add_header(transfer, line);
        mem_free(line);
    }
    mem_free(current);
}

/* A connection to a machine that has lost its power fails as soon as a connect to it would. That
 * includes idle ones, on each of which libcurl would otherwise repeat a failed request. */
static int limit_retransmissions(void *arg UNUSED, curl_socket_t fd, curlsocktype type UNUSED)
{
    const unsigned timeout_ms = CONNECT_MS;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof(timeout_ms));
    return CURL_SOCKOPT_OK;
}

void transfer_start(struct transfer *transfer, const struct remote *remote, const char *method,
                    const char *body, uint64_t timeout_ms, const char *path_format, ...)
{
    char path[URL_SIZE];
    va_list args;
    va_start(args, path_format);
    vsnprintf(path, sizeof(path), path_format, args);
    va_end(args);

    transfer_end(transfer);
    CURL *easy = curl_easy_init();
    ASSERT(easy != NULL);
    *transfer = (struct transfer){.state = TRANSFER_RUNNING, .remote = remote, .easy = easy};
    buf_init(&transfer->body, BODY_BYTES_MAX);
    bool is_unix = strncmp(remote->url, "unix://", strlen("unix://")) == 0;
    if (is_unix) {
        curl_easy_setopt(easy, CURLOPT_UNIX_SOCKET_PATH, remote->url + strlen("unix://"));
    }
    const char *base = remote->tls_url != NULL ? remote->tls_url : remote->url;
    char *url = mem_printf("%s%s", is_unix ? "http://localhost" : base, path);
    curl_easy_setopt(easy, CURLOPT_CONNECT_TO, remote->connect_to);
    curl_easy_setopt(easy, CURLOPT_URL, url);
    mem_free(url);
    set_credentials(transfer, remote);
    add_header(transfer, "Accept: application/json");
    if (body != NULL) {
        add_header(transfer, strcmp(method, "PATCH") == 0
                                 ? "Content-Type: application/merge-patch+json"
                                 : "Content-Type: application/json");
        add_header(transfer, "Expect:");
        curl_easy_setopt(easy, CURLOPT_COPYPOSTFIELDS, body);
    }
    curl_easy_setopt(easy, CURLOPT_CUSTOMREQUEST, method);
    curl_easy_setopt(easy, CURLOPT_HTTPHEADER, transfer->headers);
    curl_easy_setopt(easy, CURLOPT_USERAGENT,
                     remote->user_agent != NULL ? remote->user_agent : "skein-kube/" SKEIN_VERSION);
    curl_easy_setopt(easy, CURLOPT_PROXY, remote->proxy != NULL ? remote->proxy : "");
    /* With HTTP/2, the retry of a silent watch would reuse the dead connection. */
    curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS, (long)CONNECT_MS);
    curl_easy_setopt(easy, CURLOPT_SOCKOPTFUNCTION, limit_retransmissions);
    curl_easy_setopt(easy, CURLOPT_TCP_KEEPALIVE, 1L);
    curl_easy_setopt(easy, CURLOPT_TCP_KEEPIDLE, (long)KEEPALIVE_IDLE_S);
    curl_easy_setopt(easy, CURLOPT_TCP_KEEPINTVL, (long)KEEPALIVE_INTERVAL_S);
    curl_easy_setopt(easy, CURLOPT_TIMEOUT_MS, (long)timeout_ms);
    curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_body);
    curl_easy_setopt(easy, CURLOPT_WRITEDATA, &transfer->body);
    curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, transfer->error);
    curl_easy_setopt(easy, CURLOPT_PRIVATE, transfer);
    curl_multi_add_handle(remote->multi, easy);
}

void transfer_end(struct transfer *transfer)
{
    if (transfer->state != TRANSFER_IDLE) {
        curl_multi_remove_handle(transfer->remote->multi, transfer->easy);
        curl_easy_cleanup(transfer->easy);
        curl_slist_free_all(transfer->headers);
        buf_deinit(&transfer->body);
        *transfer = (struct transfer){0};
    }
}

void transfer_set_header(struct transfer *transfer, const char *name, const char *value)
{
    char *line = mem_printf("%s: %s", name, value);
    struct curl_slist *old = transfer->headers;
    transfer->headers = NULL;
    for (const struct curl_slist *at = old; at != NULL; at = at->next) {
        if (strncmp(at->data, line, strlen(name) + 1) != 0) {
            add_header(transfer, at->data);
        }
    }
    add_header(transfer, line);
    curl_easy_setopt(transfer->easy, CURLOPT_HTTPHEADER, transfer->headers);
    curl_slist_free_all(old);
    mem_free(line);
}

char *transfer_header(struct transfer *transfer, const char *name)
{
    struct curl_header *header;
    return curl_easy_header(transfer->easy, name, 0, CURLH_HEADER, -1, &header) == CURLHE_OK
               ? mem_strndup(header->value, strcspn(header->value, "\r\n"))
               : NULL;
}

long transfer_head_status(struct transfer *transfer)
{
    long status = 0;
    curl_easy_getinfo(transfer->easy, CURLINFO_RESPONSE_CODE, &status);
    return status;
}

/* The random part keeps throttled requests from returning together. */
static uint64_t throttle_ms(int64_t status, int64_t seconds)
{
    if (status != 429 && (status != 503 || seconds <= 0)) {
        return 0;
    }
    uint64_t wait_ms = (uint64_t)MIN(MAX(seconds, 1), RETRY_AFTER_MAX_S) * 1000;
    return wait_ms + rng_secret_u64() % (wait_ms / 10);
}

uint64_t status_throttle_ms(const json_t *status)
{
    return throttle_ms(integer_at(status, "code"), integer_at(status, "details.retryAfterSeconds"));
}

uint64_t transfer_throttle_ms(struct transfer *transfer)
{
    curl_off_t seconds = 0;
    curl_easy_getinfo(transfer->easy, CURLINFO_RETRY_AFTER, &seconds);
    return throttle_ms(transfer_head_status(transfer), seconds);
}

/* Returns the position of the bracket that closes the array in which `at` lies, or `len`. */
static size_t array_end(const char *text, size_t at, size_t len)
{
    bool in_string = false;
    for (size_t depth = 1; at < len; at++) {
        if (text[at] == '\\') {
            at++;
        } else if (text[at] == '"') {
            in_string = !in_string;
        } else if (!in_string && text[at] == '[') {
            depth++;
        } else if (!in_string && text[at] == ']' && --depth == 0) {
            return at;
        }
    }
    return len;
}

/* Overwrites the contents of managedFields with spaces. They are unused, and hold most of the JSON
 * values of a list. The pattern cannot occur inside a string, where its quotes would be escaped. */
static void blank_managed_fields(char *text, size_t len)
{
    static const char pattern[] = ",\"managedFields\":[";
    for (size_t at = 0; at < len;) {
        const char *found = memmem(text + at, len - at, pattern, strlen(pattern));
        if (found == NULL) {
            return;
        }
        size_t start = (size_t)(found - text) + strlen(pattern);
        at = array_end(text, start, len);
        memset(text + start, ' ', at - start);
    }
}

/* Kubernetes accepts NUL in strings. It becomes U+FFFD, so that it cannot fail a whole list. */
static json_t *parse(char *text, size_t len)
{
    static const char replacement[] = {'f', 'f', 'f', 'd'};
    blank_managed_fields(text, len);
    for (size_t i = 0; i + 5 < len; i++) {
        if (text[i] == '\\') {
            i++;
            if (memcmp(text + i, "u0000", 5) == 0) {
                memcpy(text + i + 1, replacement, sizeof(replacement));
            }
        }
    }
    return json_loadb(text, len, 0, NULL);
}

json_t *transfer_json(struct transfer *transfer)
{
    return parse(transfer->body.data, transfer->body.len);
}

json_t *transfer_line(struct transfer *transfer)
{
    struct buf *body = &transfer->body;
    if (body->len == 0 || transfer_head_status(transfer) != 200) {
        return NULL;
    }
    char *line = body->data + transfer->consumed;
    char *end = memchr(line, '\n', body->len - transfer->consumed);
    if (end == NULL) {
        buf_drop(body, transfer->consumed);
        transfer->consumed = 0;
        if (body->len == 0) { /* release the memory of a burst */
            buf_deinit(body);
            buf_init(body, BODY_BYTES_MAX);
        }
        return NULL;
    }
    transfer->consumed += (size_t)(end - line) + 1;
    json_t *value = parse(line, (size_t)(end - line));
    return value != NULL ? value : json_null();
}

const char *transfer_problem(struct transfer *transfer)
{
    if (transfer->status != 0) {
        json_t *body = transfer_json(transfer);
        snprintf(transfer->error, sizeof(transfer->error), "status %ld %s%s", transfer->status,
                 text_at(body, "message"), text_at(body, "detail"));
        json_decref(body);
    }
    return transfer->error;
}

void transfers_run(CURLM *multi, struct curl_waitfd *extra, unsigned count, int timeout_ms)
{
    int left;
    curl_multi_poll(multi, extra, count, timeout_ms, NULL);
    curl_multi_perform(multi, &left);
    for (CURLMsg *message; (message = curl_multi_info_read(multi, &left)) != NULL;) {
        char *owner = NULL;
        curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, &owner);
        struct transfer *transfer = (void *)owner;
        transfer->state = TRANSFER_DONE;
        transfer->result = message->data.result;
        if (transfer->result == CURLE_OK) {
            transfer->status = transfer_head_status(transfer);
        } else if (transfer->error[0] == '\0') {
            snprintf(transfer->error, sizeof(transfer->error), "%s",
                     curl_easy_strerror(transfer->result));
        }
        bool is_refused = transfer->status == 401 || transfer->result == CURLE_SSL_CERTPROBLEM;
        if (transfer->remote->plugin != NULL && (is_refused || transfer->status / 100 == 2)) {
            plugin_used(transfer->remote->plugin, transfer->generation, !is_refused);
        }
    }
}
