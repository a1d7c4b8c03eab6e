/*
 * What `init --start` and `join` check before they write: this machine, and then the peers.
 */
#include "admin/cli/commands/setup.h"

#include "node/base/fd_message.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/config/peers.h"
#include "node/control/config/settings.h"
#include "node/control/join/join_check.h"
#include "node/net/dns/resolver.h"
#include "proto/codec/json_path.h"

#include <errno.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { CHECKED_PEERS_MAX = 64, RESOLVE_MS = 2000 };

/* Returns the socket, or -1 with errno. */
static int open_port(struct addr addr, int type, int port)
{
    int on = 1, fd = socket(addr.sa.sa_family, type | SOCK_CLOEXEC, 0);
    addr_set_port(&addr, (uint16_t)port);
    if (type == SOCK_STREAM) {
        (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
    }
    if (fd >= 0 && (bind(fd, &addr.sa, addr_len(&addr)) != 0 ||
                    (type == SOCK_STREAM && listen(fd, CHECKED_PEERS_MAX) != 0))) {
        int error = errno;
        (void)close(fd);
        errno = error;
        return -1;
    }
    return fd;
}

/* All ports stay open until the end, which also finds two options with the same port. */
static int check_ports(struct node_setup *setup)
{
    const struct addr any = {.sa.sa_family = AF_INET};
    struct {
        struct addr addr;
        int type, port;
    } ports[4 + JOIN_PORT_COUNT] = {
        [JOIN_PORT_COUNT] = {any, SOCK_STREAM, 80},
        {any, SOCK_STREAM, 443},
        {setup->admin, SOCK_STREAM, addr_port(&setup->admin)},
        {setup->monitoring, SOCK_STREAM, addr_port(&setup->monitoring)},
    };
    int fds[ARRAY_LEN(ports)], code = CLI_OK;
    for (enum join_port i = 0; i < JOIN_PORT_COUNT; i++) {
        ports[i].addr = setup->bind;
        ports[i].type = join_port_type(i);
        ports[i].port = join_port_number(i, &setup->bind);
    }
    for (size_t i = 0; i < ARRAY_LEN(ports); i++) {
        char ip[ADDR_TEXT_MAX];
        fds[i] = ports[i].port != 0 ? open_port(ports[i].addr, ports[i].type, ports[i].port) : -1;
        if (ports[i].port != 0 && fds[i] < 0) {
            int error = errno;
            code = cli_fail(setup->cli, CLI_REFUSED, "cannot use %s port %d on %s: %s%s",
                            ports[i].type == SOCK_STREAM ? "TCP" : "UDP", ports[i].port,
                            addr_format_ip(&ports[i].addr, ip), strerror(error),
                            error == EADDRINUSE ? "; ss -tulpn shows the program" : "");
        }
    }
    fds_close(fds, ARRAY_LEN(fds));
    return code;
}

static int check_virtual_address(struct node_setup *setup)
{
    const char *text = setup->cli->args.virtual_address;
    struct err_info err = {0};
    struct addr addr;
    if (virtual_address_canonical(text, setup->virtual_address, &addr, &err) != RC_OK) {
        return cli_fail(setup->cli, CLI_USAGE, "--virtual-address: %s", err.text);
    }
    bool is_routed = strstr(text, addr.sa.sa_family == AF_INET ? "/32" : "/128") != NULL;
    struct addr source;
    if (!setup->resumes && settings_detect_address(&addr, &source) &&
        addr_compare(&source, &addr) == 0) {
        return cli_fail(setup->cli, CLI_REFUSED,
                        "--virtual-address: this machine has %s already; choose an unused address",
                        text);
    }
    return join_check_virtual_address(&addr, is_routed, &err) == RC_OK
               ? CLI_OK
               : cli_fail(setup->cli, CLI_REFUSED, "--virtual-address: %s", err.text);
}

static int check_token_file(struct node_setup *setup)
{
    const char *path = setup->cli->args.admin_token_file;
    char *copy = mem_strdup(path);
    int error = access(dirname(copy), W_OK | X_OK) == 0 ? 0 : errno;
    mem_free(copy);
    if (*path == '\0' || cli_is_folder(path) || (!setup->resumes && access(path, F_OK) == 0)) {
        error = *path == '\0' ? ENOENT : EEXIST;
    }
    return error == 0 ? CLI_OK
                      : cli_fail(setup->cli, CLI_REFUSED, "--admin-token-file: %s: %s", path,
                                 strerror(error));
}

int setup_check_machine(struct node_setup *setup)
{
    struct cli *cli = setup->cli;
    if (!setup->starts) {
        return CLI_OK;
    }
    if (!setup->joins && setup->address.sa.sa_family == AF_UNSPEC) {
        return cli_fail(cli, CLI_REFUSED, "this machine has no default route; give --advertise");
    }
    int fd = *setup->advertise != '\0' ? open_port(setup->address, SOCK_DGRAM, 0) : -1;
    if (*setup->advertise != '\0' && fd < 0) {
        (void)cli_fail(
            cli, 0,
            "warning: --advertise: %s is no address of this machine, so it works only behind NAT",
            cli->args.advertise);
    }
    fds_close(&fd, 1);
    int code = setup->resumes ? CLI_OK : check_ports(setup);
    if (code == CLI_OK && cli->args.virtual_address != NULL) {
        code = check_virtual_address(setup);
    }
    return code == CLI_OK && cli->args.admin_token_file != NULL ? check_token_file(setup) : code;
}

/* ---- peers ---- */

struct peer_findings {
    struct cli *cli; /* NULL: nothing is printed */
    bool only_warns;
    json_t *printed; /* a set, because several peers may report the same */
    size_t problems;
    struct addr peers[CHECKED_PEERS_MAX];
    size_t peer_count;
};

static void print_finding(void *ctx, bool is_problem, const char *text)
{
    struct peer_findings *findings = ctx;
    findings->problems += is_problem;
    if (json_object_get(findings->printed, text) == NULL) {
        (void)json_object_set_new(findings->printed, text, json_true());
        (void)cli_fail(findings->cli, 0, "%s%s",
                       is_problem && !findings->only_warns ? "" : "warning: ", text);
    }
}

/* Adds the addresses that the node's gossip socket could reach. */
static void resolve_peer(const struct node_setup *setup, const char *text, uint64_t deadline_ms,
                         struct peer_findings *findings)
{
    char host[PEER_HOST_MAX];
    struct addr found[RESOLVER_ADDRS_MAX] = {0};
    size_t count = 1, usable = 0;
    uint16_t port = 0;
    struct err_info err = {0};
    (void)setenv("RES_OPTIONS", "timeout:1 attempts:1", 0);
    int rc = peer_parse(text, host, &found[0], &port, &err);
    if (rc == RC_OK && found[0].sa.sa_family != AF_UNSPEC) {
        port = addr_port(&found[0]);
    } else if (rc == RC_OK) {
        rc = time_mono_ms() < deadline_ms
                 ? resolver_system.lookup(NULL, host, found, ARRAY_LEN(found), &count, &err)
                 : err_set(&err, RC_TIMEOUT, "DNS is too slow");
    }
    for (size_t i = 0; rc == RC_OK && i < count; i++) {
        addr_set_port(&found[i], port);
        if (found[i].sa.sa_family == setup->bind.sa.sa_family && !addr_non_unicast(&found[i])) {
            usable++;
            if (findings->peer_count < CHECKED_PEERS_MAX) {
                findings->peers[findings->peer_count++] = found[i];
            }
        }
    }
    if (usable == 0 && findings->cli != NULL) {
        char *problem = mem_printf("the peer %s does not resolve to a usable %s address%s%s", text,
                                   setup->bind.sa.sa_family == AF_INET ? "IPv4" : "IPv6",
                                   rc != RC_OK ? ": " : "", err.text);
        print_finding(findings, true, problem);
        mem_free(problem);
    }
}

/* A node that already runs here has the ports open, and accepts the probes in our place. */
static void probe_peers(const struct node_setup *setup, struct peer_findings *findings)
{
    struct join_check check = {.keys = &setup->ring,
                               .name = setup->name,
                               .address = setup->address,
                               .peers = findings->peers,
                               .lacks_admin_port = addr_port(&setup->admin) == 0,
                               .report = print_finding,
                               .ctx = findings};
    if (*setup->advertise == '\0' &&
        !settings_detect_address(&findings->peers[0], &check.address)) {
        print_finding(findings, true, "this machine has no route to the first peer");
        return;
    }
    addr_set_port(&check.address, addr_port(&setup->bind));
    for (size_t i = 0; i < findings->peer_count; i++) {
        if (addr_compare(&findings->peers[i], &check.address) != 0) {
            findings->peers[check.peer_count++] = findings->peers[i];
        }
    }
    if (check.peer_count == 0) {
        print_finding(findings, true, "the only peer is this node; give the address of a member");
    }
    int fds[] = {
        open_port(setup->bind, SOCK_STREAM, join_port_number(JOIN_TCP_GOSSIP, &setup->bind)),
        open_port(setup->bind, SOCK_STREAM, join_port_number(JOIN_TCP_FORWARD, &setup->bind)),
    };
    join_check_run(&check);
    fds_close(fds, ARRAY_LEN(fds));
}

struct addr setup_first_peer(const struct node_setup *setup)
{
    const char *text = text_of(json_array_get(setup->peers, 0));
    struct peer_findings findings = {0};
    if (setup->starts && setup->joins) {
        resolve_peer(setup, text, UINT64_MAX, &findings);
        return findings.peers[0];
    }
    struct addr peer;
    return addr_parse(text, &peer, NULL) == RC_OK ? peer : (struct addr){0};
}

/* Returns the number of problems. */
static size_t check_peers(const struct node_setup *setup, const json_t *peers, bool only_warns)
{
    struct peer_findings findings = {setup->cli, only_warns, .printed = json_object()};
    uint64_t deadline_ms = time_mono_ms() + RESOLVE_MS;
    for (size_t i = 0; i < json_array_size(peers); i++) {
        resolve_peer(setup, text_of(json_array_get(peers, i)), deadline_ms, &findings);
    }
    if (findings.peer_count > 0) {
        probe_peers(setup, &findings);
    }
    json_decref(findings.printed);
    return findings.problems;
}

int setup_check_peers(struct node_setup *setup)
{
    struct cli *cli = setup->cli;
    bool only_checks = (cli->args.given & OPTION_CHECK) != 0;
    bool only_warns = !only_checks && !setup->starts;
    if (!setup->joins || (only_warns && !(isatty(STDOUT_FILENO) && isatty(STDERR_FILENO)))) {
        return CLI_OK;
    }
    if (check_peers(setup, setup->peers, only_warns) == 0) {
        fputs("The check of the peers found no problem.\n", cli->out);
        return CLI_OK;
    }
    return only_warns
               ? CLI_OK
               : cli_fail(cli, CLI_REFUSED, "the check of the peers failed; nothing was written");
}

int setup_check_members(struct node_setup *setup)
{
    json_t *cluster = NULL, *others = json_array(), *member;
    size_t i;
    (void)fflush(setup->cli->out); /* so that a log has the findings last */
    int code = cli_get(setup->cli, "/v1/cluster", &cluster);
    json_array_foreach(json_object_get(cluster, "members"), i, member)
    {
        json_t *address = json_object_get(member, "address");
        /* The address also excludes a former identity of this machine. */
        bool is_new = text_at_is(member, "state", "alive") &&
                      !text_at_is(member, "address", setup->advertise);
        for (size_t j = 0; is_new && j < json_array_size(setup->peers); j++) {
            is_new = !json_equal(address, json_array_get(setup->peers, j));
        }
        if (is_new) {
            (void)json_array_append(others, address);
        }
    }
    if (code == CLI_OK && check_peers(setup, others, false) != 0) {
        code = cli_fail(setup->cli, CLI_REFUSED, "the check of the other members failed");
    }
    json_decref(others);
    json_decref(cluster);
    return code;
}
