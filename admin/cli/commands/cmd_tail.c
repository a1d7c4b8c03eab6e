/*
 * tail: prints the requests for a host as all nodes finish them, by polling GET /v1/tail.
 */
#include "admin/cli/cli.h"
#include "admin/cli/terminal.h"
#include "proto/codec/json_path.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { POLL_NS = 250 * 1000 * 1000 };

size_t cli_warn_missing_nodes(struct cli *cli, const json_t *response, const json_t *previous)
{
    const json_t *nodes = json_object_get(response, "nodes");
    size_t responded = 0;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        if (json_object_get(node, "error") == NULL) {
            responded++;
        } else if (json_equal(node, json_array_get(json_object_get(previous, "nodes"), i)) == 0) {
            fprintf(cli->err, "warning: no data from node %s: %s\n", text_at_or(node, "name", "-"),
                    text_at_or(node, "error", "-"));
        }
    }
    return responded;
}

/* As in " waf=blocked:942100,949110". */
static void print_waf(struct cli *cli, const json_t *item)
{
    const json_t *rules = json_object_get(item, "wafRules");
    if (json_object_get(item, "waf") != NULL) {
        fprintf(cli->out, " waf=%s", text_at_or(item, "waf", "-"));
    }
    for (size_t i = 0; i < json_array_size(rules); i++) {
        fprintf(cli->out, "%c%lld", i == 0 ? ':' : ',',
                json_integer_value(json_array_get(rules, i)));
    }
}

static void print_request(struct cli *cli, json_t *item)
{
    if (!cli_is_text(cli)) {
        (void)json_dumpf(item, cli->out, JSON_COMPACT); /* fflush reports */
        fputc('\n', cli->out);
        return;
    }
    terminal_flatten(item);
    fprintf(cli->out, "%s %s %s %s %s %d %.1fms %s %s %s", text_at_or(item, "time", "-"),
            text_at_or(item, "node", "-"), text_at_or(item, "client", "-"),
            text_at_or(item, "method", "-"), text_at_or(item, "path", "-"),
            (int)json_integer_value(json_object_get(item, "status")),
            json_number_value(json_object_get(item, "totalUs")) / 1000,
            text_at_or(item, "route", "-"), text_at_or(item, "endpoint", "-"),
            text_at_or(item, "reason", "-"));
    print_waf(cli, item);
    if (json_object_get(item, "cache") != NULL) {
        fprintf(cli->out, " cache=%s", text_at_or(item, "cache", "-"));
    }
    if (json_object_get(item, "traceId") != NULL) {
        fprintf(cli->out, " trace=%s", text_at_or(item, "traceId", "-"));
    }
    fputc('\n', cli->out);
}

static int poll_once(struct cli *cli, const json_t *previous, json_t **ret_response)
{
    struct buf path = cli_path("/v1/tail");
    cli_put_parameter(&path, "host", cli->args.words[1]);
    cli_put_parameter(&path, "namespace", cli->args.namespace_);
    if (previous != NULL) {
        cli_put_parameter(&path, "session", text_at_or(previous, "session", "-"));
    }
    int code = cli_get(cli, path.data, ret_response);
    buf_deinit(&path);
    if (code == CLI_OK && cli_warn_missing_nodes(cli, *ret_response, previous) == 0) {
        return cli_fail(cli, CLI_REFUSED, "no node can tail this host");
    }
    if (code == CLI_OK && previous == NULL) {
        fprintf(cli->err, "tailing %s; press Ctrl-C to stop\n", cli->args.words[1]);
    }
    return code;
}

int cmd_tail(struct cli *cli)
{
    const char *limit = cli->args.limit;
    uint64_t left = limit != NULL ? strtoull(limit, NULL, 10) : UINT64_MAX;
    if (limit != NULL && (left == 0 || limit[strspn(limit, "0123456789")] != '\0')) {
        return cli_fail(cli, CLI_USAGE, "--limit: expected a number above 0");
    }
    if (cli->args.output == OUTPUT_YAML) {
        return cli_fail(cli, CLI_USAGE, "--output: tail supports table or json");
    }
    json_t *previous = NULL;
    for (;;) {
        json_t *response = NULL;
        int code = poll_once(cli, previous, &response);
        json_decref(previous);
        previous = response;
        const json_t *items = json_object_get(response, "items");
        for (size_t i = 0; i < json_array_size(items) && left > 0; i++, left--) {
            print_request(cli, json_array_get(items, i));
        }
        long long dropped = json_integer_value(json_object_get(response, "dropped"));
        if (dropped > 0) {
            fprintf(cli->err, "warning: %lld more requests were not shown\n", dropped);
        }
        if (fflush(cli->out) != 0 || code != CLI_OK || left == 0) {
            json_decref(response);
            return code;
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
    }
}
