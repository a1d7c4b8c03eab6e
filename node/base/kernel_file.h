/*
 * Every file of /proc and /sys that a program uses. A sandbox or a container can hide any of them.
 *
 * A reader must not assume a default for a hidden file. It uses another source or the choice that
 * does no harm, and the file's row says which. The node reports those rows. tests/structure checks
 * that no other source has such a path, and that the systemd units hide none.
 * Thread: any.
 */
#ifndef SKEIN_NODE_BASE_KERNEL_FILE_H
#define SKEIN_NODE_BASE_KERNEL_FILE_H

#include "node/base/defs.h"

enum kernel_file_report {
    KERNEL_REPORT_NONE = 0, /* the file's user reports it, or nothing is lost */
    KERNEL_REPORT_LOG,      /* at the start of the node */
    KERNEL_REPORT_STATUS,   /* also a warning of `skeinctl cluster`, which stops the playbook */
};

/*
 * X(name, path, witness, report, what happens while it is hidden). Only some kernels have a file
 * that has a witness. If the witness is visible and the file is not there, this kernel lacks it.
 */
#define KERNEL_FILE_TABLE(X)                                                                       \
    X(PORT_RANGE, "/proc/sys/net/ipv4/ip_local_port_range", NULL, LOG,                             \
      "the node estimates the range of outgoing ports")                                            \
    X(ARP_IGNORE, "/proc/sys/net/ipv4/conf/all/arp_ignore", NULL, LOG,                             \
      "virtual addresses on lo may make the node set arp_ignore to 1 instead of 3")                \
    X(FIPS, "/proc/sys/crypto/fips_enabled", "/proc/sys/kernel", LOG,                              \
      "the node cannot detect the kernel's FIPS mode")                                             \
    X(PROGRAM, "/proc/self/exe", NULL, STATUS,                                                     \
      "the node holds no virtual address and runs no command")                                     \
    X(PROCESS, "/proc/self/stat", NULL, LOG,                                                       \
      "the node reports neither its memory nor its threads")                                       \
    X(DESCRIPTORS, "/proc/self/fd", NULL, LOG,                                                     \
      "Unix sockets cannot be endpoints, and the metric process_open_fds is left out")             \
    X(POLLED, "/proc/self/fdinfo", NULL, LOG, "the connections of a hung worker stay open")        \
    X(THREADS, "/proc/self/task", NULL, STATUS,                                                    \
      "the node needs three times as long to detect a hung thread, and blames no route for it")    \
    X(OOM_SCORE, "/proc/self/oom_score_adj", NULL, NONE,                                           \
      "a lack of memory may end the firewall's server instead of a worker")                        \
    X(OWN_CGROUP, "/proc/self/cgroup", "/proc/self/stat", LOG,                                     \
      "the node cannot see a CPU limit, so set node.workers if it has one")                        \
    X(CGROUPS, "/sys/fs/cgroup", NULL, LOG,                                                        \
      "the node cannot see a CPU limit, so set node.workers if it has one")                        \
    X(HUGE_PAGES, "/sys/kernel/mm/transparent_hugepage/enabled", "/sys/kernel/mm", NONE,           \
      "the node uses no huge pages")                                                               \
    X(HUGE_SHARED_PAGES, "/sys/kernel/mm/transparent_hugepage/shmem_enabled", "/sys/kernel/mm",    \
      LOG, "the cache copies large responses instead of sending them from a file")

#define X(name, path, witness, report, effect) KERNEL_FILE_##name,
enum kernel_file { KERNEL_FILE_TABLE(X) KERNEL_FILE_COUNT };
#undef X

enum kernel_file_state {
    KERNEL_FILE_IS_VISIBLE = 0,
    KERNEL_FILE_IS_UNSUPPORTED, /* the kernel lacks the feature */
    KERNEL_FILE_IS_HIDDEN,      /* also if it is masked with an empty file or folder */
};

static inline const char *kernel_file_path(enum kernel_file file)
{
#define X(name, path, witness, report, effect) path,
    static const char *const paths[] = {KERNEL_FILE_TABLE(X)};
#undef X
    return paths[file];
}

/* Reads the start of the file as a string, which is empty unless the file is visible. */
MUST_CHECK enum kernel_file_state kernel_file_read(enum kernel_file file, char *text, size_t size);

/* Works for folders too. */
bool kernel_file_is_hidden(enum kernel_file file);

enum kernel_file_report kernel_file_report(enum kernel_file file);
const char *kernel_file_effect(enum kernel_file file);

void kernel_file_log_if_hidden(enum kernel_file file);

#endif
