/*
 * The keeper's loop, and the table that says what each request must look like and who handles it.
 */
#include "node/keeper/keeper_int.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"

#include <errno.h>
#include <unistd.h>

enum { JOB_POLL_MS = 5, IDLE_MS = 10000 };

enum socket_kind { NO_SOCKET = 0, UNIX_PACKETS, UNIX_STREAM, UDP };

static int ping(struct keeper *keeper UNUSED, struct keeper_call *call)
{
    call->response.lacks = vip_net_lacks();
    return RC_OK;
}

static int start_heartbeats(struct keeper *keeper, struct keeper_call *call)
{
    if (call->request.heartbeats.self == 0) { /* the thread uses 0 for "no node" */
        return err_set(&call->response.err, RC_INVALID, "the node has no ID");
    }
    if (!beat_thread_has_ended(keeper->heartbeats)) {
        return err_set(&call->response.err, RC_INVALID, "the heartbeats run already");
    }
    beat_thread_join(keeper->heartbeats);
    keeper->heartbeats = NULL;
    const struct beat_config config = {
        .is = call->request.heartbeats,
        .fds = {call->fds[0], call->fds[1], call->fds[2]},
        .node = keeper->config->node,
        .act = true,
        .policy = keeper->config->policy,
        .abandoned = keeper->config->abandoned,
    };
    int rc = beat_thread_start(&config, &keeper->heartbeats, &call->response.err);
    for (size_t i = 0; rc == RC_OK && i < BEAT_FDS; i++) {
        call->fds[i] = -1;
    }
    return rc;
}

#define BODY(member) sizeof(((struct keeper_request *)NULL)->member)

static const struct request_row {
    keeper_handler *handle;
    size_t body_len;
    enum socket_kind sockets[FD_MESSAGE_FDS_MAX];
} rows[KEEPER_TYPE_COUNT] = {
    [KEEPER_PING] = {ping, 0, {UNIX_PACKETS}},
    [KEEPER_HEARTBEATS] = {start_heartbeats, BODY(heartbeats), {UNIX_PACKETS, UNIX_STREAM, UDP}},
    [KEEPER_ADDRESS_COMMAND] = {keeper_run_address_command, BODY(address_event), {UNIX_PACKETS}},
    [KEEPER_DNS_COMMAND] = {keeper_run_dns_command, BODY(dns_update), {UNIX_PACKETS}},
    [KEEPER_SUCCESSOR] = {keeper_run_successor, 0, {UNIX_PACKETS, UNIX_PACKETS}},
    [KEEPER_RULE_TRIAL] = {keeper_try_rules, BODY(address), {UNIX_PACKETS}},
    [KEEPER_FLOWS] = {keeper_list_flows, BODY(address), {UNIX_PACKETS}},
    [KEEPER_HANDSHAKES] = {keeper_list_handshakes, BODY(handshakes), {UNIX_PACKETS}},
    [KEEPER_COUNTERS] = {keeper_read_counters, BODY(counters), {UNIX_PACKETS}},
    [KEEPER_REMOVE_LEFTOVER] = {keeper_remove_leftover, BODY(address), {UNIX_PACKETS}},
    [KEEPER_RESTORE_ARP] = {keeper_restore_arp, BODY(arps), {UNIX_PACKETS}},
    [KEEPER_SURVEY_READ] = {keeper_read_survey, BODY(survey), {UNIX_PACKETS}},
    [KEEPER_SURVEY_SEND] = {keeper_send_survey, BODY(survey_hosts), {UNIX_PACKETS}},
    [KEEPER_OBSERVE] = {keeper_observe, BODY(observation), {UNIX_PACKETS}},
    [KEEPER_LISTENER_BUFFERS] = {keeper_enlarge_buffers, BODY(buffer_bytes), {UNIX_PACKETS, UDP}},
    [KEEPER_FLOW_BUFFER] = {keeper_enlarge_buffers, BODY(buffer_bytes), {UDP}},
};

size_t keeper_request_len(uint64_t type)
{
    return offsetof(struct keeper_request, address) + rows[type].body_len;
}

/* A write to a descriptor of another type, such as a netlink socket, would use the capabilities. */
static bool is_of_kind(int fd, enum socket_kind kind)
{
    switch (kind) {
    case NO_SOCKET:
        return fd < 0;
    case UNIX_PACKETS:
        return fd_is_socket(fd, AF_UNIX, SOCK_SEQPACKET, 0);
    case UNIX_STREAM:
        return fd_is_socket(fd, AF_UNIX, SOCK_STREAM, 0);
    case UDP:
        return fd_is_socket(fd, AF_INET, SOCK_DGRAM, IPPROTO_UDP);
    }
    return false;
}

static bool is_well_formed(const struct keeper_call *call, size_t len)
{
    uint64_t type = call->request.type;
    bool is_valid = type < KEEPER_TYPE_COUNT && len == keeper_request_len(type);
    for (size_t i = 0; is_valid && i < FD_MESSAGE_FDS_MAX; i++) {
        is_valid = is_of_kind(call->fds[i], rows[type].sockets[i]);
    }
    return is_valid;
}

void keeper_respond(int fd, const struct keeper_response *response)
{
    /* The node may have given up. */
    (void)fd_message_send(fd, response, sizeof(*response), NULL, 0, MSG_DONTWAIT);
}

static void handle(struct keeper *keeper, struct keeper_call *call, size_t len)
{
    static struct log_limit limit;
    struct keeper_response *response = &call->response;
    uint32_t suppressed = 0;
    response->rc = is_well_formed(call, len)
                       ? rows[call->request.type].handle(keeper, call)
                       : err_set(&response->err, RC_INVALID, "it is malformed");
    if (response->rc == RC_INVALID && log_limit_pass(&limit, 1, &suppressed)) {
        log_error("the keeper refused a request of the node",
                  "type=%llu reason=\"%s\" suppressed=%u", (unsigned long long)call->request.type,
                  response->err.text, suppressed);
    }
    if (is_of_kind(call->fds[0], UNIX_PACKETS)) {
        keeper_respond(call->fds[0], response);
    }
    fds_close(call->fds, FD_MESSAGE_FDS_MAX);
}

/* Returns false if the node has closed the socket. */
static bool serve_request(struct keeper *keeper, int fd)
{
    struct keeper_call *call = mem_new(sizeof(*call));
    ssize_t len = fd_message_receive(fd, &call->request, sizeof(call->request), call->fds,
                                     FD_MESSAGE_FDS_MAX, MSG_DONTWAIT | MSG_TRUNC);
    bool is_open = len > 0 || (len < 0 && (errno == EAGAIN || errno == EMSGSIZE));
    if (len > 0) {
        handle(keeper, call, (size_t)len);
    }
    fds_close(call->fds, FD_MESSAGE_FDS_MAX);
    mem_free(call);
    return is_open;
}

void keeper_serve(const struct keeper_config *config, int fd)
{
    struct keeper *keeper = mem_new(sizeof(*keeper));
    keeper->config = config;
    do {
        struct pollfd fds[1 + 2 * KEEPER_JOBS_MAX] = {{.fd = fd, .events = POLLIN}};
        size_t count = 1 + keeper_jobs_fds(keeper, &fds[1]);
        (void)poll(fds, count, count > 1 ? JOB_POLL_MS : -1);
        keeper_jobs_turn(keeper);
        uint64_t now_ms = time_mono_ms();
        keeper_network_expire(keeper, now_ms - MIN(now_ms, (uint64_t)IDLE_MS));
    } while (serve_request(keeper, fd));
    keeper_jobs_close(keeper);
    beat_thread_join(keeper->heartbeats);
    keeper_network_close(keeper);
    mem_free(keeper);
}
