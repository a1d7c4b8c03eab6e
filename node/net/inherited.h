/*
 * Listening sockets that outlive a process: those of a socket unit, of systemd's descriptor store,
 * or of the previous process in an upgrade.
 *
 * They are found by address. A connection that arrives while no process accepts waits in the
 * kernel. A NULL set is empty. Thread: one at a time.
 */
#ifndef SKEIN_NODE_NET_INHERITED_H
#define SKEIN_NODE_NET_INHERITED_H

#include "node/base/addr.h"

struct inherited;

struct inherited_socket {
    int fd;
    int type;         /* SOCK_STREAM or SOCK_DGRAM */
    struct addr addr; /* unset for a unix socket */
    char *name;       /* in the service manager; "" if it came from elsewhere */
    char *path;       /* of a unix socket, or NULL */
    bool dual_stack;  /* [::] that also accepts IPv4, as ListenStream=PORT creates */
    uint64_t inode;
    uint32_t taken;
    uint32_t next; /* the index of the next socket in its hash bucket, plus one */
};

/* An empty set. */
struct inherited *inherited_new(void);

/* The sockets of sd_listen_fds(3), whose variables leave the environment. Never NULL. */
struct inherited *inherited_read(void);

/* Takes ownership of fd. Closes it if it is neither a listening stream socket nor a UDP socket, or
 * if it is already in the set. */
void inherited_add(struct inherited *inherited, int fd, const char *name);

void inherited_free(struct inherited *inherited);

/* This function, inherited_take and inherited_drop see only stream sockets. */
bool inherited_has(const struct inherited *inherited, const struct addr *addr);

/*
 * A non-blocking descriptor that listens there, which the caller closes. Returns each socket once,
 * then the same ones again. -1: none has this address, or no descriptor is free (errno).
 */
int inherited_take(struct inherited *inherited, const struct addr *addr);
int inherited_take_unix(struct inherited *inherited, const char *path);

/* The number of sockets with this address and type, and of all sockets. */
size_t inherited_count(const struct inherited *inherited, const struct addr *addr, int type);
size_t inherited_total(const struct inherited *inherited);

/* As many calls of inherited_take_datagram as there are UDP sockets return each of them once. */
int inherited_take_datagram(struct inherited *inherited, const struct addr *addr);

/* Closes the sockets of this address. */
void inherited_drop(struct inherited *inherited, const struct addr *addr);

/* Visits every socket, and closes those for which keep returns false. */
void inherited_filter(struct inherited *inherited,
                      bool (*keep)(void *arg, const struct inherited_socket *item), void *arg);

enum { INHERITED_LOOPBACK = 1, INHERITED_NO_INTERFACE = INT32_MAX };

/* Marks a socket that Skein created, as opposed to a service manager. The mark is inherited. */
void inherited_mark_created(int fd);

/* Detaches a marked socket from the network for all processes that hold it, by binding it to
 * INHERITED_NO_INTERFACE: no SYN or datagram matches it any more. Undoing that would take a
 * privilege, so a service manager's sockets are left alone. It does nothing before Linux 5.7. */
void inherited_refuse_new(int fd);

/* The same, except that clients on this machine still reach the addresses of `lo`. */
void inherited_refuse_remote(int fd);
bool inherited_refuses_remote(int fd);

#endif
