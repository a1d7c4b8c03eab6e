/* unit: fuzz_node */
/*
 * The values that a node reads from a request, through a real node: for conditions, header edits,
 * the client's address, traces, tops and the journal. The input is a script for traffic_script.
 * No request may add a field to its journal entry or remove one.
 */
#include "tests/fuzz/support/target.h"

#include "tests/fuzz/support/traffic.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define JOURNAL "/run/journal"
#define ROUTE(name, spec)                                                                          \
    "- {kind: Route, metadata: {namespace: a, name: " name "}, "                                   \
    "spec: {to: [{backend: b}], " spec "}}\n"
/* This condition always holds, so the next one is evaluated too. */
#define VALUE(text) "{name: '" text "', value: never, invert: true}, "
#define EDIT(text)  "{action: Add, name: X-B, value: '" text "'}, "

enum { ENTRY_BYTES_MAX = 1 << 19, INPUTS_PER_POLL = 64 };

/* clang-format off */
static const char manifest[] =
    /* Nothing listens at the collector's address. */
    "- {kind: Settings, metadata: {name: default}, spec: {accessLog: {enabled: true}, "
        "tracing: {url: 'http://127.0.0.1:9003', percent: 0, followParent: Always}, "
        "captures: {request: [{name: X-A}], response: [{name: X-A}], cookies: [{name: c}]}}}\n"
    "- {kind: Backend, metadata: {namespace: a, name: b}, spec: {"
        "endpoints: [{address: '127.0.0.1:9001'}], passiveCheck: {failures: 10000}}}\n"
    ROUTE("conditions", "host: m, match: {values: ["
        VALUE("%{scheme} %{method} %{host}:%{listener.port}%{request.target}")
        VALUE("%{path} %{query} %{client.address} %{tls.serverName} %{cert.verify}")
        VALUE("%{request.header.X-A} %{request.header.X-A:last} %{request.header.X_A:nginx}")
        VALUE("%{request.header.Host} %{request.header.Connection} %{request.header.Upgrade}")
        VALUE("%{request.header.Content-Length} %{request.header.Transfer-Encoding}")
        VALUE("%{request.header.Trailer} %{request.header.Cookie:nginx}")
        VALUE("%{request.header.Connection:nginx} %{request.header.X-Forwarded-For:nginx}")
        VALUE("%{request.cookie.c} %{request.cookie.c:nginx} %{request.cookie.c:haproxy}")
        VALUE("%{request.query.q} %{request.query.q:nginx}")
        VALUE("%{request.header.X-A:any}") VALUE("%{request.cookie.c:any}") "]}")
    ROUTE("edits", "host: e, match: {values: [{name: '%{request.target}', type: Regex, "
        "value: '/(a*)(.*)'}]}, headers: {request: ["
        EDIT("%{match.0.2} %{match.0.1} %{forwardedFor} %{trace.id}")
        EDIT("%{request.lastValue.X-A} %{request.header.X-A:last} %{request.header.X_A:nginx}")
        EDIT("%{request.cookie.c} %{request.cookie.c:nginx} %{request.cookie.c:haproxy}")
        EDIT("%{request.query.q} %{request.query.q:nginx} %{request.header.Host:withoutWww}")
        "], response: [" EDIT("%{match.0.2} %{request.cookie.c} %{request.query.q}") "]}")
    "- {kind: Route, metadata: {namespace: a, name: target}, spec: {host: t, to: [{backend: b, "
        "rewrite: {replacePrefix: /q}, headers: {request: [" EDIT("%{request.header.X-A}") "], "
        "response: [" EDIT("%{request.header.X-A} %{response.header.X-A}") "]}}]}}\n"
    ROUTE("pages", "host: p, interceptErrors: [404, 502], "
        "errorBackend: {backend: b, requestHeaders: [" EDIT("%{request.target}") "]}")
    ROUTE("address", "host: c, denyFrom: [192.0.2.0/24], clientAddress: {"
        "trustedProxies: [127.0.0.0/8], header: X-A, readScheme: true}")
    ROUTE("basic", "host: u, auth: {basic: {users: 'u:{SHA}UWuXg/ylF+7L0dBk2i0WUxCxl1k=', "
        "userHeader: X-User}}")
    ROUTE("retry", "host: r, retries: {attempts: 2, on: [Reset, Status], statuses: [503]}");
/* clang-format on */

static atomic_size_t entries;

/* NOLINTNEXTLINE(misc-no-recursion): an entry has two levels */
static size_t count_values(json_t *value)
{
    size_t count = json_is_object(value) ? 0 : 1;
    for (void *at = json_object_iter(value); at != NULL; at = json_object_iter_next(value, at)) {
        count += count_values(json_object_iter_value(at));
    }
    return count;
}

/* MESSAGE is the JSON line, and each of its values is one of the lines that follow. */
static bool is_valid_entry(const char *entry, size_t len)
{
    static const char name_bytes[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_";
    const char *message = strstr(entry, "\nMESSAGE=");
    if (message == NULL || strlen(entry) != len || entry[len - 1] != '\n') {
        return false;
    }
    message += strlen("\nMESSAGE=");
    const char *line = strchr(message, '\n') + 1;
    json_t *record = json_loadb(message, (size_t)(line - message), JSON_ALLOW_NUL, NULL);
    size_t left = record != NULL ? count_values(record) : SIZE_MAX;
    json_decref(record);
    while (strncmp(line, "SKEIN_", strlen("SKEIN_")) == 0 &&
           line[strspn(line, name_bytes)] == '=') {
        line = strchr(line, '\n') + 1;
        left--;
    }
    return *line == '\0' && left == 0;
}

/* The node writes an entry later, so a finding may come from an earlier input. It is printed. */
static void *read_journal(void *arg)
{
    static char entry[ENTRY_BYTES_MAX + 1];
    for (ssize_t len; (len = TEMP_FAILURE_RETRY(read(*(int *)arg, entry, ENTRY_BYTES_MAX))) > 0;) {
        entry[len] = '\0';
        live_trace("journal", entry, (size_t)len);
        if (!is_valid_entry(entry, (size_t)len)) {
            UNREACHABLE(entry);
        }
        entries++;
    }
    UNREACHABLE("the journal's socket has failed");
}

static void start_journal(void)
{
    static int fd;
    const struct sockaddr_un path = {.sun_family = AF_UNIX, .sun_path = JOURNAL};
    pthread_t thread;
    fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    ASSERT(fd >= 0 && bind(fd, (const void *)&path, sizeof(path)) == 0);
    ASSERT(pthread_create(&thread, NULL, read_journal, &fd) == 0 && pthread_detach(thread) == 0);
}

/* The node counts only while someone polls. */
static void poll_tops(void)
{
    static const char *const lines[] = {"GET /v1/top?by=client", "GET /v1/top?by=path",
                                        "GET /v1/top?by=reason"};
    for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
        ASSERT(live_admin(lines[i], "", 0) == 200);
        json_t *top = live_admin_response();
        ASSERT(top != NULL);
        json_decref(top);
    }
}

int LLVMFuzzerInitialize(int *argc UNUSED, char ***argv UNUSED)
{
    static const char script[] = "GET / HTTP/1.1\r\nHost: m\r\n\r\n<E>HTTP/1.1 299 OK\r\n\r\n";
    live_node_start("--log.access=journald:server=" JOURNAL, manifest);
    start_journal();
    traffic_init();
    while (entries == 0) {
        ASSERT(traffic_script(PORT_HTTP, (const uint8_t *)script, sizeof(script) - 1) == 299);
    }
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static size_t inputs;
    if (inputs++ % INPUTS_PER_POLL == 0) {
        poll_tops();
    }
    (void)traffic_script(PORT_HTTP, data, size);
    return 0;
}
