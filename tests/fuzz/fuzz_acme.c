/* unit: node_control */
/*
 * Everything that an ACME server sends, and the stored records that a job starts from.
 *
 * The input is split at lines that hold only "%%". The first part is a JSON object with the records
 * `account`, `host`, `renewal` and `quota`. Each further part is one raw HTTP response. libcurl
 * reads it from a Unix socket, so its own header, date and URL parsers run, and nothing leaves the
 * process. Whatever the CA sends, the text for logs and status must be printable ASCII.
 */
#include "node/base/mem.h"
#include "node/control/acme/acme.h"
#include "node/control/acme/protocol.h"
#include "node/net/libcurl.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

static const char separator[] = "\n%%\n";
static struct libcurl real;
static const uint8_t *rest;
static size_t rest_len;
static struct sockaddr_un address = {.sun_family = AF_UNIX};
static int listen_fd = -1, server_fd = -1;

static const uint8_t *next_part(size_t *ret_len)
{
    const uint8_t *part = rest;
    const uint8_t *end = rest_len > 0 ? memmem(rest, rest_len, separator, strlen(separator)) : NULL;
    *ret_len = end != NULL ? (size_t)(end - part) : rest_len;
    size_t used = *ret_len + (end != NULL ? strlen(separator) : 0);
    rest += used;
    rest_len -= used;
    return part;
}

static void close_server(void)
{
    if (server_fd >= 0) {
        (void)close(server_fd);
    }
    server_fd = -1;
}

/* Listens on an abstract Unix socket whose name the kernel selects. */
static void open_listener(void)
{
    socklen_t len = sizeof(address);
    listen_fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
    ASSERT(listen_fd >= 0 && bind(listen_fd, (void *)&address, sizeof(sa_family_t)) == 0 &&
           listen(listen_fd, 1) == 0 && getsockname(listen_fd, (void *)&address, &len) == 0);
}

/* Responds to libcurl's connection with the next part of the input. */
static CURLMcode perform(CURLM *multi, int *ret_running)
{
    CURLMcode code = real.multi_perform(multi, ret_running);
    int fd = accept4(listen_fd, NULL, NULL, SOCK_NONBLOCK);
    if (fd >= 0) {
        size_t len = 0;
        const uint8_t *response = next_part(&len);
        (void)send(fd, response, len, MSG_NOSIGNAL); /* a short write is a truncated response */
        (void)shutdown(fd, SHUT_WR);
        close_server();
        server_fd = fd;
    }
    return code;
}

/* Turns the request into plaintext HTTP to the listener. */
static CURLMcode add_handle(CURLM *multi, CURL *easy)
{
    const char *url = NULL;
    ASSERT(real.easy_getinfo(easy, CURLINFO_EFFECTIVE_URL, &url) == CURLE_OK);
    ASSERT(strncmp(url, "https://", 8) == 0);
    char *plain = mem_printf("http://%s", url + 8);
    (void)real.easy_setopt(easy, CURLOPT_URL, plain);
    (void)real.easy_setopt(easy, CURLOPT_PROTOCOLS_STR, "http");
    (void)real.easy_setopt(easy, CURLOPT_PROXY, "");
    ASSERT(real.easy_setopt(easy, CURLOPT_ABSTRACT_UNIX_SOCKET, address.sun_path + 1) == CURLE_OK);
    mem_free(plain);
    return real.multi_add_handle(multi, easy);
}

static void check_printable(const char *text)
{
    for (; *text != '\0'; text++) {
        ASSERT(*text >= ' ' && *text <= '~');
    }
}

static void run_order(struct acme_session *session, json_t *record)
{
    if (!protocol_prepare(session, record) || !protocol_complete(session, record)) {
        ASSERT(session->failure != ACME_OK);
        (void)protocol_read_addresses(session, record);
        (void)acme_limit_scope(session->error, text_at(record, "host"));
        protocol_diagnose(session);
        ASSERT(session->failure != ACME_OK);
        return;
    }
    if (record_has_hosts_left(record)) {
        ASSERT(session->failure == ACME_OK);
        return;
    }
    ASSERT(session->failure == ACME_OK && strstr(session->body.data, "PRIVATE KEY-") == NULL);
    mem_free(acme_chain_identifier(session->body.data));
}

static void run_renewal_check(struct acme_session *session, json_t *record)
{
    const struct tls_cert_info info = {
        .not_before = 1700000000, .not_after = 1707776000, .fingerprint = "00"};
    json_t *batch = json_pack("{s:O}", "renewal/default/a.test", record);
    (void)json_object_del(record, "explanation");
    (void)renewal_fetch(session, batch);
    check_printable(text_at(record, "explanation"));
    ASSERT(renewal_time(&info, record) < (uint64_t)info.not_after * 1000);
    json_decref(batch);
}

static void evaluate_records(const Skein__Acme *config, json_t *records)
{
    struct acme acme = {.config = config,
                        .issuers[0].config = *config,
                        .issuer_count = 1,
                        .records.by_id = json_object()};
    (void)json_object_set(acme.records.by_id, "quota/default", json_object_get(records, "quota"));
    ASSERT(acme_quota_wait(&acme, "default", 1700000000000) <= 3 * 3600 * 1000 + 1);
    (void)acme_retry_time(&acme, json_object_get(records, "account"));
    (void)acme_retry_time(&acme, json_object_get(records, "host"));
    json_decref(acme.records.by_id);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (listen_fd < 0) {
        open_listener();
    }
    rest = data;
    rest_len = size;
    size_t len = 0;
    const char *text = (const char *)next_part(&len);
    json_t *records = json_loadb(text, len, 0, NULL);
    json_t *account = json_object_get(records, "account");
    char directory[] = "https://ca.test/dir", key_id[] = "id", key[] = "AAAAAAAAAAAAAAAAAAAAAB=";
    Skein__AcmeEab eab = SKEIN__ACME_EAB__INIT;
    eab.key_id = key_id;
    eab.hmac_key = key;
    Skein__Acme config = SKEIN__ACME__INIT;
    config.directory = directory;
    config.eab = &eab;
    evaluate_records(&config, records);

    struct acme_session *session = session_new(&config, json_is_object(account) ? account : NULL);
    ASSERT(session->client != NULL);
    struct libcurl *curl = (struct libcurl *)session->client; /* its first member */
    real = *curl;
    curl->multi_add_handle = add_handle;
    curl->multi_perform = perform;
    session->skips_pauses = true;
    if (json_is_object(json_object_get(records, "host"))) {
        run_order(session, json_object_get(records, "host"));
    } else if (json_is_object(json_object_get(records, "renewal"))) {
        run_renewal_check(session, json_object_get(records, "renewal"));
    } else {
        ASSERT(protocol_register(session, session->account) == (session->failure == ACME_OK));
    }
    ASSERT(server_fd >= 0); /* libcurl has at least asked for the directory */
    check_printable(session->error);
    check_printable(session->location);
    session_free(session);
    close_server();
    json_decref(records);
    return 0;
}
