/*
 * deploy: probes the new endpoints of a Backend, replaces its list in one conditional write, and
 * waits for the old ones to drain. It keeps no state, so it can be interrupted and repeated.
 */
#include "admin/cli/commands/commands.h"

#include "admin/cli/commands/deploy_staging.h"
#include "admin/cli/commands/endpoint_wait.h"
#include "admin/server/problem.h"
#include "node/base/mem.h"
#include "proto/codec/json_path.h"
#include "proto/validate/validate.h"
#include "proto/warning_kind.h"

#include <stdlib.h>
#include <string.h>

enum {
    ADDRESSES_MAX = 256,
    TIMEOUT_DEFAULT_MS = 60000,
    DRAIN_TIMEOUT_DEFAULT_MS = 60000,
    SUCCESSES_DEFAULT = 10,
    SUCCESSES_MAX = 1000,
};

struct deployment {
    struct cli *cli;
    struct staging_plan plan;
    uint64_t drain_timeout_ms;
    json_t *wanted;   /* a set of plan.addresses */
    json_t *backend;  /* as it was read before the probes */
    json_t *staying;  /* a set of the addresses whose traffic is not awaited */
    json_t *response; /* to the write */
};

static int read_options(struct deployment *deployment)
{
    struct cli *cli = deployment->cli;
    const struct args *args = &cli->args;
    if (args->successes != NULL) {
        char *end = NULL;
        unsigned long count = strtoul(args->successes, &end, 10);
        if (*end != '\0' || count == 0 || count > SUCCESSES_MAX) {
            return cli_fail(cli, CLI_USAGE, "--successes: expected a number from 1 to %d",
                            SUCCESSES_MAX);
        }
        deployment->plan.successes = (unsigned)count;
    }
    if (args->word_count - 2 > ADDRESSES_MAX) {
        return cli_fail(cli, CLI_USAGE, "a deployment has at most %d addresses", ADDRESSES_MAX);
    }
    for (size_t i = 2; i < args->word_count; i++) {
        struct err_info err = {0};
        char address[ENDPOINT_ADDRESS_MAX];
        if (backend_address_canonical(args->words[i], address, &err) != RC_OK) {
            return cli_fail(cli, CLI_USAGE, "%s", err.text);
        }
        if (json_object_get(deployment->wanted, address) != NULL) {
            return cli_fail(cli, CLI_USAGE, "%s is given twice", address);
        }
        (void)json_object_set_new(deployment->wanted, address, json_true());
        (void)json_array_append_new(deployment->plan.addresses, json_string(address));
    }
    int code = cli_read_check_path(cli);
    if (code == CLI_OK) {
        code = cli_read_duration(cli, "--timeout", args->timeout, &deployment->plan.timeout_ms);
    }
    if (code == CLI_OK) {
        code = cli_read_duration(cli, "--drain-timeout", args->drain_timeout,
                                 &deployment->drain_timeout_ms);
    }
    return code;
}

static json_t *find_entry(const json_t *backend, const char *address)
{
    const json_t *endpoints = value_at(backend, "spec.endpoints");
    for (size_t i = 0; i < json_array_size(endpoints); i++) {
        if (text_at_is(json_array_get(endpoints, i), "address", address)) {
            return json_array_get(endpoints, i);
        }
    }
    return NULL;
}

/* Registered endpoints belong to their agents, and no list removes them. */
static bool is_replaced(const struct deployment *deployment, const json_t *entry)
{
    return json_object_get(entry, "agent") == NULL &&
           json_object_get(deployment->wanted, text_at(entry, "address")) == NULL;
}

static bool is_deployed(const struct deployment *deployment, const json_t *backend)
{
    const json_t *endpoints = value_at(backend, "spec.endpoints");
    size_t found = 0;
    for (size_t i = 0; i < json_array_size(endpoints); i++) {
        const json_t *entry = json_array_get(endpoints, i);
        if (is_replaced(deployment, entry)) {
            return false;
        }
        found += json_object_get(deployment->wanted, text_at(entry, "address")) != NULL;
    }
    return found == json_object_size(deployment->wanted);
}

/* The Backend with its new list, and with the resourceVersion that it was read with. */
static json_t *make_manifest(const struct deployment *deployment)
{
    const struct args *args = &deployment->cli->args;
    json_t *document = json_deep_copy(deployment->backend);
    json_t *endpoints = json_array();
    for (size_t i = 0; i < json_array_size(deployment->plan.addresses); i++) {
        const char *address = text_of(json_array_get(deployment->plan.addresses, i));
        json_t *entry = json_incref(find_entry(deployment->backend, address));
        if (entry == NULL) {
            entry = json_pack("{s:s, s:o*, s:o*}", "address", address, "weight",
                              args->weight != NULL ? problem_string(args->weight) : NULL, "zone",
                              args->zone != NULL ? problem_string(args->zone) : NULL);
        }
        (void)json_array_append_new(endpoints, entry);
    }
    (void)json_object_set_new(value_child(document, "spec"), "endpoints", endpoints);
    return json_pack("[o]", document);
}

/* Sets *ret_reason to why an entry of the Backend takes no new requests, or to NULL. */
static int find_exclusion(const struct deployment *deployment, const json_t *entry,
                          const char **ret_reason)
{
    char *name = mem_printf("%s/%s", deployment->plan.backend, text_at(entry, "address"));
    json_t *endpoint = NULL;
    int code = change_fetch(deployment->cli, kind_by_name("Endpoint"), name, &endpoint);
    *ret_reason = NULL;
    if (json_is_true(value_at(endpoint, "status.drained"))) {
        *ret_reason = "is drained; skeinctl endpoint undrain puts it back";
    } else if (strcmp(text_at_or(endpoint, "spec.state", "Active"), "Active") != 0) {
        *ret_reason = "is drained or disabled by its spec.state; set that to Active";
    }
    json_decref(endpoint);
    mem_free(name);
    return code;
}

/* Endpoints that stay keep their drains. A strict write misses that if it changes nothing. */
static int check_drains(const struct deployment *deployment)
{
    struct cli *cli = deployment->cli;
    const json_t *endpoints = value_at(deployment->backend, "spec.endpoints");
    size_t usable = json_object_size(deployment->wanted);
    int code = CLI_OK;
    for (size_t i = 0; i < json_array_size(endpoints) && code == CLI_OK; i++) {
        const json_t *entry = json_array_get(endpoints, i);
        const char *address = text_at(entry, "address"), *reason = NULL;
        if (json_object_get(deployment->wanted, address) != NULL) {
            code = find_exclusion(deployment, entry, &reason);
        }
        if (reason != NULL) {
            fprintf(cli->err, "warning: %s %s\n", address, reason);
            usable--;
        }
    }
    if (code == CLI_OK && usable == 0) {
        return cli_fail(cli, CLI_REFUSED,
                        "every endpoint of this deployment is drained or disabled; undrain one "
                        "first; nothing was changed");
    }
    return code;
}

static bool would_stop_traffic(const json_t *problem)
{
    const json_t *errors = json_object_get(problem, "errors");
    for (size_t i = 0; i < json_array_size(errors); i++) {
        if (warning_kind_named(text_at(json_array_get(errors, i), "warningKind")) ==
            WARNING_TRAFFIC) {
            return true;
        }
    }
    return false;
}

/* A strict write refuses a list in which no endpoint takes traffic, such as one of denied ones. */
static int write_list(struct deployment *deployment, bool is_dry_run)
{
    struct cli *cli = deployment->cli;
    char *timeout = mem_printf("%llums", (unsigned long long)cli->args.ack_timeout_ms);
    struct buf path = cli_path("/v1/apply?checkVersions=true");
    cli_put_parameter(&path, "strict", (cli->args.given & OPTION_FORCE) == 0 ? "true" : NULL);
    cli_put_guard_query(cli, &path);
    if (is_dry_run) {
        cli_put_parameter(&path, "dryRun", "true");
    } else {
        cli_put_parameter(&path, "ack", "all");
        cli_put_parameter(&path, "ackTimeout", cli->args.ack_timeout_ms != 0 ? timeout : NULL);
    }
    json_t *manifest = make_manifest(deployment);
    json_decref(deployment->response);
    int code = cli_post(cli, path.data, manifest, &deployment->response);
    if (!is_dry_run && (code == CLI_NO_CONNECTION || integer_at(cli->problem, "status") >= 500)) {
        fputs("  the endpoints may have been replaced; repeat the command\n", cli->err);
        code = CLI_NO_CONNECTION;
    } else if (integer_at(cli->problem, "status") == 412) {
        fputs("  another write has changed the Backend; this command has changed nothing\n",
              cli->err);
    } else if (would_stop_traffic(cli->problem)) {
        staging_print_denials(cli, &deployment->plan);
        fputs("  nothing was changed; a deployment needs an endpoint that is allowed, is not "
              "drained, and has a weight above 0\n",
              cli->err);
    } else if (integer_at(cli->problem, "status") == 409) {
        fputs("  nothing was changed; --force deploys anyway\n", cli->err);
    }
    json_decref(manifest);
    buf_deinit(&path);
    mem_free(timeout);
    return code;
}

static int fetch_backend(const struct deployment *deployment, json_t **ret_backend)
{
    return change_fetch(deployment->cli, kind_by_name("Backend"), deployment->plan.backend,
                        ret_backend);
}

/* An equal deployment that has overtaken this one is no conflict. */
static int adopt_equal_list(struct deployment *deployment)
{
    json_t *now = NULL;
    int code = fetch_backend(deployment, &now);
    if (code == CLI_OK && is_deployed(deployment, now)) {
        (void)json_object_update(json_object_get(deployment->backend, "metadata"),
                                 json_object_get(now, "metadata"));
        (void)json_object_set(deployment->backend, "spec", json_object_get(now, "spec"));
    }
    json_decref(now);
    return code;
}

static void print_changes(const struct deployment *deployment, bool is_dry_run)
{
    const struct staging_plan *plan = &deployment->plan;
    FILE *out = deployment->cli->out;
    const char *suffix = is_dry_run ? " (dry run)" : "";
    for (size_t i = 0; i < json_array_size(plan->addresses); i++) {
        const char *address = text_of(json_array_get(plan->addresses, i));
        fprintf(out, "endpoint %s/%s/%s %s%s\n", plan->namespace_, plan->backend, address,
                find_entry(deployment->backend, address) != NULL ? "unchanged" : "created", suffix);
    }
    const json_t *endpoints = value_at(deployment->backend, "spec.endpoints");
    for (size_t i = 0; i < json_array_size(endpoints); i++) {
        const json_t *entry = json_array_get(endpoints, i);
        if (json_object_get(deployment->wanted, text_at(entry, "address")) == NULL) {
            fprintf(out, "endpoint %s/%s/%s %s%s\n", plan->namespace_, plan->backend,
                    text_at(entry, "address"),
                    is_replaced(deployment, entry) ? "deleted" : "stays registered", suffix);
        }
    }
}

/* Of two concurrent writes on different nodes, both succeed and the later one wins whole. This also
 * adds the registered endpoints to `staying`. */
static int check_in_force(struct deployment *deployment)
{
    struct cli *cli = deployment->cli;
    json_t *now = NULL;
    int code = fetch_backend(deployment, &now);
    if (code == CLI_OK && !is_deployed(deployment, now)) {
        code = cli_fail(cli, CLI_REFUSED,
                        "another write has replaced the endpoints of this deployment; see skeinctl "
                        "history backend %s/%s",
                        deployment->plan.namespace_, deployment->plan.backend);
    }
    const json_t *endpoints = value_at(now, "spec.endpoints");
    for (size_t i = 0; i < json_array_size(endpoints) && code == CLI_OK; i++) {
        const char *address = text_at(json_array_get(endpoints, i), "address");
        (void)json_object_set_new(deployment->staying, address, json_true());
        if (endpoint_address_is_name(address)) {
            char *name = mem_printf("%s/%s", deployment->plan.backend, address);
            json_t *endpoint = NULL;
            code = change_fetch(cli, kind_by_name("Endpoint"), name, &endpoint);
            (void)endpoint_add_resolved(endpoint, deployment->staying);
            json_decref(endpoint);
            mem_free(name);
        }
    }
    json_decref(now);
    return code;
}

static int finish(struct deployment *deployment)
{
    struct cli *cli = deployment->cli;
    const json_t *confirmation = json_object_get(deployment->response, "wait");
    int code = check_in_force(deployment);
    if (code == CLI_OK && json_is_false(json_object_get(confirmation, "confirmed"))) {
        return cli_fail(cli, CLI_PROBLEMS,
                        "the endpoints were replaced, but some nodes may still use the old ones: "
                        "%s; repeat the command to go on waiting",
                        text_at(confirmation, "detail"));
    }
    const struct endpoint_wait wait = {.namespace_ = deployment->plan.namespace_,
                                       .backend = deployment->plan.backend,
                                       .others = deployment->staying};
    char *remaining = NULL;
    if (code == CLI_OK) {
        code = endpoint_wait_run(cli, &wait, deployment->drain_timeout_ms, &remaining);
    }
    if (code == CLI_OK) {
        code = check_in_force(deployment);
    }
    if (code == CLI_OK) {
        code = staging_recheck(cli, &deployment->plan);
    }
    if (code == CLI_OK && remaining != NULL) {
        code =
            cli_fail(cli, CLI_PROBLEMS,
                     "the endpoints were replaced, but the old ones have not drained; %s; repeat "
                     "the command to go on waiting",
                     remaining);
    } else if (code == CLI_OK) {
        fputs("all nodes use the new endpoints, and the old ones are idle\n", cli->out);
    }
    mem_free(remaining);
    if (code == CLI_REFUSED && cli->problem != NULL) { /* the API has refused a read */
        fputs("  the endpoints were replaced; repeat the command to go on waiting\n", cli->err);
        return CLI_PROBLEMS;
    }
    return code;
}

static int deploy(struct deployment *deployment)
{
    struct cli *cli = deployment->cli;
    bool is_dry_run = (cli->args.given & OPTION_DRY_RUN) != 0;
    int code = check_drains(deployment);
    if (code == CLI_OK) {
        code = write_list(deployment, true);
    }
    if (code == CLI_OK) {
        code = staging_run(cli, &deployment->plan, deployment->staying);
    }
    if (code == CLI_OK && !is_dry_run) {
        code = adopt_equal_list(deployment);
    }
    if (code == CLI_OK && !is_dry_run) {
        code = write_list(deployment, false);
    }
    if (code == CLI_OK) {
        print_changes(deployment, is_dry_run);
        code = cli_follow_guard(cli, deployment->response);
    }
    return code == CLI_OK && !is_dry_run ? finish(deployment) : code;
}

int cmd_deploy(struct cli *cli)
{
    struct deployment deployment = {
        .cli = cli,
        .plan = {.backend = cli->args.words[1],
                 .addresses = json_array(),
                 .path = cli->args.check_path,
                 .successes = SUCCESSES_DEFAULT,
                 .timeout_ms = TIMEOUT_DEFAULT_MS},
        .drain_timeout_ms = DRAIN_TIMEOUT_DEFAULT_MS,
        .wanted = json_object(),
        .staying = json_object(),
    };
    int code = read_options(&deployment);
    if (code == CLI_OK) {
        code = fetch_backend(&deployment, &deployment.backend);
    }
    if (code == CLI_OK) {
        /* The word may have named the namespace. */
        char *namespace_ = mem_strdup(text_at(deployment.backend, "metadata.namespace"));
        char *name = mem_strdup(text_at(deployment.backend, "metadata.name"));
        cli->args.namespace_ = deployment.plan.namespace_ = namespace_;
        deployment.plan.backend = name;
        code = deploy(&deployment);
        cli->args.namespace_ = NULL;
        mem_free(name);
        mem_free(namespace_);
    }
    json_decref(deployment.response);
    json_decref(deployment.staying);
    json_decref(deployment.backend);
    json_decref(deployment.wanted);
    json_decref(deployment.plan.addresses);
    return code;
}
