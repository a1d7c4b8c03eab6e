/*
 * The system call filter. It is a deny list, so that a new version of a library cannot stop a node.
 * A forbidden call fails; it does not end the process.
 */
#include "node/confine/confine_int.h"

#include <errno.h>
#include <linux/netlink.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <seccomp.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/lsan_interface.h>

/* At exit, LeakSanitizer starts an untraced process, which stops the threads with ptrace. */
#define CLONE_ALLOWED (CLONE_THREAD | CLONE_UNTRACED)
static const bool may_trace = true;

/* Its first check also forks to test ptrace, and so must run before the filter is installed. */
__attribute__((constructor)) static void run_first_leak_check(void)
{
    (void)__lsan_do_recoverable_leak_check();
}
#else
#define CLONE_ALLOWED CLONE_THREAD
static const bool may_trace = false;
#endif

#ifdef __s390__
enum { CLONE_FLAGS_ARGUMENT = 1 };
#else
enum { CLONE_FLAGS_ARGUMENT = 0 };
#endif

/* clang-format off */
static const char *const forbidden[] = {
    /* other processes */
    "process_vm_readv", "process_vm_writev", "process_madvise", "pidfd_getfd", "kcmp",
    /* namespaces and mounts */
    "unshare", "setns", "chroot", "pivot_root", "mount", "umount", "umount2", "mount_setattr",
    "move_mount", "open_tree", "open_tree_attr", "fsopen", "fsconfig", "fsmount", "fspick",
    /* large interfaces of the kernel */
    "bpf", "perf_event_open", "userfaultfd", "add_key", "request_key", "keyctl", "modify_ldt",
    /* the machine */
    "init_module", "finit_module", "delete_module", "kexec_load", "kexec_file_load", "reboot",
    "swapon", "swapoff", "acct", "iopl", "ioperm", "open_by_handle_at", "uselib",
};
/* clang-format on */

/* Libraries fall back to other calls after ENOSYS. A filter cannot read the flags of clone3. */
static const char *const hidden[] = {"clone3", "io_uring_setup", "io_uring_enter",
                                     "io_uring_register"};

struct call_rules {
    scmp_filter_ctx context;
    int error; /* of the first rule that failed */
};

/* Skips a call that is newer than libseccomp. */
static void deny_if(struct call_rules *rules, const char *name, int error, unsigned count,
                    const struct scmp_arg_cmp *conditions)
{
    int number = seccomp_syscall_resolve_name(name);
    if (number != __NR_SCMP_ERROR && rules->error == 0) {
        rules->error = -seccomp_rule_add_array(rules->context, SCMP_ACT_ERRNO((uint32_t)error),
                                               number, count, conditions);
    }
}

static void deny(struct call_rules *rules, const char *name, int error)
{
    deny_if(rules, name, error, 0, NULL);
}

static void deny_children(struct call_rules *rules, enum confine_children children)
{
    static const scmp_datum_t namespaces[] = {CLONE_NEWNS,  CLONE_NEWCGROUP, CLONE_NEWUTS,
                                              CLONE_NEWIPC, CLONE_NEWUSER,   CLONE_NEWPID,
                                              CLONE_NEWNET};
    if (children != CONFINE_MAY_RUN_PROGRAMS) {
        deny(rules, "execve", EPERM);
        deny(rules, "execveat", EPERM);
    }
    if (children == CONFINE_NO_CHILDREN) {
        deny(rules, "fork", EPERM);
        deny(rules, "vfork", EPERM);
        deny_if(rules, "clone", EPERM, 1,
                &SCMP_CMP(CLONE_FLAGS_ARGUMENT, SCMP_CMP_MASKED_EQ, CLONE_ALLOWED, 0));
    }
    for (size_t i = 0; i < ARRAY_LEN(namespaces); i++) {
        deny_if(rules, "clone", EPERM, 1,
                &SCMP_CMP(CLONE_FLAGS_ARGUMENT, SCMP_CMP_MASKED_EQ, namespaces[i], namespaces[i]));
    }
}

/*
 * The filter compares 64 bits, of which the kernel uses 32. A value with any of the upper bits is
 * greater than the last allowed one, so it is denied too.
 */
static void deny_families(struct call_rules *rules, const char *call)
{
    for (scmp_datum_t family = 0; family < AF_NETLINK; family++) {
        if (family != AF_UNIX && family != AF_INET && family != AF_INET6) {
            deny_if(rules, call, EAFNOSUPPORT, 1, &SCMP_A0(SCMP_CMP_EQ, family, 0));
        }
    }
    deny_if(rules, call, EAFNOSUPPORT, 1, &SCMP_A0(SCMP_CMP_GT, AF_NETLINK, 0));
    struct scmp_arg_cmp netlink[] = {SCMP_A0(SCMP_CMP_EQ, AF_NETLINK, 0),
                                     SCMP_A2(SCMP_CMP_GT, NETLINK_SOCK_DIAG, 0)};
    deny_if(rules, call, EPROTONOSUPPORT, 2, netlink);
    for (scmp_datum_t protocol = NETLINK_ROUTE + 1; protocol < NETLINK_SOCK_DIAG; protocol++) {
        netlink[1] = SCMP_A2(SCMP_CMP_EQ, protocol, 0);
        deny_if(rules, call, EPROTONOSUPPORT, 2, netlink);
    }
}

static void add_rules(struct call_rules *rules, enum confine_children children)
{
    for (size_t i = 0; i < ARRAY_LEN(forbidden); i++) {
        deny(rules, forbidden[i], EPERM);
    }
    for (size_t i = 0; i < ARRAY_LEN(hidden); i++) {
        deny(rules, hidden[i], ENOSYS);
    }
    if (!may_trace) {
        deny(rules, "ptrace", EPERM);
    }
    /* The kernel lets a process lower the limits of any other with the same user, and the keeper
     * would pass them on to the programs that it starts. */
    deny_if(rules, "prlimit64", EPERM, 1, &SCMP_A0(SCMP_CMP_NE, 0, 0));
    deny_children(rules, children);
#ifndef SYS_socketcall /* which passes the arguments in memory, where a filter cannot read them */
    deny_families(rules, "socket");
    deny_families(rules, "socketpair");
#endif
    /* Both type into the terminal. The mask drops the bits that the kernel ignores. */
    deny_if(rules, "ioctl", EPERM, 1, &SCMP_A1(SCMP_CMP_MASKED_EQ, UINT32_MAX, TIOCSTI));
    deny_if(rules, "ioctl", EPERM, 1, &SCMP_A1(SCMP_CMP_MASKED_EQ, UINT32_MAX, TIOCLINUX));
}

/* Returns an errno value, or 0. */
static int load_filter(enum confine_children children)
{
    if (!confine_call_is_safe(CONFINE_CALL_SECCOMP)) {
        (void)seccomp_api_set(1); /* at this level, libseccomp uses only prctl */
    }
    struct call_rules rules = {.context = seccomp_init(SCMP_ACT_ALLOW)};
    if (rules.context == NULL) {
        return ENOMEM;
    }
    /* The calls of another ABI, such as i386 and x32, have other numbers. */
    rules.error = -seccomp_attr_set(rules.context, SCMP_FLTATR_ACT_BADARCH, SCMP_ACT_ERRNO(ENOSYS));
    (void)seccomp_attr_set(rules.context, SCMP_FLTATR_API_SYSRAWRC, 1);
    /* Before Linux 5.16, a filter also turns on slow mitigations. prctl cannot prevent that. */
    if (seccomp_api_get() >= 4) {
        (void)seccomp_attr_set(rules.context, SCMP_FLTATR_CTL_SSB, 1);
    }
    add_rules(&rules, children);
    int error = rules.error != 0 ? rules.error : -seccomp_load(rules.context);
    seccomp_release(rules.context);
    return error;
}

void confine_filter_calls(enum confine_children children)
{
    int error = load_filter(children);
    if (error == 0 && prctl(PR_GET_SECCOMP, 0UL, 0UL, 0UL, 0UL) != SECCOMP_MODE_FILTER) {
        error = ENOSYS; /* an emulator has only pretended */
    }
    if (error == 0) {
        confine_outcome.filter = (struct confine_mechanism){.state = CONFINE_ON};
    } else {
        confine_set_unavailable(&confine_outcome.filter, "seccomp", error);
    }
}
