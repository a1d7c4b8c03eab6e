/*
 * The spawner, with a keeper that only describes itself and then hangs.
 */
#include "node/base/fd_message.h"
#include "node/keeper/keeper.h"
#include "tests/support/counted_exit.h"
#include "tests/support/unit.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { INHERITED_FILE = 100, INHERITED_SOCKET = 101 };

struct description {
    pid_t pid;
    bool has_file, has_socket, has_activation;
    char shown_name[32];
    char successor_argument[32];
};

static char command_line[] = "skeind\0--node.name=r1";

typeof(keeper_serve) __wrap_keeper_serve;

void __wrap_keeper_serve(const struct keeper_config *config, int fd)
{
    struct description own = {.pid = getpid(),
                              .has_file = fcntl(INHERITED_FILE, F_GETFD) >= 0,
                              .has_socket = fcntl(INHERITED_SOCKET, F_GETFD) >= 0,
                              .has_activation = getenv("LISTEN_FDS") != NULL};
    (void)snprintf(own.shown_name, sizeof(own.shown_name), "%s", command_line);
    (void)snprintf(own.successor_argument, sizeof(own.successor_argument), "%s", config->argv[1]);
    (void)fd_message_send(fd, &own, sizeof(own), NULL, 0, 0);
    (void)prctl(PR_SET_PDEATHSIG, (unsigned long)SIGKILL, 0UL, 0UL, 0UL); /* if the test fails */
    for (;;) {
        (void)pause();
    }
}

/* Returns the spawner's pid. It inherits a file and a socket of the node. */
static pid_t start_spawner(int *ret_fd)
{
    int pair[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, pair), 0);
    assert_int_equal(fflush(NULL), 0);
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        char *argv[] = {command_line, command_line + sizeof("skeind"), NULL};
        (void)close(pair[0]);
        if (dup2(open("/dev/null", O_RDONLY), INHERITED_FILE) < 0 ||
            dup2(socket(AF_UNIX, SOCK_STREAM, 0), INHERITED_SOCKET) < 0 ||
            setenv("LISTEN_FDS", "1", 1) != 0) {
            _exit(EXIT_FAILURE);
        }
        keeper_spawner_run(&(const struct keeper_config){.argv = argv}, pair[1]);
    }
    fds_close(&pair[1], 1);
    *ret_fd = pair[0];
    return pid;
}

static struct description start_keeper(int spawner_fd)
{
    int pair[2];
    struct description keeper;
    assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, pair), 0);
    assert_int_equal(fd_message_send(spawner_fd, "k", 1, &pair[1], 1, 0), 1);
    fds_close(&pair[1], 1);
    assert_int_equal(recv(pair[0], &keeper, sizeof(keeper), 0), sizeof(keeper));
    fds_close(&pair[0], 1);
    return keeper;
}

static void stop_spawner(pid_t spawner, int fd)
{
    int status = -1;
    fds_close(&fd, 1);
    assert_int_equal(waitpid(spawner, &status, 0), spawner);
    assert_int_equal(status, 0);
}

static bool has_ended(pid_t pid)
{
    return kill(pid, 0) != 0 && errno == ESRCH;
}

static void a_keeper_inherits_files_and_arguments_but_no_sockets(UNUSED void **state)
{
    int fd = -1;
    pid_t spawner = start_spawner(&fd);
    const struct description keeper = start_keeper(fd);
    stop_spawner(spawner, fd);
    assert_true(keeper.has_file);
    assert_false(keeper.has_socket);
    assert_false(keeper.has_activation);
    assert_string_equal(keeper.shown_name, "skein-keeper");
    assert_string_equal(keeper.successor_argument, "--node.name=r1");
}

static void a_keeper_that_hangs_ends_before_the_next_and_with_the_node(UNUSED void **state)
{
    int fd = -1;
    pid_t spawner = start_spawner(&fd);
    pid_t first = start_keeper(fd).pid;
    assert_false(has_ended(first));
    pid_t second = start_keeper(fd).pid;
    assert_true(has_ended(first));
    assert_false(has_ended(second));
    stop_spawner(spawner, fd);
    assert_true(has_ended(second));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_keeper_inherits_files_and_arguments_but_no_sockets),
        cmocka_unit_test(a_keeper_that_hangs_ends_before_the_next_and_with_the_node),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
