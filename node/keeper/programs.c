/*
 * Starts the commands of the settings and the successor of an upgrade. The node chooses neither a
 * program nor its environment. It supplies only values, which must be plain words.
 */
#include "node/keeper/keeper_int.h"

#include "node/base/mem.h"
#include "node/net/handoff.h"

#include <errno.h>
#include <inttypes.h>
#include <net/if.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

/* Returns NULL if there are too many jobs. */
static struct keeper_job *add_job(struct keeper *keeper, struct keeper_call *call)
{
    for (struct keeper_job *job = keeper->jobs; job < keeper->jobs + KEEPER_JOBS_MAX; job++) {
        if (!job->is_used) {
            *job = (struct keeper_job){.is_used = true, .fd = call->fds[0], .command.fd = -1};
            call->fds[0] = -1;
            return job;
        }
    }
    return NULL;
}

/* ---- commands ---- */

/* A command may be a careless script, so its values have no character that a shell interprets. */
static bool is_word(const char *text, size_t size)
{
    static const char letters[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
    size_t len = strnlen(text, size);
    return len > 0 && len < size && strspn(text, letters) == len;
}

/* A name cannot be mistaken for an option or a relative path either. */
static bool is_name(const char text[KEEPER_TEXT_MAX])
{
    return is_word(text, KEEPER_TEXT_MAX) && text[0] != '-' && text[0] != '.';
}

/* The interface of a loss may no longer exist. */
static bool is_interface(const struct keeper_address_event *event)
{
    char name[IF_NAMESIZE];
    return event->interface[0] == '\0' || is_word(event->interface, sizeof(event->interface)) ||
           (if_indextoname((unsigned)event->ifindex, name) != NULL &&
            strncmp(name, event->interface, sizeof(event->interface)) == 0);
}

/* Frees the variables. */
static int start_command(struct keeper *keeper, struct keeper_call *call,
                         const struct keeper_command *command, struct program_call *program)
{
    struct keeper_job *job = add_job(keeper, call);
    program->words = command->words;
    program->word_count = command->word_count;
    program->timeout_ms = command->timeout_ms;
    if (job != NULL) {
        program_start(&job->command, program);
    }
    for (size_t i = 0; program->variables[i] != NULL; i++) {
        mem_free(unconst(program->variables[i]));
    }
    return job != NULL ? RC_OK : err_set(&call->response.err, RC_FULL, "too many commands run");
}

int keeper_run_address_command(struct keeper *keeper, struct keeper_call *call)
{
    const struct keeper_config *config = keeper->config;
    const struct keeper_address_event *event = &call->request.address_event;
    if (config->address_command.word_count == 0 || !is_name(event->name) || !is_interface(event) ||
        address_policy_check(&config->policy, &event->address, NULL) != RC_OK) {
        return err_set(&call->response.err, RC_INVALID,
                       "virtualAddresses.command is not set, or cannot take these values");
    }
    const char *kind = event->is_gain != 0 ? "gain" : "loss";
    char ip[ADDR_TEXT_MAX], term[24];
    (void)addr_format_ip(&event->address, ip);
    (void)snprintf(term, sizeof(term), "%" PRIu64, event->term);
    struct program_call program = {
        .arguments = (const char *const[]){kind, event->name, ip, term, NULL},
        .variables =
            (const char *const[]){
                mem_printf("SKEIN_VIP_EVENT=%s", kind),
                mem_printf("SKEIN_VIP_NAME=%s", event->name),
                mem_printf("SKEIN_VIP_ADDRESS=%s", ip),
                mem_printf("SKEIN_VIP_TERM=%s", term),
                mem_printf("SKEIN_VIP_MODE=%s", event->is_anycast != 0 ? "Anycast" : "Failover"),
                mem_printf("SKEIN_VIP_NODE=%s", config->node_name),
                mem_printf("SKEIN_VIP_INTERFACE=%s", event->interface),
                NULL,
            },
        .address = event->is_gain != 0 ? ip : NULL,
        .ifindex = event->ifindex,
    };
    return start_command(keeper, call, &config->address_command, &program);
}

/* The program gets the arguments of lego's `exec` provider. */
int keeper_run_dns_command(struct keeper *keeper, struct keeper_call *call)
{
    const struct keeper_dns_update *update = &call->request.dns_update;
    if (keeper->config->dns_command.word_count == 0 || !is_name(update->name) ||
        !is_name(update->zone) || !is_name(update->provider) ||
        !is_word(update->value, sizeof(update->value))) {
        return err_set(&call->response.err, RC_INVALID,
                       "acme.dnsCommand is not set, or cannot take these values");
    }
    char name[KEEPER_TEXT_MAX + 1];
    (void)snprintf(name, sizeof(name), "%s.", update->name);
    struct program_call program = {
        .arguments = (const char *const[]){update->adds != 0 ? "present" : "cleanup", name,
                                           update->value, NULL},
        .variables =
            (const char *const[]){mem_printf("SKEIN_ACME_ZONE=%s", update->zone),
                                  mem_printf("SKEIN_ACME_PROVIDER=%s", update->provider), NULL},
    };
    return start_command(keeper, call, &keeper->config->dns_command, &program);
}

/* ---- the successor ---- */

/* Returns an errno value, or 0. */
static int spawn_successor(const struct keeper_config *config, int channel_fd, int life_fd,
                           pid_t *ret_pid)
{
    size_t count = 0;
    while (environ[count] != NULL) {
        count++;
    }
    char **variables = mem_array(count + 2, sizeof(*variables));
    memcpy(variables, environ, count * sizeof(*variables));
    variables[count] = unconst(HANDOFF_VARIABLE "=1");
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attr;
    sigset_t none;
    (void)sigemptyset(&none);
    (void)posix_spawn_file_actions_init(&actions); /* these two cannot fail on Linux */
    (void)posix_spawnattr_init(&attr);
    (void)posix_spawnattr_setsigmask(&attr, &none);
    (void)posix_spawnattr_setflags(&attr, POSIX_SPAWN_SETSIGMASK);
    int error = posix_spawn_file_actions_adddup2(&actions, channel_fd, HANDOFF_FD);
    if (error == 0) { /* this only clears FD_CLOEXEC */
        error = posix_spawn_file_actions_adddup2(&actions, life_fd, life_fd);
    }
    if (error == 0) {
        error = posix_spawn(ret_pid, config->program, &actions, &attr, config->argv, variables);
    }
    (void)posix_spawnattr_destroy(&attr);
    (void)posix_spawn_file_actions_destroy(&actions);
    mem_free(variables);
    return error;
}

/*
 * A successor outlives its launcher, so it inherits a socket whose end shows its exit. Its spawner
 * closes all sockets, so later generations do not collect them. Returns an errno value, or 0.
 */
static int launch_successor(struct keeper *keeper, int channel_fd, pid_t *ret_pid)
{
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) {
        return errno;
    }
    /* pair[1] is the higher number, so it is not HANDOFF_FD, which follows stderr. */
    int error = spawn_successor(keeper->config, channel_fd, pair[1], ret_pid);
    (void)close(pair[1]);
    keeper->successor_fds[keeper->successor_count++] = pair[0];
    return error;
}

static void forget_exited_successors(struct keeper *keeper)
{
    for (size_t i = keeper->successor_count; i-- > 0;) {
        if (poll(&(struct pollfd){.fd = keeper->successor_fds[i]}, 1, 0) > 0) {
            (void)close(keeper->successor_fds[i]);
            keeper->successor_fds[i] = keeper->successor_fds[--keeper->successor_count];
        }
    }
}

int keeper_run_successor(struct keeper *keeper, struct keeper_call *call)
{
    const struct keeper_config *config = keeper->config;
    forget_exited_successors(keeper);
    if (keeper->successor_count == KEEPER_SUCCESSORS_MAX) {
        return err_set(&call->response.err, RC_FULL,
                       "the processes of %d earlier upgrades still run", KEEPER_SUCCESSORS_MAX);
    }
    struct keeper_job *job = add_job(keeper, call);
    if (job == NULL) {
        return err_set(&call->response.err, RC_FULL, "too many commands run");
    }
    int error = launch_successor(keeper, call->fds[1], &job->launcher);
    if (error != 0) {
        call->fds[0] = job->fd;
        job->is_used = false;
        return err_set(&call->response.err, RC_IO, "cannot run %.300s: %s", config->program,
                       strerror(error));
    }
    return RC_OK;
}

/* ---- jobs ---- */

size_t keeper_jobs_fds(const struct keeper *keeper, struct pollfd *ret_fds)
{
    size_t count = 0;
    for (const struct keeper_job *job = keeper->jobs; job < keeper->jobs + KEEPER_JOBS_MAX; job++) {
        if (job->is_used) {
            int fd = job->command.has_result ? -1 : job->command.fd;
            ret_fds[count++] = (struct pollfd){.fd = fd, .events = POLLIN};
        }
    }
    return count;
}

/* A child is not reaped before this, so its ID cannot belong to another process. */
static void cancel(struct keeper_job *job)
{
    if (job->launcher != 0) {
        (void)kill(job->launcher, SIGKILL);
    } else {
        program_cancel(&job->command);
    }
}

static void end_job(struct keeper_job *job)
{
    fds_close(&job->fd, 1);
    job->is_used = false;
}

void keeper_jobs_turn(struct keeper *keeper)
{
    for (struct keeper_job *job = keeper->jobs; job < keeper->jobs + KEEPER_JOBS_MAX; job++) {
        if (!job->is_used) {
            continue;
        }
        if (poll(&(struct pollfd){.fd = job->fd, .events = POLLIN}, 1, 0) > 0) {
            cancel(job);
        }
        int status = 0;
        if (job->launcher != 0 && waitpid(job->launcher, &status, WNOHANG) != 0) {
            keeper_respond(job->fd, &(struct keeper_response){.wait_status = status});
            end_job(job);
        } else if (job->launcher == 0 && program_poll(&job->command)) {
            keeper_respond(job->fd, &(struct keeper_response){.command = job->command.result});
            end_job(job);
        }
    }
}

/* A successor is left to find out by itself that the node is gone. */
void keeper_jobs_close(struct keeper *keeper)
{
    fds_close(keeper->successor_fds, keeper->successor_count);
    for (struct keeper_job *job = keeper->jobs; job < keeper->jobs + KEEPER_JOBS_MAX; job++) {
        if (job->is_used) {
            program_close(&job->command);
            end_job(job);
        }
    }
}
