/*
 * register: keeps one endpoint in a Backend while the command runs, and drains and removes it on
 * SIGTERM or SIGINT.
 *
 * Each process is an agent with a name of its own, and every write is conditional. A new process
 * takes the Endpoint over once, and the earlier one then leaves it alone, so a restart may overlap.
 */
#include "admin/cli/commands/commands.h"

#include "admin/cli/commands/endpoint_wait.h"
#include "admin/cli/server_ring.h"
#include "admin/cli/terminal.h"
#include "admin/server/problem.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"
#include "proto/validate/checks.h"
#include "proto/validate/validate.h"

#include <ctype.h>
#include <limits.h>
#include <signal.h>
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

#define AGENT_PREFIX "register-"

enum {
    DRAIN_TIMEOUT_DEFAULT_MS = 30000,
    REMOVAL_TIMEOUT_MS = 10000, /* for the attempts after the drain */
    RETRY_MS = 1000,
    INTERVAL_DEFAULT_MS = 5000,
    INTERVAL_MIN_MS = 100,
    REQUEST_TIMEOUT_MS = 3000,
    WRITE_TIMEOUT_MS = 8000, /* includes the ackTimeout of write_endpoint */
    PROBE_TIMEOUT_MS = 15000,
    HOST_PART_MAX = 40,
};

struct registrar {
    struct cli *cli;
    struct server_ring ring;
    char *namespace_;
    const char *backend;
    char address[ENDPOINT_ADDRESS_MAX];
    char agent[NAME_MAX_BYTES + 1];
    uint64_t drain_timeout_ms;
    uint64_t interval_ms;
    sigset_t signals;
    json_t *endpoint; /* as it was read last; NULL: there is none */
    bool has_started; /* it has held the endpoint, so no error is fatal any more */
    bool has_written; /* or has tried to */
    char *shown;      /* the last line of progress */
};

/* Prints a line unless it repeats the previous one. */
static void PRINTF_LIKE(2, 3) report(struct registrar *registrar, const char *format, ...)
{
    char line[2 * RING_ERROR_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    if (registrar->shown == NULL || strcmp(registrar->shown, line) != 0) {
        fprintf(registrar->cli->err, "%s/%s/%s: %s\n", registrar->namespace_, registrar->backend,
                registrar->address, line);
        (void)fflush(registrar->cli->err);
        mem_free(registrar->shown);
        registrar->shown = mem_strdup(line);
    }
}

/* Returns true if a signal has ended the wait. */
static bool await_signal(const struct registrar *registrar, uint64_t ms)
{
    const struct timespec timeout = {(time_t)(ms / 1000), (long)(ms % 1000) * 1000000L};
    return sigtimedwait(&registrar->signals, NULL, &timeout) > 0;
}

/* ---- requests; each returns a status, as server_ring_call does ---- */

static bool is_success(long status)
{
    return status >= 200 && status < 300;
}

/* Takes the path and the body, which is NULL for a GET. ret_json may be NULL. */
static long call(struct registrar *registrar, char *path, json_t *body, long timeout_ms,
                 json_t **ret_json)
{
    char *text = body != NULL ? json_text(body, 0) : NULL;
    struct request request = {.method = "GET", .path = path};
    if (body != NULL) {
        request = client_post_json(path, json_is_null(body) ? "" : text);
    }
    request.timeout_ms = timeout_ms;
    json_t *response = NULL;
    long status = server_ring_call(&registrar->ring, &request, &response);
    if (ret_json != NULL) {
        *ret_json = json_incref(response);
    }
    json_decref(response);
    json_decref(body);
    mem_free(text);
    mem_free(path);
    return status;
}

static long renew(struct registrar *registrar)
{
    json_t *response = NULL;
    long status = call(
        registrar,
        mem_printf("/v1/namespaces/%s/agents/%s/renew", registrar->namespace_, registrar->agent),
        json_null(), REQUEST_TIMEOUT_MS, &response);
    json_int_t interval_ms = integer_at(response, "intervalMs");
    if (interval_ms >= INTERVAL_MIN_MS) {
        registrar->interval_ms = MIN((uint64_t)interval_ms, (uint64_t)INTERVAL_DEFAULT_MS);
    }
    json_decref(response);
    return status;
}

/* A missing Endpoint is a success. */
static long read_endpoint(struct registrar *registrar)
{
    char *name = mem_printf("%s/%s", registrar->backend, registrar->address);
    struct buf path = cli_object_path(registrar->cli, kind_by_name("Endpoint"), name);
    json_decref(registrar->endpoint);
    long status =
        call(registrar, mem_strdup(path.data), NULL, REQUEST_TIMEOUT_MS, &registrar->endpoint);
    buf_deinit(&path);
    mem_free(name);
    return status == 404 ? 200 : status;
}

/* Takes the document. The write fails with 412 if the Endpoint has changed since it was read. */
static long write_endpoint(struct registrar *registrar, json_t *document, bool deletes)
{
    char *path =
        mem_printf("/v1/apply?ack=all&ackTimeout=5s&%s%s",
                   registrar->endpoint != NULL ? "checkVersions=true" : "ifLabels=absent,!absent",
                   deletes ? "&delete=true" : "");
    registrar->has_written = true;
    return call(registrar, path, json_pack("[o]", document), WRITE_TIMEOUT_MS, NULL);
}

static bool is_own(const struct registrar *registrar)
{
    return text_at_is(registrar->endpoint, "spec.agent", registrar->agent);
}

/* ---- registering ---- */

/* One node that reaches the address is enough, so that a slow or isolated node delays nothing. */
static long probe(struct registrar *registrar, bool *ret_has_passed)
{
    const char *check = registrar->cli->args.check_path;
    char *path =
        mem_printf("/v1/namespaces/%s/backends/%s", registrar->namespace_, registrar->backend);
    json_t *response = NULL;
    long status = call(registrar, mem_strdup(path), NULL, REQUEST_TIMEOUT_MS, &response);
    *ret_has_passed = check == NULL && text_at_is(response, "spec.protocol", "Udp");
    if (is_success(status) && !*ret_has_passed) {
        json_decref(response);
        status = call(registrar, mem_printf("%s/probe", path),
                      json_pack("{s:[s], s:s*, s:b}", "addresses", registrar->address, "path",
                                check, "connectOnly", check == NULL),
                      PROBE_TIMEOUT_MS, &response);
    }
    terminal_flatten(response);
    const json_t *nodes = json_object_get(response, "nodes");
    const char *cause = "no node can probe it";
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *result = json_array_get(value_at(json_array_get(nodes, i), "results"), 0);
        *ret_has_passed |= text_at_is(result, "outcome", "Passed");
        cause = text_at_or(result, "message", cause);
        if (text_at_is(result, "outcome", "Denied")) {
            (void)snprintf(registrar->ring.error, sizeof(registrar->ring.error), "%s", cause);
            status = 403;
        }
    }
    if (is_success(status) && !*ret_has_passed) {
        report(registrar, "waiting for the application: %s", cause);
    }
    json_decref(response);
    mem_free(path);
    return status;
}

/* An Endpoint that is taken over keeps its other fields, but not the drain of the last process. */
static json_t *make_endpoint(const struct registrar *registrar)
{
    const struct args *args = &registrar->cli->args;
    json_t *document = json_deep_copy(registrar->endpoint);
    if (document == NULL) {
        document =
            json_pack("{s:s, s:{s:s, s:s++}}", "kind", "Endpoint", "metadata", "namespace",
                      registrar->namespace_, "name", registrar->backend, "/", registrar->address);
    }
    json_t *spec = value_child(document, "spec");
    if (json_object_get(spec, "agent") != NULL && text_at_is(spec, "state", "Drain")) {
        (void)json_object_del(spec, "state");
    }
    (void)json_object_set_new(spec, "agent", json_string(registrar->agent));
    if (args->weight != NULL) {
        (void)json_object_set_new(spec, "weight", problem_string(args->weight));
    }
    if (args->zone != NULL) {
        (void)json_object_set_new(spec, "zone", problem_string(args->zone));
    }
    return document;
}

static bool may_take(const struct registrar *registrar)
{
    const json_t *endpoint = registrar->endpoint;
    if (endpoint == NULL || json_is_true(value_at(endpoint, "status.agentLost"))) {
        return true;
    }
    return !registrar->has_started &&
           ((registrar->cli->args.given & OPTION_FORCE) != 0 ||
            strncmp(text_at(endpoint, "spec.agent"), AGENT_PREFIX, strlen(AGENT_PREFIX)) == 0);
}

/* Sets *ret_is_settled unless the next attempt should come soon. */
static long keep_registered(struct registrar *registrar, bool *ret_is_settled)
{
    long status = renew(registrar);
    if (is_success(status)) {
        status = read_endpoint(registrar);
    }
    if (!is_success(status)) {
        return status;
    }
    if (!is_own(registrar) && !may_take(registrar)) {
        const char *agent = text_at_or(registrar->endpoint, "spec.agent", NULL);
        (void)snprintf(registrar->ring.error, sizeof(registrar->ring.error),
                       "the endpoint belongs to %s%.63s", agent != NULL ? "agent " : "",
                       agent != NULL ? agent : "an operator, not to an agent");
        if (!registrar->has_started) {
            return 409;
        }
        report(registrar, "standing by: %s", registrar->ring.error);
        *ret_is_settled = true;
        return status;
    }
    *ret_is_settled = is_own(registrar);
    if (!is_own(registrar)) {
        status = probe(registrar, ret_is_settled);
        if (is_success(status) && *ret_is_settled) {
            if (registrar->has_started && registrar->endpoint == NULL) {
                report(registrar, "the endpoint was removed; creating it again");
            }
            status = write_endpoint(registrar, make_endpoint(registrar), false);
        }
    }
    *ret_is_settled &= is_success(status);
    if (*ret_is_settled) {
        registrar->has_started = true;
        report(registrar, "registered as agent %s", registrar->agent);
    }
    return status;
}

/* Returns CLI_OK after a signal. */
static int run_until_signal(struct registrar *registrar)
{
    for (;;) {
        bool is_settled = false;
        long status = keep_registered(registrar, &is_settled);
        bool is_refusal = status >= 400 && status < 500 && status != 412 && status != 429;
        if (is_refusal && !registrar->has_started) {
            return cli_fail(registrar->cli, CLI_REFUSED, "%s%s", registrar->ring.error,
                            status == 409 && registrar->endpoint != NULL && !may_take(registrar)
                                ? "; --force takes it over, and removes it at the end"
                                : "");
        }
        if (!is_success(status)) {
            report(registrar, "retrying: %s", registrar->ring.error);
        }
        /* After a 401, the ring spaces the requests out, and watches --token-file. */
        bool is_slow = is_settled || status == 429;
        if (await_signal(registrar, is_slow ? registrar->interval_ms
                                            : MIN(registrar->interval_ms, (uint64_t)RETRY_MS))) {
            return CLI_OK;
        }
    }
}

/* ---- leaving ---- */

/* Returns whether no node has a request or connection to the addresses. */
static bool is_idle(struct registrar *registrar, const json_t *addresses)
{
    const struct endpoint_wait wait = {.namespace_ = registrar->namespace_,
                                       .backend = registrar->backend,
                                       .addresses = addresses,
                                       .is_removed = registrar->endpoint == NULL};
    json_t *traffic = NULL;
    if (!is_success(call(registrar, endpoint_wait_path(&wait), NULL, WRITE_TIMEOUT_MS, &traffic))) {
        report(registrar, "retrying: %s", registrar->ring.error);
        return false;
    }
    terminal_flatten(traffic);
    char *remaining = endpoint_wait_remaining(&wait, traffic);
    bool has_none = remaining == NULL;
    if (!has_none) {
        report(registrar, "draining; %s", remaining);
    } else if (wait.is_removed) {
        endpoint_wait_warn(registrar->cli->err, &wait, traffic);
    }
    mem_free(remaining);
    json_decref(traffic);
    return has_none;
}

/* The IP addresses by which the endpoint's traffic is counted. A non-owner has not resolved it. */
static json_t *find_addresses(struct registrar *registrar)
{
    json_t *addresses = json_pack("{s:b}", registrar->address, true);
    json_t *response = NULL;
    if (endpoint_address_is_name(registrar->address) &&
        !endpoint_add_resolved(registrar->endpoint, addresses)) {
        (void)call(registrar,
                   mem_printf("/v1/namespaces/%s/backends/%s/probe", registrar->namespace_,
                              registrar->backend),
                   json_pack("{s:[s], s:b}", "addresses", registrar->address, "connectOnly", true),
                   PROBE_TIMEOUT_MS, &response);
    }
    const json_t *nodes = json_object_get(response, "nodes");
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *result = json_array_get(value_at(json_array_get(nodes, i), "results"), 0);
        const json_t *resolved = json_object_get(result, "resolved");
        for (size_t at = 0; at < json_array_size(resolved); at++) {
            (void)json_object_set_new(addresses, text_of(json_array_get(resolved, at)),
                                      json_true());
        }
    }
    json_decref(response);
    return addresses;
}

/* One step toward a drained and then deleted Endpoint. Sets *ret_is_done after the last. */
static long step_out(struct registrar *registrar, bool is_overdue, json_t **addresses,
                     bool *ret_is_done)
{
    long status = read_endpoint(registrar);
    if (!is_success(status)) {
        return status;
    }
    if (registrar->endpoint != NULL && !is_own(registrar)) {
        report(registrar, "left in place, because it belongs to another agent or an operator");
        *ret_is_done = true;
        return status;
    }
    if (*addresses == NULL) {
        *addresses = find_addresses(registrar);
    }
    /* Clients that were bound to a draining endpoint may have sent requests until its deletion. */
    if (registrar->endpoint == NULL) {
        *ret_is_done = is_idle(registrar, *addresses) || is_overdue;
        if (*ret_is_done) {
            report(registrar, "removed");
        }
        return status;
    }
    const char *state = text_at_or(registrar->endpoint, "spec.state", "Active");
    if (strcmp(state, "Active") == 0 && !is_overdue) {
        json_t *document = json_deep_copy(registrar->endpoint);
        (void)json_object_set_new(value_child(document, "spec"), "state", json_string("Drain"));
        report(registrar, "draining");
        return write_endpoint(registrar, document, false);
    }
    if (is_overdue || is_idle(registrar, *addresses)) {
        return write_endpoint(registrar, json_incref(registrar->endpoint), true);
    }
    return renew(registrar);
}

/* A second signal ends the drain. */
static int leave(struct registrar *registrar)
{
    uint64_t drained_ms = time_mono_ms() + registrar->drain_timeout_ms;
    json_t *addresses = NULL;
    bool is_done = false;
    long status;
    do {
        status = step_out(registrar, time_mono_ms() >= drained_ms, &addresses, &is_done);
        if (!is_success(status)) {
            report(registrar, "retrying: %s", registrar->ring.error);
        }
        if (!is_done && await_signal(registrar, ENDPOINT_POLL_MS)) {
            drained_ms = MIN(drained_ms, time_mono_ms());
        }
    } while (!is_done && time_mono_ms() < drained_ms + REMOVAL_TIMEOUT_MS);
    json_decref(addresses);
    if (is_done) {
        return CLI_OK;
    }
    return cli_fail(registrar->cli, status == 0 ? CLI_NO_CONNECTION : CLI_REFUSED,
                    "the endpoint may still exist, and will be demoted: %s", registrar->ring.error);
}

/* ---- the command ---- */

static void choose_agent_name(struct registrar *registrar)
{
    char host[HOST_NAME_MAX + 1] = "";
    (void)gethostname(host, sizeof(host) - 1);
    host[MIN(strcspn(host, "."), (size_t)HOST_PART_MAX)] = '\0';
    for (char *at = host; *at != '\0'; at++) {
        *at = isalnum((unsigned char)*at) ? (char)tolower((unsigned char)*at) : '-';
    }
    (void)snprintf(registrar->agent, sizeof(registrar->agent), AGENT_PREFIX "%.40s-%08x", host,
                   (unsigned)rng_secret_u64());
}

static int read_words(struct registrar *registrar)
{
    struct cli *cli = registrar->cli;
    const char *word = cli->args.words[1];
    const char *slash = cli_names_namespace(cli, word) ? strchr(word, '/') : NULL;
    registrar->namespace_ =
        slash != NULL ? mem_strndup(word, (size_t)(slash - word)) : mem_strdup(cli_namespace(cli));
    registrar->backend = slash != NULL ? slash + 1 : word;
    if (!name_is_label(registrar->namespace_, strlen(registrar->namespace_)) ||
        !is_object_name(registrar->backend)) {
        return cli_fail(cli, CLI_USAGE, "\"%.80s/%.80s\" is not the name of a Backend",
                        registrar->namespace_, registrar->backend);
    }
    struct err_info err = {0};
    if (backend_address_canonical(cli->args.words[2], registrar->address, &err) != RC_OK) {
        return cli_fail(cli, CLI_USAGE, "%s", err.text);
    }
    int code = cli_read_check_path(cli);
    return code != CLI_OK ? code
                          : cli_read_duration(cli, "--drain-timeout", cli->args.drain_timeout,
                                              &registrar->drain_timeout_ms);
}

int cmd_register(struct cli *cli)
{
    struct registrar registrar = {.cli = cli,
                                  .drain_timeout_ms = DRAIN_TIMEOUT_DEFAULT_MS,
                                  .interval_ms = INTERVAL_DEFAULT_MS};
    int code = read_words(&registrar);
    if (code == CLI_OK) {
        code = server_ring_open(&registrar.ring, cli);
    }
    if (code == CLI_OK) {
        cli->args.namespace_ = registrar.namespace_;
        choose_agent_name(&registrar);
        /* They stay blocked, so that a late one does not change the exit status. */
        (void)sigemptyset(&registrar.signals);
        (void)sigaddset(&registrar.signals, SIGTERM);
        (void)sigaddset(&registrar.signals, SIGINT);
        (void)sigprocmask(SIG_BLOCK, &registrar.signals, NULL);
        code = run_until_signal(&registrar);
    }
    if (code == CLI_OK && registrar.has_written) {
        code = leave(&registrar);
    }
    cli->args.namespace_ = NULL;
    server_ring_close(&registrar.ring);
    json_decref(registrar.endpoint);
    mem_free(registrar.shown);
    mem_free(registrar.namespace_);
    return code;
}
