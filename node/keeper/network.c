/*
 * The requests that need CAP_NET_ADMIN or CAP_NET_RAW, apart from the heartbeat thread. No raw
 * socket leaves the keeper, because its holder could send and capture any packet.
 */
#include "node/keeper/keeper_int.h"

#include "node/base/timesrc.h"
#include "node/vip/beat_mail.h"
#include "node/vip/links/udp_observer.h"
#include "node/vip/steering/address_use.h"
#include "node/vip/steering/nft.h"
#include "node/vip/steering/rule_trial.h"

enum { BUFFER_BYTES_MAX = 4 << 20 };

static bool is_ip_family(int family)
{
    return family == AF_INET || family == AF_INET6;
}

static int refuse(struct keeper_call *call)
{
    return err_set(&call->response.err, RC_INVALID, "a value is out of range");
}

/* ---- kernel rules; an address selects one of Skein's own tables ---- */

/* The kernel may load modules, which takes seconds. */
static void *run_trial(void *arg)
{
    struct keeper_trial *trial = arg;
    struct keeper_response response = {0};
    int fd = trial->fd;
    response.rc = rule_trial_run(&trial->steers, trial->family, &response.err);
    trial->is_running = false;
    keeper_respond(fd, &response);
    fds_close(&fd, 1);
    return NULL;
}

static void join_trial(struct keeper_trial *trial)
{
    if (trial->has_thread) {
        (void)pthread_join(trial->thread, NULL);
    }
    trial->has_thread = false;
}

int keeper_try_rules(struct keeper *keeper, struct keeper_call *call)
{
    struct keeper_trial *trial = &keeper->trial;
    if (!is_ip_family(call->request.address.sa.sa_family)) {
        return refuse(call);
    }
    if (trial->is_running) {
        return err_set(&call->response.err, RC_IO, "an earlier trial has not ended");
    }
    join_trial(trial);
    trial->family = call->request.address.sa.sa_family;
    trial->fd = call->fds[0];
    trial->is_running = true;
    trial->has_thread = pthread_create(&trial->thread, NULL, run_trial, trial) == 0;
    if (!trial->has_thread) {
        trial->is_running = false;
        return err_set(&call->response.err, RC_IO, "cannot start a thread");
    }
    call->fds[0] = -1;
    return RC_OK;
}

int keeper_list_flows(struct keeper *keeper UNUSED, struct keeper_call *call)
{
    const struct addr *address = &call->request.address;
    return is_ip_family(address->sa.sa_family) ? address_use_flows(address, call->response.flows)
                                               : refuse(call);
}

int keeper_list_handshakes(struct keeper *keeper UNUSED, struct keeper_call *call)
{
    const struct keeper_handshakes *query = &call->request.handshakes;
    if (!is_ip_family(query->address.sa.sa_family) || !beat_spread_is_valid(&query->spread)) {
        return refuse(call);
    }
    return address_use_handshakes(&query->address, &query->spread, query->elapsed_ms,
                                  &call->response.handshakes);
}

int keeper_read_counters(struct keeper *keeper UNUSED, struct keeper_call *call)
{
    const struct keeper_counters *query = &call->request.counters;
    for (size_t i = 0; i < query->count; i++) {
        struct nft_count count = {0};
        if (i == KEEPER_COUNTERS_MAX || !is_ip_family(query->addresses[i].sa.sa_family)) {
            return refuse(call);
        }
        (void)nft_read_counters(nft_reader(), &query->addresses[i], &count); /* 0 without rules */
        call->response.counts[i] = (struct keeper_count){count.packets, count.bytes};
    }
    return RC_OK;
}

/* ---- leftovers; only what has Skein's mark, or a value that Skein sets, is changed ---- */

int keeper_remove_leftover(struct keeper *keeper UNUSED, struct keeper_call *call)
{
    if (!is_ip_family(call->request.address.sa.sa_family)) {
        return refuse(call);
    }
    return leftover_remove(&call->request.address, &call->response.was_on_loopback,
                           &call->response.err);
}

int keeper_restore_arp(struct keeper *keeper UNUSED, struct keeper_call *call)
{
    const struct keeper_arps *arps = &call->request.arps;
    if (!beat_arps_are_valid(arps->list, arps->count)) {
        return refuse(call);
    }
    return leftover_restore_arp(arps->list, arps->count, &call->response.err);
}

/* ---- surveys of links ---- */

/* With ifindex 0, it finds a free slot. Returns KEEPER_SURVEYS_MAX if there is none. */
static size_t find_survey(const struct keeper *keeper, int ifindex)
{
    size_t at = 0;
    for (; at < KEEPER_SURVEYS_MAX; at++) {
        const struct link_survey *survey = keeper->surveys[at].survey;
        if ((survey != NULL ? survey->ifindex : 0) == ifindex) {
            break;
        }
    }
    return at;
}

static void ignore_change(void *arg UNUSED, const struct netlink_change *change UNUSED,
                          const struct netlink_link *before UNUSED)
{
}

static int refresh_machine(struct keeper *keeper, struct err_info *err)
{
    keeper->has_machine = keeper->has_machine || machine_open(&keeper->machine, true, err) == RC_OK;
    if (!keeper->has_machine) {
        return RC_IO;
    }
    machine_read(&keeper->machine, ignore_change, NULL);
    return machine_refresh(&keeper->machine, err) == RC_OK ? RC_OK : RC_IO;
}

/* RC_NOT_FOUND: this link cannot be surveyed. */
int keeper_read_survey(struct keeper *keeper, struct keeper_call *call)
{
    const struct keeper_survey *query = &call->request.survey;
    if (refresh_machine(keeper, &call->response.err) != RC_OK) {
        return RC_IO;
    }
    const struct netlink_link *link = machine_link(&keeper->machine, query->ifindex);
    if (link == NULL || !link->ethernet ||
        address_policy_check_interface(&keeper->config->policy, link->link.name, NULL) != RC_OK) {
        return RC_NOT_FOUND;
    }
    size_t at = find_survey(keeper, query->ifindex);
    if (at == KEEPER_SURVEYS_MAX && (at = find_survey(keeper, 0)) < KEEPER_SURVEYS_MAX) {
        keeper->surveys[at].survey = link_survey_new(query->ifindex, query->self);
    }
    if (at == KEEPER_SURVEYS_MAX || keeper->surveys[at].survey == NULL) {
        return RC_NOT_FOUND;
    }
    if (!keeper->surveys[at].has_probed) {
        keeper->surveys[at].survey->now_ms = 0; /* as after a pause, the silence proves nothing */
    }
    keeper->surveys[at].has_probed = false;
    keeper->surveys[at].used_ms = time_mono_ms();
    keeper->surveys[at].survey->self = query->self;
    link_survey_read(keeper->surveys[at].survey, &keeper->machine, query->now_ms);
    call->response.survey = *keeper->surveys[at].survey;
    return RC_OK;
}

int keeper_send_survey(struct keeper *keeper, struct keeper_call *call)
{
    const struct keeper_survey_hosts *hosts = &call->request.survey_hosts;
    size_t at = find_survey(keeper, hosts->ifindex);
    if (hosts->ifindex == 0 || hosts->count > LINK_SURVEY_HOSTS_MAX) {
        return refuse(call);
    }
    if (at == KEEPER_SURVEYS_MAX) {
        return RC_NOT_FOUND;
    }
    struct link_survey *survey = keeper->surveys[at].survey;
    for (size_t i = 0; i < hosts->count; i++) {
        const struct addr *address = &hosts->list[i].address;
        /* A beacon has the member's address as its source, so that must be on this link. */
        if (is_ip_family(address->sa.sa_family) &&
            (hosts->list[i].member == 0 || link_survey_covers(survey, &keeper->machine, address))) {
            (void)link_survey_host(survey, address, hosts->list[i].member);
        }
    }
    link_survey_send(survey, &keeper->machine);
    keeper->surveys[at].has_probed = true;
    return RC_OK;
}

/* ---- join checks ---- */

static struct keeper_observer *find_observer(struct keeper *keeper, struct keeper_observation of)
{
    for (size_t i = 0; i < KEEPER_OBSERVERS_MAX; i++) {
        if (keeper->observers[i].of.family == of.family &&
            keeper->observers[i].of.mark == of.mark) {
            return &keeper->observers[i];
        }
    }
    return NULL;
}

int keeper_observe(struct keeper *keeper, struct keeper_call *call)
{
    const struct keeper_observation of = call->request.observation;
    if (!is_ip_family(of.family)) {
        return refuse(call);
    }
    struct keeper_observer *observer = find_observer(keeper, of);
    if (observer == NULL) {
        observer = find_observer(keeper, (struct keeper_observation){0});
        int fd = observer != NULL ? udp_observer_open(of.family, of.mark) : -1;
        if (fd < 0) {
            return RC_IO;
        }
        *observer = (struct keeper_observer){.of = of, .fd = fd};
    }
    observer->used_ms = time_mono_ms();
    call->response.arrived = udp_observer_read(observer->fd, of.family);
    return RC_OK;
}

/* ---- socket buffers ---- */

int keeper_enlarge_buffers(struct keeper *keeper UNUSED, struct keeper_call *call)
{
    int bytes = call->request.buffer_bytes;
    bool is_listener = call->request.type == KEEPER_LISTENER_BUFFERS;
    int fd = call->fds[is_listener ? 1 : 0];
    if (bytes <= 0 || bytes > BUFFER_BYTES_MAX) {
        return refuse(call);
    }
    bool is_set =
        setsockopt(fd, SOL_SOCKET, SO_RCVBUFFORCE, &bytes, sizeof(bytes)) == 0 &&
        (!is_listener || setsockopt(fd, SOL_SOCKET, SO_SNDBUFFORCE, &bytes, sizeof(bytes)) == 0);
    return is_set ? RC_OK : RC_AUTH;
}

/* ---- the end ---- */

void keeper_network_expire(struct keeper *keeper, uint64_t before_ms)
{
    bool has_survey = false;
    for (size_t i = 0; i < KEEPER_SURVEYS_MAX; i++) {
        if (keeper->surveys[i].survey != NULL && keeper->surveys[i].used_ms < before_ms) {
            link_survey_free(keeper->surveys[i].survey);
            keeper->surveys[i].survey = NULL;
        }
        has_survey |= keeper->surveys[i].survey != NULL;
    }
    if (keeper->has_machine && !has_survey) {
        machine_close(&keeper->machine);
        keeper->has_machine = false;
    }
    for (size_t i = 0; i < KEEPER_OBSERVERS_MAX; i++) {
        struct keeper_observer *observer = &keeper->observers[i];
        if (observer->of.family != 0 && observer->used_ms < before_ms) {
            fds_close(&observer->fd, 1);
            *observer = (struct keeper_observer){0};
        }
    }
}

void keeper_network_close(struct keeper *keeper)
{
    keeper_network_expire(keeper, UINT64_MAX);
    join_trial(&keeper->trial);
    steer_end_all(&keeper->trial.steers);
}
