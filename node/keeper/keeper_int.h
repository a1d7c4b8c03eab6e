/*
 * What the files of the keeper process share. Thread: the keeper's main thread.
 */
#ifndef SKEIN_NODE_KEEPER_KEEPER_INT_H
#define SKEIN_NODE_KEEPER_KEEPER_INT_H

#include "node/base/fd_message.h"
#include "node/keeper/keeper.h"
#include "node/keeper/request.h"

#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>

enum { KEEPER_JOBS_MAX = 16, KEEPER_SURVEYS_MAX = 16, KEEPER_OBSERVERS_MAX = 32 };
enum { KEEPER_SUCCESSORS_MAX = 4 }; /* those of failed upgrades may still be exiting */

/* A command, or the first process of a successor. */
struct keeper_job {
    bool is_used;
    int fd;         /* for the response */
    pid_t launcher; /* 0: it is a command */
    struct program_run command;
};

struct keeper_trial {
    pthread_t thread;
    bool has_thread;
    atomic_bool is_running; /* the thread owns the members below */
    int fd;
    sa_family_t family;
    struct steers steers;
};

struct keeper {
    const struct keeper_config *config;
    struct beat_thread *heartbeats;
    struct keeper_job jobs[KEEPER_JOBS_MAX];
    int successor_fds[KEEPER_SUCCESSORS_MAX]; /* each hangs up when its successor has exited */
    size_t successor_count;
    struct keeper_trial trial;
    bool has_machine; /* while there are surveys */
    struct machine machine;
    struct {
        struct link_survey *survey; /* NULL: the slot is free */
        uint64_t used_ms;
        bool has_probed; /* since it was last read */
    } surveys[KEEPER_SURVEYS_MAX];
    struct keeper_observer {
        struct keeper_observation of; /* family 0: the slot is free */
        int fd;
        uint64_t used_ms;
    } observers[KEEPER_OBSERVERS_MAX];
};

/* A request whose length and descriptors have been checked. */
struct keeper_call {
    struct keeper_request request;
    int fds[FD_MESSAGE_FDS_MAX];
    struct keeper_response response;
};

/*
 * A handler checks the request's values and returns the response's code, with RC_INVALID for what
 * no sound node asks. One that responds later takes fds[0] and leaves -1 there.
 */
typedef int keeper_handler(struct keeper *keeper, struct keeper_call *call);

/* Never blocks. */
void keeper_respond(int fd, const struct keeper_response *response);

/* ---- programs.c ---- */

keeper_handler keeper_run_address_command, keeper_run_dns_command, keeper_run_successor;

/* Fills at most 2 * KEEPER_JOBS_MAX entries, and returns their number. */
size_t keeper_jobs_fds(const struct keeper *keeper, struct pollfd *ret_fds);
/* Responds for the jobs that have ended, and kills those that the node has cancelled. */
void keeper_jobs_turn(struct keeper *keeper);
void keeper_jobs_close(struct keeper *keeper);

/* ---- network.c ---- */

keeper_handler keeper_try_rules, keeper_list_flows, keeper_list_handshakes, keeper_read_counters,
    keeper_remove_leftover, keeper_restore_arp, keeper_read_survey, keeper_send_survey,
    keeper_observe, keeper_enlarge_buffers;

/* Closes the surveys and observers that were last used before that time. */
void keeper_network_expire(struct keeper *keeper, uint64_t before_ms);
void keeper_network_close(struct keeper *keeper);

#endif
