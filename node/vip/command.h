/*
 * Runs a command of the node's settings: for an event of a virtual address, or for DNS-01.
 *
 * The keeper starts a supervisor, which is this program again, as the leader of a process group.
 * The supervisor gives up its capabilities, starts the command and collects its output. It kills
 * the group when the command ends or times out, when the keeper exits, and when the address of a
 * gain leaves its interface. So a node that crashes or freezes leaves no gain running.
 * Thread: any one; no call waits for the command.
 */
#ifndef SKEIN_NODE_VIP_COMMAND_H
#define SKEIN_NODE_VIP_COMMAND_H

#include "node/base/addr.h"
#include "node/base/defs.h"

#include <sys/types.h>

/* argv[1] of the supervisor. */
#define PROGRAM_FLAG "--run-command"

enum {
    PROGRAM_WORDS_MAX = 64,
    PROGRAM_VALUES_MAX = 8,
    PROGRAM_TEXT_MAX = 160,
};

struct program_call {
    char *const *words; /* the program's absolute path and its first arguments */
    size_t word_count;  /* 1 to PROGRAM_WORDS_MAX */
    uint32_t timeout_ms;
    /* Both lists end with NULL, after at most PROGRAM_VALUES_MAX elements. */
    const char *const *arguments; /* appended to the words */
    const char *const *variables; /* "NAME=value"; with PATH, they are the whole environment */
    const char *address;          /* the command runs only while the machine has it; NULL: always */
    int ifindex;                  /* where that address must be; 0: on any interface */
};

enum program_outcome {
    PROGRAM_FAILED = 0,
    PROGRAM_SUCCEEDED,
    PROGRAM_CANCELLED, /* the address was lost */
};

struct program_result {
    enum program_outcome outcome;
    /* The cause of a failure and the end of the output: printable ASCII without quotes. */
    char text[PROGRAM_TEXT_MAX];
};

struct program_run {
    pid_t pid; /* of the supervisor; 0: nothing runs */
    int fd;
    uint64_t deadline_ms;
    bool has_result;
    struct program_result result;
};

/* A failure to start is reported by program_poll, like any other. */
void program_start(struct program_run *command, const struct program_call *call);

/* Returns true once the command has ended; command->result is valid then. */
bool program_poll(struct program_run *command);

/* Kills the process group. Keep polling. */
void program_cancel(struct program_run *command);

/* Kills the process group and waits for the supervisor. For the end of this process. */
void program_close(struct program_run *command);

/* The supervisor. Call first in main() if argv[1] is PROGRAM_FLAG. */
int program_main(int argc, char **argv);

/* The supervisor's descriptor for the result, and the positions of its arguments. */
enum { PROGRAM_FD = 3 };
enum program_argument {
    PROGRAM_ARGUMENT_TIMEOUT = 2,
    PROGRAM_ARGUMENT_IFINDEX,
    PROGRAM_ARGUMENT_ADDRESS,   /* may be empty */
    PROGRAM_ARGUMENT_VARIABLES, /* then "--", the words and the arguments */
};

#endif
