/*
 * HTTP requests of the node itself, over libcurl's multi interface.
 *
 * A proxy hides the server's address from may_connect. A request with both therefore starts with a
 * lookup: a transfer without the proxy, in which libcurl resolves the name and offers each address
 * to open_socket, which opens none. The second transfer asks the proxy for an allowed address.
 */
#include "node/net/fetch.h"

#include "node/base/ascii.h"
#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "node/base/system_ca.h"
#include "node/base/timesrc.h"
#include "node/net/libcurl.h"
#include "node/net/outbound_proxy.h"

#include <dlfcn.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

/* ---- Loads libcurl on first use ---- */

static const struct {
    const char *name;
    size_t offset;
} functions[] = {
    {"curl_easy_cleanup", offsetof(struct libcurl, easy_cleanup)},
    {"curl_easy_getinfo", offsetof(struct libcurl, easy_getinfo)},
    {"curl_easy_header", offsetof(struct libcurl, easy_header)},
    {"curl_easy_init", offsetof(struct libcurl, easy_init)},
    {"curl_easy_setopt", offsetof(struct libcurl, easy_setopt)},
    {"curl_easy_strerror", offsetof(struct libcurl, easy_strerror)},
    {"curl_getdate", offsetof(struct libcurl, getdate)},
    {"curl_multi_add_handle", offsetof(struct libcurl, multi_add_handle)},
    {"curl_multi_cleanup", offsetof(struct libcurl, multi_cleanup)},
    {"curl_multi_info_read", offsetof(struct libcurl, multi_info_read)},
    {"curl_multi_init", offsetof(struct libcurl, multi_init)},
    {"curl_multi_perform", offsetof(struct libcurl, multi_perform)},
    {"curl_multi_poll", offsetof(struct libcurl, multi_poll)},
    {"curl_multi_remove_handle", offsetof(struct libcurl, multi_remove_handle)},
    {"curl_multi_wakeup", offsetof(struct libcurl, multi_wakeup)},
    {"curl_slist_append", offsetof(struct libcurl, slist_append)},
    {"curl_slist_free_all", offsetof(struct libcurl, slist_free_all)},
};

_Static_assert(ARRAY_LEN(functions) * sizeof(void *) == sizeof(struct libcurl),
               "every member needs a row");

/* Returns false if the library is unusable; a later call tries again. It is never unloaded. */
static bool libcurl_load(struct libcurl *ret_curl, struct err_info *err)
{
    void *library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);
    bool ok = library != NULL;
    for (size_t i = 0; ok && i < ARRAY_LEN(functions); i++) {
        void *function = dlsym(library, functions[i].name);
        memcpy((char *)ret_curl + functions[i].offset, &function, sizeof(function));
        ok = function != NULL;
    }
    if (!ok) {
        (void)err_set(err, RC_UNSUPPORTED, "cannot load libcurl: %s", dlerror());
    }
    return ok;
}

/* ---- requests ---- */

enum {
    CONNECT_TIMEOUT_MS = 30000,
    OPTIONAL_LOOKUP_MS = 1000, /* a node behind a proxy may get no response from DNS */
};

enum fetch_stage {
    FETCH_DIRECT,
    FETCH_LOOKUP,
    FETCH_PROXIED,
};

struct fetch_client {
    struct libcurl curl; /* first, because fuzz_acme replaces functions in it */
    CURLM *multi;
};

struct fetch_transfer {
    CURL *easy;
    struct curl_slist *headers;
    struct addr refused; /* the last address that may_connect has refused */
    struct addr allowed; /* the first address that it has allowed, preferably of IPv4 */
    enum fetch_stage stage;
    struct curl_slist *connect_to;
    uint64_t deadline_ms;
    char cause[CURL_ERROR_SIZE];
};

struct fetch_client *fetch_client_new(struct err_info *err)
{
    struct libcurl curl;
    if (!libcurl_load(&curl, err)) {
        return NULL;
    }
    curl.easy_cleanup(curl.easy_init()); /* the first call initializes libcurl */
    struct fetch_client *client = mem_new(sizeof(*client));
    client->curl = curl;
    client->multi = curl.multi_init();
    ASSERT(client->multi != NULL);
    return client;
}

void fetch_client_free(struct fetch_client *client)
{
    if (client != NULL) {
        (void)client->curl.multi_cleanup(client->multi);
        mem_free(client);
    }
}

static bool is_set(const struct addr *address)
{
    return address->sa.sa_family != AF_UNSPEC;
}

static size_t on_body(const char *bytes, size_t size, size_t count, void *arg)
{
    struct fetch *fetch = arg;
    return buf_put(&fetch->response, bytes, size * count) == RC_OK ? size * count : 0;
}

/* After CURL_SOCKET_BAD, libcurl tries the name's next address. */
static curl_socket_t open_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *to)
{
    struct fetch *fetch = arg;
    struct fetch_transfer *transfer = fetch->transfer;
    struct addr address;
    (void)purpose;
    addr_from_sockaddr(&to->addr, &address);
    if (transfer->stage != FETCH_PROXIED && fetch->may_connect != NULL &&
        !fetch->may_connect(fetch, &address)) {
        transfer->refused = address;
        return CURL_SOCKET_BAD;
    }
    if (!is_set(&transfer->allowed) ||
        (transfer->allowed.sa.sa_family != AF_INET && to->family == AF_INET)) {
        transfer->allowed = addr_unmapped(&address);
    }
    return transfer->stage == FETCH_LOOKUP
               ? CURL_SOCKET_BAD
               : socket(to->family, to->socktype | SOCK_CLOEXEC, to->protocol);
}

static void set_trust_options(const struct libcurl *curl, const struct fetch *fetch)
{
    CURL *easy = fetch->transfer->easy;
    struct system_ca host = system_ca_find();
    if (host.file != NULL || host.folders != NULL) {
        (void)curl->easy_setopt(easy, CURLOPT_CAINFO, host.file);
        (void)curl->easy_setopt(easy, CURLOPT_PROXY_CAINFO, host.file);
    }
    if (host.is_overridden || host.folders != NULL) {
        (void)curl->easy_setopt(easy, CURLOPT_CAPATH, host.folders);
        (void)curl->easy_setopt(easy, CURLOPT_PROXY_CAPATH, host.folders);
    }
    if (fetch->ca != NULL) {
        char *copy = mem_strdup(fetch->ca); /* the member is not const */
        struct curl_blob ca = {copy, strlen(copy), CURL_BLOB_COPY};
        (void)curl->easy_setopt(easy, CURLOPT_CAINFO_BLOB, &ca);
        (void)curl->easy_setopt(easy, CURLOPT_CAINFO, NULL);
        (void)curl->easy_setopt(easy, CURLOPT_CAPATH, NULL);
        mem_free(copy);
        return;
    }
    /* With a directory as well as a bundle, libcurl parses the bundle again for each connection. */
    char *bundle = NULL;
    if (fetch->keeps_nothing) {
        (void)curl->easy_setopt(easy, CURLOPT_CA_CACHE_TIMEOUT, 0L);
    } else if (host.folders == NULL &&
               curl->easy_getinfo(easy, CURLINFO_CAINFO, &bundle) == CURLE_OK && bundle != NULL) {
        (void)curl->easy_setopt(easy, CURLOPT_CAPATH, NULL);
        (void)curl->easy_setopt(easy, CURLOPT_CA_CACHE_TIMEOUT, 300L);
    }
}

static void set_connection_options(const struct libcurl *curl, struct fetch *fetch)
{
    const struct fetch_transfer *transfer = fetch->transfer;
    CURL *easy = transfer->easy;
    uint64_t now_ms = time_mono_ms();
    uint64_t left_ms = transfer->deadline_ms > now_ms ? transfer->deadline_ms - now_ms : 1;
    bool is_optional = transfer->stage == FETCH_LOOKUP && fetch->proxy_may_resolve;
    (void)curl->easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "http,https");
    (void)curl->easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    (void)curl->easy_setopt(easy, CURLOPT_QUICK_EXIT, 1L); /* do not wait for getaddrinfo */
    (void)curl->easy_setopt(easy, CURLOPT_TIMEOUT_MS, (long)left_ms);
    (void)curl->easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS,
                            (long)(is_optional ? OPTIONAL_LOOKUP_MS : CONNECT_TIMEOUT_MS));
    (void)curl->easy_setopt(easy, CURLOPT_OPENSOCKETFUNCTION, open_socket);
    (void)curl->easy_setopt(easy, CURLOPT_OPENSOCKETDATA, fetch);
    if (fetch->may_connect != NULL) {
        /* HTTP/2 could share the connection while it is in use. */
        (void)curl->easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
        (void)curl->easy_setopt(easy, CURLOPT_FRESH_CONNECT, 1L);
    }
    if (fetch->may_connect != NULL || (fetch->keeps_nothing && !fetch->keeps_connection)) {
        (void)curl->easy_setopt(easy, CURLOPT_FORBID_REUSE, 1L);
    }
    const char *proxy = outbound_proxy_for(fetch->url);
    if (proxy != NULL || !fetch->obeys_proxy_variables) {
        (void)curl->easy_setopt(easy, CURLOPT_PROXY, transfer->stage == FETCH_PROXIED ? proxy : "");
        (void)curl->easy_setopt(easy, CURLOPT_NOPROXY, "");
    }
    if (transfer->connect_to != NULL) {
        (void)curl->easy_setopt(easy, CURLOPT_CONNECT_TO, transfer->connect_to);
        (void)curl->easy_setopt(easy, CURLOPT_HTTPPROXYTUNNEL, 1L);
    }
}

static void start_stage(struct fetch_client *client, struct fetch *fetch, enum fetch_stage stage)
{
    const struct libcurl *curl = &client->curl;
    struct fetch_transfer *transfer = fetch->transfer;
    CURL *easy = transfer->easy = curl->easy_init();
    ASSERT(easy != NULL);
    transfer->stage = stage;
    transfer->cause[0] = '\0';
    set_connection_options(curl, fetch);
    set_trust_options(curl, fetch);
    (void)curl->easy_setopt(easy, CURLOPT_URL, fetch->url);
    (void)curl->easy_setopt(easy, CURLOPT_USERAGENT, "skein/" SKEIN_VERSION);
    (void)curl->easy_setopt(easy, CURLOPT_HTTPHEADER, transfer->headers);
    (void)curl->easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_body);
    (void)curl->easy_setopt(easy, CURLOPT_WRITEDATA, fetch);
    (void)curl->easy_setopt(easy, CURLOPT_ERRORBUFFER, transfer->cause);
    (void)curl->easy_setopt(easy, CURLOPT_PRIVATE, fetch);
    if (fetch->body != NULL) {
        (void)curl->easy_setopt(easy, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)fetch->body_len);
        (void)curl->easy_setopt(easy, CURLOPT_POSTFIELDS, fetch->body);
    }
    CURLMcode added = curl->multi_add_handle(client->multi, easy);
    ASSERT(added == CURLM_OK);
}

static void end_stage(struct fetch_client *client, const struct fetch_transfer *transfer)
{
    (void)client->curl.multi_remove_handle(client->multi, transfer->easy);
    client->curl.easy_cleanup(transfer->easy);
}

void fetch_start(struct fetch_client *client, struct fetch *fetch)
{
    ASSERT(fetch->transfer == NULL && fetch->timeout_ms != 0);
    ASSERT(fetch->may_connect == NULL || !fetch->obeys_proxy_variables);
    struct fetch_transfer *transfer = fetch->transfer = mem_new(sizeof(*transfer));
    transfer->deadline_ms = time_mono_ms() + fetch->timeout_ms;
    fetch->done = false;
    buf_reset(&fetch->response);
    transfer->headers = client->curl.slist_append(NULL, "Expect:");
    for (size_t i = 0; fetch->headers != NULL && fetch->headers[i] != NULL; i++) {
        transfer->headers = client->curl.slist_append(transfer->headers, fetch->headers[i]);
    }
    const char *proxy = outbound_proxy_for(fetch->url);
    if (proxy == NULL || proxy[0] == '\0') {
        start_stage(client, fetch, FETCH_DIRECT);
    } else {
        start_stage(client, fetch, fetch->may_connect != NULL ? FETCH_LOOKUP : FETCH_PROXIED);
    }
}

/* Returns false if the lookup has found nothing that the request may connect to. */
static bool continue_after_lookup(struct fetch_client *client, struct fetch *fetch)
{
    struct fetch_transfer *transfer = fetch->transfer;
    bool sends_name = fetch->proxy_may_resolve && !is_set(&transfer->refused);
    if (!sends_name && !is_set(&transfer->allowed)) {
        return false;
    }
    end_stage(client, transfer);
    if (sends_name) {
        start_stage(client, fetch, FETCH_PROXIED);
    } else if (addr_is_loopback(&transfer->allowed) || addr_is_any(&transfer->allowed)) {
        /* may_connect has allowed this machine, and the proxy would connect to its own. */
        start_stage(client, fetch, FETCH_DIRECT);
    } else {
        char text[ADDR_TEXT_MAX];
        char *rule = mem_printf("::%s", addr_format(&transfer->allowed, text));
        transfer->connect_to = client->curl.slist_append(NULL, rule);
        ASSERT(transfer->connect_to != NULL);
        mem_free(rule);
        start_stage(client, fetch, FETCH_PROXIED);
    }
    return true;
}

void fetch_cancel(struct fetch_client *client, struct fetch *fetch)
{
    struct fetch_transfer *transfer = fetch->transfer;
    if (transfer == NULL) {
        return;
    }
    end_stage(client, transfer);
    client->curl.slist_free_all(transfer->connect_to);
    client->curl.slist_free_all(transfer->headers);
    mem_free(transfer);
    fetch->transfer = NULL;
}

static int describe_failure(const struct libcurl *curl, struct fetch *fetch, CURLcode code)
{
    const struct fetch_transfer *transfer = fetch->transfer;
    if (fetch->response.full) {
        return err_set(&fetch->error, RC_TOO_BIG, "the response is larger than %zu bytes",
                       fetch->response.cap_bytes);
    }
    if (code == CURLE_COULDNT_RESOLVE_PROXY) { /* libcurl's text may quote the password */
        return err_set(&fetch->error, RC_IO, "cannot resolve the proxy");
    }
    if (!is_set(&transfer->allowed) && is_set(&transfer->refused)) {
        char text[ADDR_TEXT_MAX];
        return err_set(&fetch->error, RC_AUTH, "the endpoint address policy denies %s",
                       addr_format(&transfer->refused, text));
    }
    int rc = code == CURLE_PEER_FAILED_VERIFICATION ? RC_AUTH : RC_IO;
    rc = err_set(&fetch->error, code == CURLE_OPERATION_TIMEDOUT ? RC_TIMEOUT : rc, "%s%s",
                 transfer->stage == FETCH_PROXIED ? "through outbound.proxy: " : "",
                 transfer->cause[0] != '\0' ? transfer->cause : curl->easy_strerror(code));
    /* The text may quote the server's certificate. */
    ascii_make_printable(fetch->error.text);
    return rc;
}

static void capture(const struct libcurl *curl, CURL *easy, const struct fetch_header *wanted)
{
    struct curl_header *header = NULL;
    bool is_usable =
        curl->easy_header(easy, wanted->name, 0, CURLH_HEADER, -1, &header) == CURLHE_OK &&
        strlen(header->value) < wanted->size;
    (void)snprintf(wanted->value, wanted->size, "%s", is_usable ? header->value : "");
}

/* CURLINFO_RETRY_AFTER would do, but newer versions of libcurl limit it to six hours. */
static uint64_t read_retry_after(const struct libcurl *curl, CURL *easy)
{
    char text[64];
    capture(curl, easy, &(struct fetch_header){"Retry-After", text, sizeof(text)});
    uint64_t seconds = strtoull(text, NULL, 10);
    if (text[strspn(text, "0123456789")] != '\0') {
        time_t date = curl->getdate(text, NULL);
        uint64_t now_s = time_wall_ms() / 1000;
        seconds = date > 0 && (uint64_t)date > now_s ? (uint64_t)date - now_s : 0;
    }
    return MIN(seconds, (uint64_t)INT_MAX) * 1000;
}

static void read_headers(const struct libcurl *curl, struct fetch *fetch)
{
    CURL *easy = fetch->transfer->easy;
    fetch->retry_after_ms = read_retry_after(curl, easy);
    for (size_t i = 0; fetch->captures != NULL && fetch->captures[i].name != NULL; i++) {
        capture(curl, easy, &fetch->captures[i]);
    }
    if (fetch->redirect != NULL) {
        char *url = NULL;
        (void)curl->easy_getinfo(easy, CURLINFO_REDIRECT_URL, &url);
        buf_reset(fetch->redirect);
        (void)buf_puts(fetch->redirect, url != NULL ? url : "");
    }
}

static void finish(struct fetch_client *client, CURL *easy, CURLcode code)
{
    const struct libcurl *curl = &client->curl;
    char *context = NULL;
    (void)curl->easy_getinfo(easy, CURLINFO_PRIVATE, &context);
    struct fetch *fetch = (void *)context;
    if (fetch->transfer->stage == FETCH_LOOKUP && continue_after_lookup(client, fetch)) {
        return;
    }
    long status = 0;
    long tunnel_status = 0;
    long sent_bytes = 0;
    (void)curl->easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &status);
    (void)curl->easy_getinfo(easy, CURLINFO_HTTP_CONNECTCODE, &tunnel_status);
    (void)curl->easy_getinfo(easy, CURLINFO_REQUEST_SIZE, &sent_bytes);
    /* Newer libcurl versions also report a TLS server that closes without close_notify. */
    if (fetch->needs_only_status && status >= 200 &&
        (code == CURLE_RECV_ERROR || code == CURLE_PARTIAL_FILE || code == CURLE_WRITE_ERROR ||
         code == CURLE_OPERATION_TIMEDOUT)) {
        code = CURLE_OK;
    }
    fetch->error.text[0] = '\0';
    fetch->rc = code == CURLE_OK ? RC_OK : describe_failure(curl, fetch, code);
    fetch->status = code == CURLE_OK ? (unsigned)status : 0;
    fetch->was_sent = sent_bytes != 0 && tunnel_status < 300;
    read_headers(curl, fetch);
    fetch->done = true;
    fetch_cancel(client, fetch);
    if (fetch->on_done != NULL) {
        fetch->on_done(fetch);
    }
}

/* Returns whether a transfer has ended. */
static bool advance(struct fetch_client *client)
{
    bool any = false;
    int count = 0;
    (void)client->curl.multi_perform(client->multi, &count);
    for (const CURLMsg *message = client->curl.multi_info_read(client->multi, &count);
         message != NULL; message = client->curl.multi_info_read(client->multi, &count)) {
        finish(client, message->easy_handle, message->data.result);
        any = true;
    }
    return any;
}

void fetch_poll(struct fetch_client *client, uint32_t wait_ms)
{
    if (!advance(client)) {
        (void)client->curl.multi_poll(client->multi, NULL, 0, (int)MIN(wait_ms, (uint32_t)INT_MAX),
                                      NULL);
        (void)advance(client);
    }
}

void fetch_wake(struct fetch_client *client)
{
    (void)client->curl.multi_wakeup(client->multi);
}
