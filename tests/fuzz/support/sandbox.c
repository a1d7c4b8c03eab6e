/*
 * Creates private network and mount namespaces, inside a user namespace if privileges are missing.
 */
#include "tests/fuzz/support/sandbox.h"

#include "node/base/check.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <net/if.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { EXIT_SKIPPED = 77 };

static bool write_text(const char *path, const char *text)
{
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    return fd >= 0 && write(fd, text, strlen(text)) > 0 && close(fd) == 0;
}

static bool enter_user_namespace(void)
{
    char user[32], group[32];
    (void)snprintf(user, sizeof(user), "0 %u 1", getuid());
    (void)snprintf(group, sizeof(group), "0 %u 1", getgid());
    return unshare(CLONE_NEWUSER | CLONE_NEWNET | CLONE_NEWNS) == 0 &&
           write_text("/proc/self/setgroups", "deny") && write_text("/proc/self/uid_map", user) &&
           write_text("/proc/self/gid_map", group);
}

static bool start_loopback(void)
{
    struct ifreq request = {.ifr_name = "lo", .ifr_flags = IFF_UP};
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    return fd >= 0 && ioctl(fd, SIOCSIFFLAGS, &request) == 0 && close(fd) == 0;
}

void sandbox_enter(void)
{
    sandbox_enter_with(0);
}

void sandbox_enter_with(unsigned capabilities)
{
    bool isolated = (unshare(CLONE_NEWNET | CLONE_NEWNS) == 0 || enter_user_namespace()) &&
                    mount("none", "/", "none", MS_REC | MS_PRIVATE, NULL) == 0 &&
                    mount("tmpfs", "/run", "tmpfs", 0, "mode=700") == 0 && start_loopback();
    if (!isolated) {
        (void)dprintf(STDOUT_FILENO, "[ SKIPPED ] this fuzz target needs namespaces: %s\n",
                      strerror(errno));
        _exit(EXIT_SKIPPED);
    }
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct held[_LINUX_CAPABILITY_U32S_3] = {0};
    struct __user_cap_data_struct kept[_LINUX_CAPABILITY_U32S_3] = {0};
    ASSERT(syscall(SYS_capget, &header, held) == 0);
    /* Under sudo, the corpus may be in another user's private home folder. */
    kept[0].effective = kept[0].permitted =
        held[0].permitted & (1U << CAP_DAC_READ_SEARCH | capabilities);
    ASSERT(syscall(SYS_capset, &header, kept) == 0);
}
