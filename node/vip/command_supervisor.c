/*
 * The supervisor of a command: one thread that starts it without privileges, keeps the end of its
 * output, reports the result and then kills its own process group.
 */
#include "node/vip/command.h"

#include "node/base/cidr.h"
#include "node/base/timesrc.h"
#include "node/vip/links/vip_net.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    STATUS_USAGE = 64,
    STATUS_CANNOT_RUN = 127,
    POLL_MS = 10,
    CHECK_MS = 50,       /* between checks that the address of a gain is still there */
    OUTPUT_KEPT = 120,   /* bytes */
    READ_BYTES = 65536,  /* what a pipe holds */
    CAUSE_TEXT_MAX = 38, /* with the output, it fits into a result */
};

struct supervisor {
    bool needs_address;
    struct addr address;
    int ifindex;
    bool found;
    int output_fd;
    char output[OUTPUT_KEPT + 1];
    size_t output_len;
};

_Noreturn static void finish(const struct supervisor *self, enum program_outcome outcome,
                             const char *cause)
{
    struct program_result result = {.outcome = outcome};
    size_t len = self->output_len;
    len -= len > 0 && self->output[len - 1] == ' ';
    (void)snprintf(result.text, sizeof(result.text), "%s%s%.*s", cause, len > 0 ? ": " : "",
                   (int)len, self->output);
    (void)send(PROGRAM_FD, &result, sizeof(result), MSG_NOSIGNAL); /* the node may be gone */
    (void)kill(0, SIGKILL);
    _exit(1);
}

/* The output goes into logs, status and terminals, so it becomes one line of plain text. */
static void keep(struct supervisor *self, char byte)
{
    if (byte == '\n' || byte == '\r' || byte == '\t') {
        byte = ' ';
    } else if (byte == '"') {
        byte = '\'';
    } else if ((unsigned char)byte < ' ' || (unsigned char)byte > '~' || byte == '\\') {
        byte = '?';
    }
    if (byte == ' ' && (self->output_len == 0 || self->output[self->output_len - 1] == ' ')) {
        return;
    }
    if (self->output_len == OUTPUT_KEPT) {
        memmove(self->output, self->output + 1, --self->output_len);
    }
    self->output[self->output_len++] = byte;
}

static void read_output(struct supervisor *self)
{
    static char bytes[READ_BYTES];
    ssize_t len = self->output_fd >= 0 ? read(self->output_fd, bytes, sizeof(bytes)) : -1;
    for (ssize_t i = MAX(len - 8 * (ssize_t)OUTPUT_KEPT, (ssize_t)0); i < len; i++) {
        keep(self, bytes[i]);
    }
    if (len == 0) {
        self->output_fd = -1;
    }
}

static void match_address(void *arg, const struct addr *address, int ifindex, bool ours)
{
    struct supervisor *self = arg;
    (void)ours;
    self->found = self->found || (addr_compare(address, &self->address) == 0 &&
                                  (self->ifindex == 0 || ifindex == self->ifindex));
}

static void require_address(struct supervisor *self)
{
    self->found = false;
    if (self->needs_address && vip_net_each(match_address, self, NULL) == RC_OK && !self->found) {
        finish(self, PROGRAM_CANCELLED, "the address was lost");
    }
}

/*
 * A unit's system call filter may forbid capset, as that of 0.5 does. A user other than root loses
 * all capabilities at exec anyway, once the ambient set is empty.
 */
static bool drop_privileges(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {{0}};
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
           prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0) == 0 &&
           (syscall(SYS_capset, &header, none) == 0 || geteuid() != 0) &&
           prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) == 0; /* hides the node's environment */
}

/* `separator` is the "--" between the variables and the words. */
_Noreturn static void run_command(char **argv, char **separator, int output_fd)
{
    char **words = separator + 1;
    char **variables = &argv[PROGRAM_ARGUMENT_VARIABLES - 1];
    variables[0] = unconst("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
    *separator = NULL;
    sigset_t none;
    (void)sigemptyset(&none);
    int input_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    if (input_fd >= 0 && dup2(input_fd, STDIN_FILENO) >= 0 && dup2(output_fd, STDOUT_FILENO) >= 0 &&
        dup2(output_fd, STDERR_FILENO) >= 0 && chdir("/") == 0 &&
        prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) == 0 &&
        sigprocmask(SIG_SETMASK, &none, NULL) == 0) {
        (void)execve(words[0], words, variables);
    }
    (void)dprintf(output_fd, "cannot run %s: %s", words[0], strerror(errno));
    _exit(STATUS_CANNOT_RUN);
}

_Noreturn static void report_exit(struct supervisor *self, int status)
{
    char cause[CAUSE_TEXT_MAX];
    read_output(self);
    if (WIFSIGNALED(status)) {
        (void)snprintf(cause, sizeof(cause), "killed by signal %d", WTERMSIG(status));
    } else {
        (void)snprintf(cause, sizeof(cause), "exit status %d", WEXITSTATUS(status));
    }
    finish(self, status == 0 ? PROGRAM_SUCCEEDED : PROGRAM_FAILED, cause);
}

_Noreturn static void supervise(struct supervisor *self, pid_t child, uint64_t timeout_ms)
{
    uint64_t started_ms = time_mono_ms();
    uint64_t checked_ms = started_ms;
    for (;;) {
        struct pollfd fds[] = {{.fd = PROGRAM_FD, .events = POLLIN},
                               {.fd = self->output_fd, .events = POLLIN}};
        int status = 0;
        (void)poll(fds, ARRAY_LEN(fds), POLL_MS);
        if (fds[0].revents != 0) {
            finish(self, PROGRAM_CANCELLED, "the node exited");
        }
        read_output(self);
        if (waitpid(child, &status, WNOHANG) == child) {
            report_exit(self, status);
        }
        uint64_t now_ms = time_mono_ms();
        if (now_ms - started_ms >= timeout_ms) {
            finish(self, PROGRAM_FAILED, "timed out");
        }
        if (now_ms - checked_ms >= CHECK_MS) {
            checked_ms = now_ms;
            require_address(self);
        }
    }
}

/* close_range needs Linux 5.9. */
static void close_other_descriptors(void)
{
    if (close_range(PROGRAM_FD + 1, ~0U, 0) != 0) {
        for (long fd = sysconf(_SC_OPEN_MAX) - 1; fd > PROGRAM_FD; fd--) {
            (void)close((int)fd);
        }
    }
}

int program_main(int argc, char **argv)
{
    struct supervisor self = {0};
    int separator = PROGRAM_ARGUMENT_VARIABLES;
    while (separator < argc && strcmp(argv[separator], "--") != 0) {
        separator++;
    }
    if (separator + 1 >= argc || getsid(0) != getpid() ||
        fcntl(PROGRAM_FD, F_SETFD, FD_CLOEXEC) != 0) {
        return STATUS_USAGE;
    }
    const char *address = argv[PROGRAM_ARGUMENT_ADDRESS];
    self.needs_address = address[0] != '\0';
    if (self.needs_address && addr_parse_ip(address, strlen(address), &self.address) != RC_OK) {
        return STATUS_USAGE;
    }
    self.ifindex = (int)strtol(argv[PROGRAM_ARGUMENT_IFINDEX], NULL, 10);
    (void)prctl(PR_SET_NAME, "skein-command");
    close_other_descriptors();
    if (!drop_privileges()) {
        finish(&self, PROGRAM_FAILED, "cannot drop the capabilities of root");
    }
    require_address(&self);
    int output[2];
    pid_t child = pipe2(output, O_CLOEXEC) == 0 ? fork() : -1;
    if (child < 0) {
        finish(&self, PROGRAM_FAILED, strerror(errno));
    }
    if (child == 0) {
        run_command(argv, &argv[separator], output[1]);
    }
    (void)close(output[1]);
    (void)fcntl(output[0], F_SETFL, O_NONBLOCK); /* cannot fail on a new pipe */
    self.output_fd = output[0];
    supervise(&self, child, strtoull(argv[PROGRAM_ARGUMENT_TIMEOUT], NULL, 10));
}
