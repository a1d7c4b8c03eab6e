/*
 * Sockets of a service manager or a previous process; see inherited.h.
 */
#include "node/net/inherited.h"

#include "node/base/log.h"
#include "node/base/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <systemd/sd-daemon.h>
#include <unistd.h>

/* The kernel keeps this signal number with the socket, and never sends it because O_ASYNC is off.
 */
enum { CREATED_BY_SKEIN = SIGURG };

enum { BUCKETS = 1024 };

struct inherited {
    struct inherited_socket *items;
    size_t count;
    uint32_t buckets[BUCKETS]; /* by port: the index of the newest socket, plus one */
};

static void append(struct inherited *inherited, struct inherited_socket item)
{
    uint32_t *bucket = &inherited->buckets[addr_port(&item.addr) % BUCKETS];
    item.next = *bucket;
    inherited->items[inherited->count++] = item;
    *bucket = (uint32_t)inherited->count;
}

/* Steps through the sockets that may have the port of `addr`, newest first. Start with NULL. */
static struct inherited_socket *next_near(const struct inherited *inherited,
                                          const struct addr *addr,
                                          const struct inherited_socket *item)
{
    if (inherited == NULL) {
        return NULL;
    }
    uint32_t next = item != NULL ? item->next : inherited->buckets[addr_port(addr) % BUCKETS];
    return next != 0 ? &inherited->items[next - 1] : NULL;
}

static bool describe(struct inherited_socket *item)
{
    union {
        struct sockaddr_storage storage;
        struct sockaddr any;
        struct sockaddr_un local;
    } at = {{0}};
    socklen_t len = sizeof(at);
    struct stat info;
    item->type =
        sd_is_socket_inet(item->fd, AF_UNSPEC, SOCK_DGRAM, -1, 0) > 0 ? SOCK_DGRAM : SOCK_STREAM;
    if ((item->type == SOCK_STREAM && sd_is_socket(item->fd, AF_UNSPEC, SOCK_STREAM, 1) <= 0) ||
        getsockname(item->fd, &at.any, &len) != 0 || fstat(item->fd, &info) != 0) {
        return false;
    }
    item->inode = info.st_ino;
    item->path = at.any.sa_family == AF_UNIX ? mem_strdup(at.local.sun_path) : NULL;
    addr_from_sockaddr(&at.any, &item->addr);
    int v6_only = 1;
    len = sizeof(v6_only);
    (void)getsockopt(item->fd, IPPROTO_IPV6, IPV6_V6ONLY, &v6_only, &len); /* fails unless IPv6 */
    item->dual_stack = v6_only == 0 && addr_is_any(&item->addr);
    return fcntl(item->fd, F_SETFL, O_NONBLOCK) == 0;
}

static void release(struct inherited_socket *item)
{
    (void)close(item->fd);
    mem_free(item->name);
    mem_free(item->path);
}

void inherited_add(struct inherited *inherited, int fd, const char *name)
{
    struct inherited_socket item = {.fd = fd, .name = mem_strdup(name)};
    bool wanted = describe(&item);
    if (!wanted) {
        log_warn("an inherited descriptor is not a listening socket", "name=%s descriptor=%d", name,
                 fd);
    }
    for (const struct inherited_socket *at = NULL;
         wanted && (at = next_near(inherited, &item.addr, at)) != NULL;) {
        wanted = at->inode != item.inode;
    }
    if (!wanted) {
        release(&item);
        return;
    }
    inherited->items = mem_grow(inherited->items, inherited->count + 1, sizeof(item));
    append(inherited, item);
}

struct inherited *inherited_new(void)
{
    return mem_new(sizeof(struct inherited));
}

struct inherited *inherited_read(void)
{
    struct inherited *inherited = inherited_new();
    char **names = NULL;
    int count = sd_listen_fds_with_names(1, &names);
    if (count < 0) {
        log_warn("cannot read the service manager's sockets", "reason=\"%s\"", strerror(-count));
    }
    for (int i = 0; i < count; i++) {
        inherited_add(inherited, SD_LISTEN_FDS_START + i, names[i]);
        mem_free(names[i]);
    }
    mem_free(names);
    return inherited;
}

void inherited_free(struct inherited *inherited)
{
    if (inherited != NULL) {
        for (size_t i = 0; i < inherited->count; i++) {
            release(&inherited->items[i]);
        }
        mem_free(inherited->items);
        mem_free(inherited);
    }
}

static bool matches(const struct inherited_socket *item, const struct addr *addr, int type)
{
    return item->type == type && item->path == NULL &&
           (addr_compare(&item->addr, addr) == 0 ||
            (item->dual_stack && addr_is_any(addr) && addr_port(addr) == addr_port(&item->addr)));
}

/* The one of this address that was taken least often. */
static struct inherited_socket *find(const struct inherited *inherited, const struct addr *addr,
                                     int type)
{
    struct inherited_socket *best = NULL;
    for (struct inherited_socket *item = NULL; (item = next_near(inherited, addr, item)) != NULL;) {
        if (matches(item, addr, type) && (best == NULL || item->taken <= best->taken)) {
            best = item;
        }
    }
    return best;
}

bool inherited_has(const struct inherited *inherited, const struct addr *addr)
{
    return find(inherited, addr, SOCK_STREAM) != NULL;
}

static int take(struct inherited_socket *item)
{
    if (item == NULL) {
        errno = ENOENT;
        return -1;
    }
    int fd = fcntl(item->fd, F_DUPFD_CLOEXEC, 0);
    item->taken += fd >= 0;
    return fd;
}

int inherited_take(struct inherited *inherited, const struct addr *addr)
{
    return take(find(inherited, addr, SOCK_STREAM));
}

size_t inherited_count(const struct inherited *inherited, const struct addr *addr, int type)
{
    size_t count = 0;
    for (const struct inherited_socket *at = NULL; (at = next_near(inherited, addr, at)) != NULL;) {
        count += matches(at, addr, type);
    }
    return count;
}

size_t inherited_total(const struct inherited *inherited)
{
    return inherited != NULL ? inherited->count : 0;
}

int inherited_take_datagram(struct inherited *inherited, const struct addr *addr)
{
    return take(find(inherited, addr, SOCK_DGRAM));
}

int inherited_take_unix(struct inherited *inherited, const char *path)
{
    for (size_t i = 0; inherited != NULL && i < inherited->count; i++) {
        if (inherited->items[i].path != NULL && strcmp(inherited->items[i].path, path) == 0 &&
            access(path, F_OK) == 0) {
            return take(&inherited->items[i]);
        }
    }
    return take(NULL);
}

void inherited_filter(struct inherited *inherited,
                      bool (*keep)(void *arg, const struct inherited_socket *item), void *arg)
{
    if (inherited == NULL) {
        return;
    }
    size_t count = inherited->count;
    inherited->count = 0;
    memset(inherited->buckets, 0, sizeof(inherited->buckets));
    for (size_t i = 0; i < count; i++) {
        if (keep(arg, &inherited->items[i])) {
            append(inherited, inherited->items[i]);
        } else {
            release(&inherited->items[i]);
        }
    }
}

static bool is_elsewhere(void *addr, const struct inherited_socket *item)
{
    return !matches(item, addr, SOCK_STREAM);
}

void inherited_drop(struct inherited *inherited, const struct addr *addr)
{
    if (inherited_has(inherited, addr)) {
        inherited_filter(inherited, is_elsewhere, unconst(addr));
    }
}

void inherited_mark_created(int fd)
{
    (void)fcntl(fd, F_SETSIG, CREATED_BY_SKEIN);
}

static void bind_to_interface(int fd, int interface)
{
    if (fcntl(fd, F_GETSIG) == CREATED_BY_SKEIN) {
        (void)setsockopt(fd, SOL_SOCKET, SO_BINDTOIFINDEX, &interface, sizeof(interface));
    }
}

void inherited_refuse_new(int fd)
{
    bind_to_interface(fd, INHERITED_NO_INTERFACE);
}

void inherited_refuse_remote(int fd)
{
    bind_to_interface(fd, INHERITED_LOOPBACK);
}

bool inherited_refuses_remote(int fd)
{
    int interface = 0;
    socklen_t len = sizeof(interface);
    return fcntl(fd, F_GETSIG) == CREATED_BY_SKEIN &&
           getsockopt(fd, SOL_SOCKET, SO_BINDTOIFINDEX, &interface, &len) == 0 &&
           interface == INHERITED_LOOPBACK;
}
