/*
 * dns: prints the records that delegate each DnsZone, as lines of a zone file. Everything else is a
 * comment there. Also waits until resolvers have forgotten a drained node.
 */
#include "admin/cli/commands/commands.h"

#include "node/base/timesrc.h"
#include "proto/codec/json_path.h"
#include "proto/codec/scalar.h"

#include <string.h>
#include <strings.h>
#include <unistd.h>

enum {
    POLL_US = 250 * 1000,
    RECENT_MS = 10000,
    CHECK_WAIT_MS = 15000,
    LEAVE_WAIT_MS = 5000, /* for the node to hear that it is drained */
    EXPIRY_WAIT_MS = 45000,
};

/* ---- dns ---- */

/* The argument is the name of an object or its domain. */
static int get_zones(struct cli *cli, json_t **ret_list)
{
    const char *wanted = cli->args.word_count > 1 ? cli->args.words[1] : NULL;
    int code = cli_get(cli, "/v1/dnszones", ret_list);
    json_t *items = json_object_get(*ret_list, "items");
    for (size_t i = json_array_size(items); wanted != NULL && i-- > 0;) {
        const json_t *zone = json_array_get(items, i);
        if (!text_at_is(zone, "metadata.name", wanted) &&
            strcasecmp(text_at(zone, "spec.zone"), wanted) != 0) {
            (void)json_array_remove(items, i);
        }
    }
    if (code == CLI_OK && json_array_size(items) == 0) {
        return cli_fail(cli, CLI_REFUSED,
                        "there is no DnsZone%s%s\n  Apply one such as: {kind: DnsZone, metadata: "
                        "{name: lb}, spec: {zone: lb.example.com}}",
                        wanted != NULL ? " " : "", wanted != NULL ? wanted : "");
    }
    return code;
}

static bool is_recent(const char *time)
{
    uint64_t wall_ms = 0;
    return wall_parse(time, &wall_ms, NULL) == RC_OK && time_wall_ms() < wall_ms + RECENT_MS;
}

/* Reading the status makes the node check again, unless it has just found everything in order. */
static bool awaits_check(const json_t *first, const json_t *list)
{
    const json_t *items = json_object_get(list, "items");
    bool awaits = false;
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *zone = json_array_get(items, i);
        const json_t *earlier = json_array_get(json_object_get(first, "items"), i);
        awaits |= value_at(zone, "status.delegation") != NULL &&
                  (!text_at_is(zone, "status.delegation", "Ok") ||
                   !is_recent(text_at(zone, "status.checked"))) &&
                  text_at_is(zone, "status.checked", text_at(earlier, "status.checked"));
    }
    return awaits;
}

static void print_addresses(FILE *out, const json_t *entry)
{
    const json_t *addresses = json_object_get(entry, "addresses");
    for (size_t i = 0; i < json_array_size(addresses); i++) {
        fprintf(out, "%s%s", i > 0 ? ", " : "", text_of(json_array_get(addresses, i)));
    }
    if (json_array_size(addresses) == 0) {
        fputs("no address", out);
    }
}

static void print_zone(FILE *out, const json_t *zone)
{
    const json_t *status = json_object_get(zone, "status");
    const json_t *names = json_object_get(status, "names"),
                 *nodes = json_object_get(status, "nodes");
    const json_t *warnings = json_object_get(status, "warnings");
    const char *reason = text_at(status, "delegationReason");
    fprintf(out, "; Create these records in the parent zone of %s:\n", text_at(zone, "spec.zone"));
    cli_print_texts(out, "", json_object_get(status, "parentRecords"));
    fprintf(out, ";\n; Delegation: %s%s%s\n", text_at_or(status, "delegation", "Unknown"),
            reason[0] != '\0' ? ": " : "", reason);
    if (value_at(status, "checked") != NULL) {
        fprintf(out, "; Checked: %s\n", text_at(status, "checked"));
    }
    for (size_t i = 0; i < json_array_size(names); i++) {
        fprintf(out, "; Answer for %s: ", text_at(json_array_get(names, i), "name"));
        print_addresses(out, json_array_get(names, i));
        fputc('\n', out);
    }
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *node = json_array_get(nodes, i);
        const char *why = text_at(node, "reason");
        fprintf(out, "; Node %s (", text_at(node, "node"));
        print_addresses(out, node);
        fprintf(out, "): %s%s%s\n", text_at(node, "state"), why[0] != '\0' ? ": " : "", why);
    }
    for (size_t i = 0; i < json_array_size(warnings); i++) {
        const char *text = text_of(json_array_get(warnings, i));
        if (reason[0] == '\0' || strstr(text, reason) == NULL) { /* it is printed above */
            fprintf(out, "; Warning: %s\n", text);
        }
    }
}

static void print_zones(struct cli *cli, const json_t *list)
{
    const json_t *items = json_object_get(list, "items");
    for (size_t i = 0; i < json_array_size(items); i++) {
        fputs(i > 0 ? "\n" : "", cli->out);
        print_zone(cli->out, json_array_get(items, i));
    }
}

int cmd_dns(struct cli *cli)
{
    json_t *first = NULL;
    int code = get_zones(cli, &first);
    json_t *list = json_incref(first);
    uint64_t end_ms = time_mono_ms() + CHECK_WAIT_MS;
    while (code == CLI_OK && awaits_check(first, list) && time_mono_ms() < end_ms) {
        (void)usleep(POLL_US);
        json_decref(list);
        list = NULL;
        code = get_zones(cli, &list);
    }
    if (code == CLI_OK) {
        cli_show(cli, list, print_zones);
    }
    json_decref(list);
    json_decref(first);
    return code;
}

/* ---- drain and forget ---- */

/* An older node does not know the kind, and has no zones. */
static json_t *find_zones(struct cli *cli)
{
    const struct request request = {.method = "GET", .path = "/v1/dnszones"};
    json_t *list = NULL;
    bool is_missing = false;
    (void)cli_call(cli, &request, &list, &is_missing);
    return list;
}

void cli_remind_of_delegation(struct cli *cli)
{
    json_t *list = find_zones(cli);
    if (json_array_size(json_object_get(list, "items")) > 0) {
        fputs("If the node was a name server, update the parent zone from \"skeinctl dns\" before "
              "you give up its address.\nA new node with the same name inherits "
              "spec.publicAddresses of the Node object; change that first.\n",
              cli->err);
    }
    json_decref(list);
}

enum presence { PRESENCE_NONE, PRESENCE_EXPIRING, PRESENCE_ANSWERED };

static enum presence presence_of(struct cli *cli, const char *name)
{
    json_t *list = find_zones(cli);
    const json_t *items = json_object_get(list, "items");
    enum presence presence = PRESENCE_NONE;
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *nodes = value_at(json_array_get(items, i), "status.nodes");
        for (size_t k = 0; k < json_array_size(nodes); k++) {
            const json_t *node = json_array_get(nodes, k);
            if (text_at_is(node, "node", name) && text_at_is(node, "state", "In")) {
                presence = PRESENCE_ANSWERED;
            } else if (text_at_is(node, "node", name) && text_at_is(node, "state", "Expiring")) {
                presence = MAX(presence, PRESENCE_EXPIRING);
            }
        }
    }
    json_decref(list);
    return presence;
}

void cli_await_dns_expiry(struct cli *cli, const char *node)
{
    uint64_t began_ms = time_mono_ms();
    enum presence presence = presence_of(cli, node);
    if (presence != PRESENCE_NONE) {
        fprintf(cli->err, "Waiting until resolvers no longer have %s in DNS answers.\n", node);
        (void)fflush(cli->err);
    }
    while (presence != PRESENCE_NONE &&
           time_mono_ms() - began_ms <
               (presence == PRESENCE_ANSWERED ? LEAVE_WAIT_MS : EXPIRY_WAIT_MS)) {
        (void)usleep(POLL_US);
        presence = presence_of(cli, node);
    }
    if (presence != PRESENCE_NONE) {
        fprintf(cli->err, "Warning: %s %s; see \"skeinctl dns\".\n", node,
                presence == PRESENCE_ANSWERED
                    ? "is still in DNS answers, because a name has no better node"
                    : "has left the DNS answers, but their TTL has not passed yet");
    }
}
