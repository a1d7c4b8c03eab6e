/*
 * Runs the operator's command for one event of a virtual address.
 *
 * The node starts a supervisor, which is this program again, as the leader of a new process group.
 * The supervisor gives up its capabilities, starts the command and collects its output. It kills
 * the group when the command ends or times out, when the node exits, and when the address of a gain
 * leaves its interface. So a node that crashes or freezes leaves no gain running.
 * Thread: any one; no call waits for the command.
 */
#ifndef SKEIN_NODE_VIP_COMMAND_H
#define SKEIN_NODE_VIP_COMMAND_H

#include "node/base/addr.h"
#include "node/base/defs.h"

#include <sys/types.h>

/* argv[1] of the supervisor. */
#define VIP_COMMAND_FLAG "--vip-command"

enum {
    VIP_COMMAND_WORDS_MAX = 64,
    VIP_COMMAND_TEXT_MAX = 160,
};

struct vip_command_call {
    char *const *words; /* the program's absolute path and its first arguments */
    size_t word_count;  /* 1 to VIP_COMMAND_WORDS_MAX */
    uint32_t timeout_ms;
    bool is_gain;
    const char *name;
    const char *address;
    uint64_t term;
    const char *mode;
    const char *node;
    const char *interface;
    int ifindex; /* a gain runs only while the address is there; 0: on any interface */
};

enum vip_command_outcome {
    VIP_COMMAND_FAILED = 0,
    VIP_COMMAND_SUCCEEDED,
    VIP_COMMAND_CANCELLED, /* the address was lost */
};

struct vip_command_result {
    enum vip_command_outcome outcome;
    /* The cause of a failure and the end of the output: printable ASCII without quotes. */
    char text[VIP_COMMAND_TEXT_MAX];
};

struct vip_command {
    pid_t pid; /* of the supervisor; 0: nothing runs */
    int fd;
    uint64_t deadline_ms;
    bool has_result;
    struct vip_command_result result;
};

/* A failure to start is reported by vip_command_poll, like any other. */
void vip_command_start(struct vip_command *command, const struct vip_command_call *call);

/* Returns true once the command has ended; command->result is valid then. */
bool vip_command_poll(struct vip_command *command);

/* Kills the process group. Keep polling. */
void vip_command_cancel(struct vip_command *command);

/* Kills the process group and waits for the supervisor. For the end of this process. */
void vip_command_close(struct vip_command *command);

/* The supervisor. Call first in main() if argv[1] is VIP_COMMAND_FLAG. */
int vip_command_main(int argc, char **argv);

/* The supervisor's descriptor for the result, and the positions of its arguments. */
enum { VIP_COMMAND_FD = 3 };
enum vip_command_argument {
    VIP_ARGUMENT_TIMEOUT = 2,
    VIP_ARGUMENT_IFINDEX,
    VIP_ARGUMENT_EVENT, /* from here on, the values of the command's environment */
    VIP_ARGUMENT_NAME,
    VIP_ARGUMENT_ADDRESS,
    VIP_ARGUMENT_TERM,
    VIP_ARGUMENT_MODE,
    VIP_ARGUMENT_NODE,
    VIP_ARGUMENT_INTERFACE,
    VIP_ARGUMENT_WORDS,
};

#endif
