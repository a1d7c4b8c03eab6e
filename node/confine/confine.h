/*
 * Confines the calling process. Call the steps in the order of this file, before any thread starts.
 * A step whose mechanism is unavailable does nothing, and confine_status has the reason.
 */
#ifndef SKEIN_NODE_CONFINE_CONFINE_H
#define SKEIN_NODE_CONFINE_CONFINE_H

#include "node/base/defs.h"

enum { CONFINE_REASON_MAX = 320 };

/* What the process does with a path. The path need not exist. */
enum confine_use {
    CONFINE_READ,         /* reads a folder, or a file that others may replace */
    CONFINE_READ_EXACTLY, /* reads this file or folder, and nothing beside it */
    CONFINE_READ_FILES,   /* reads every file of a folder */
    CONFINE_WRITE,        /* reads and writes this file or folder, and nothing beside it */
    CONFINE_STORE,        /* keeps its own files in a folder, which it creates */
    CONFINE_APPEND,       /* writes a file, and creates it again after a rotation */
    CONFINE_REPLACE,      /* replaces a file by renaming a new one */
    CONFINE_UPDATE,       /* likewise, and gives the new file the owner of the old one */
    CONFINE_LISTEN,       /* creates a Unix socket */
    CONFINE_CONNECT,      /* connects to a Unix socket */
};

struct confine_path {
    char *path;         /* owned */
    const char *source; /* the setting or variable that names it, for messages */
    enum confine_use use;
};

/* What the process needs. Start with zeros. */
struct confine_plan {
    struct confine_path *paths;
    size_t count;
    bool binds_low_ports; /* keeps CAP_NET_BIND_SERVICE */
};

/* Copies the path, and ignores NULL and "". `source` must outlive the plan. */
void confine_plan_add(struct confine_plan *plan, const char *source, const char *path,
                      enum confine_use use);

/* Adds libraries, CA certificates, the time zone, the resolver's files and the kernel's files. */
void confine_plan_add_system(struct confine_plan *plan);

void confine_plan_deinit(struct confine_plan *plan);

/*
 * Sets no_new_privs, and drops the capabilities that the plan does not need from all sets. Returns
 * false if some remain because capset is unavailable. They have then left the ambient set and,
 * with CAP_SETPCAP, the bounding set, so that an execve drops them unless the file grants them.
 */
bool confine_drop_capabilities(const struct confine_plan *plan);

/* Limits the process to the plan's paths with Landlock. Exits if it lacks memory or files. */
void confine_limit_files(const struct confine_plan *plan);

enum confine_children {
    CONFINE_NO_CHILDREN = 0, /* only threads */
    CONFINE_MAY_FORK,
    CONFINE_MAY_RUN_PROGRAMS,
};

/* Loads the system call filter. A child may call it again with a stricter value. */
void confine_filter_calls(enum confine_children children);

/* The numbers are sent to other nodes. */
enum confine_state {
    CONFINE_OFF = 0, /* not requested */
    CONFINE_ON = 1,
    CONFINE_UNAVAILABLE = 2,
};

struct confine_mechanism {
    enum confine_state state;
    char reason[CONFINE_REASON_MAX]; /* for CONFINE_UNAVAILABLE */
};

struct confine_status {
    uint64_t capabilities; /* the permitted set; bit N is capability N */
    bool has_surplus;      /* it has more than CAP_NET_BIND_SERVICE */
    char surplus_reason[CONFINE_REASON_MAX];
    bool is_root;
    bool no_new_privileges;
    struct confine_mechanism filter;
    struct confine_mechanism landlock;
};

/* What the kernel reports, and how it answered the steps. Thread: any, after the steps. */
void confine_status(struct confine_status *ret_status);

/* Logs a warning for surplus capabilities and for each unavailable mechanism. */
void confine_log_gaps(void);

#endif
