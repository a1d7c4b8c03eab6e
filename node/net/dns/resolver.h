/*
 * Keeps DNS names resolved: each name once, however many ask for it, again at an interval.
 *
 * c-ares queries DNS on the loop. Names from other sources (resolver_int.h), and names that
 * c-ares does not find, go to getaddrinfo on a few threads, which start on demand.
 * Names that failed last time have at most half of the threads: those
 * of a dead server do not keep others from being looked up. What was found stays while look-ups
 * fail, for as long as the watcher wants to hold it. That applies to IPv4 and IPv6 separately.
 *
 *   look-up   | next one
 *   succeeded | after the shortest interval that its watchers asked for, 10 % of jitter either way
 *             | or when the TTL ends, if that is sooner
 *   failed    | after 1 s, doubling up to that interval, with the same jitter
 *
 * libuv's own pool is not used: it runs two look-ups at a time, which two dead names take up, and
 * the end of the process waits for it.
 * Thread: the loop's. Blocks: never. resolver_free does not wait for look-ups that are under way.
 */
#ifndef SKEIN_NODE_NET_DNS_RESOLVER_H
#define SKEIN_NODE_NET_DNS_RESOLVER_H

#include "node/base/addr.h"
#include "node/base/buf.h"
#include "node/base/errors.h"

#include <uv.h>

enum {
    RESOLVER_ADDRS_MAX = 64, /* of one name; the lowest ones count */
    RESOLVER_THREADS_MAX = 8,
    RESOLVER_SPARE_THREADS = 56, /* for namespaces that have none of the others */
    RESOLVER_RETRY_MS = 1000,
};

/*
 * As interval_ms and hold_ms, these mean 30 s and for ever, except for the name of a Docker
 * container. Docker gives a stopped container's address to the next one that starts, so that name
 * is looked up every second, and its addresses are held only while the engine does not run.
 */
#define RESOLVER_DEFAULT_INTERVAL UINT64_MAX
#define RESOLVER_DEFAULT_HOLD     (UINT64_MAX - 1)

struct resolver;
struct resolver_watch;

struct resolver_ops {
    /*
     * Find the addresses of host, in any order and with duplicates; ports are ignored. Blocks; runs
     * on several threads at once. RC_OK with count > 0, or any other code with a text for people.
     */
    int (*lookup)(void *ctx, const char *host, struct addr *ret_addrs, size_t cap,
                  size_t *ret_count, struct err_info *err);
    bool uses_dns; /* lookup follows nsswitch.conf, so c-ares may answer in its place */
};

/* getaddrinfo: DNS, the hosts file and whatever else the machine is set up for; A and AAAA, AAAA
 * only where the machine has IPv6. */
extern const struct resolver_ops resolver_system;

/* ops is borrowed for ever (static), ctx until the last look-up returns. */
struct resolver *resolver_new(uv_loop_t *loop, const struct resolver_ops *ops, void *ctx);

/* All watches are closed by now; memory goes when the loop has closed the handles and the threads
 * have ended. NULL is accepted. */
void resolver_free(struct resolver *resolver);

/*
 * Watch a name for a tenant (fair_queue.h). interval_ms > 0. hold_ms: how long old addresses are
 * good for when look-ups fail (UINT64_MAX: for ever). changed is called from the loop, never from
 * within a call, when what resolver_view says has changed; it may open and close watches.
 */
struct resolver_watch *resolver_watch(struct resolver *resolver, uint64_t tenant, const char *host,
                                      uint64_t interval_ms, uint64_t hold_ms,
                                      void (*changed)(void *arg), void *arg);

/* The same for the SRV records of a name and the addresses of their targets. */
struct resolver_watch *resolver_watch_srv(struct resolver *resolver, uint64_t tenant,
                                          const char *host, uint64_t interval_ms, uint64_t hold_ms,
                                          void (*changed)(void *arg), void *arg);

/*
 * Returns a `host` for the two functions above that only `servers` ("ADDRESS:PORT,...") resolve,
 * without search domains or the hosts file. Only equal scopes share results. Free it with mem_free.
 */
char *resolver_name_at(const char *host, const char *servers, const char *scope);

/* The `host` with which the watch was opened. */
const char *resolver_watch_host(const struct resolver_watch *watch);

/* Other times, as in resolver_watch. Nothing is looked up at once because of it. */
void resolver_watch_times(struct resolver_watch *watch, uint64_t interval_ms, uint64_t hold_ms);

/*
 * Reports that one of the watch's addresses cannot be reached, so the name may have moved. For a
 * while, the name then gets extra look-ups between the regular ones, within the limits of
 * resolver_pace.h. They never postpone a regular one, and a failed one changes nothing. With SRV,
 * this also applies to the targets that have the address, or none.
 */
void resolver_prompt(struct resolver_watch *watch, const struct addr *addr);

/* NULL is accepted. */
void resolver_unwatch(struct resolver_watch *watch);

struct resolver_target {
    char *authority; /* host:port */
    uint16_t priority;
    uint16_t weight;
};

struct resolver_view {
    bool pending;             /* no look-up has ended yet */
    const struct addr *addrs; /* sorted, without duplicates, port 0; borrowed until the next turn */
    size_t count;
    const char *error; /* why the last look-up failed; NULL: it did not; borrowed */
    bool is_partial;   /* the error concerns only IPv4 or only IPv6 */
    bool is_denied;    /* the error is a response that the name has no address */
    /* SRV only: the record of each address. addrs then have ports and are sorted by priority. */
    const struct resolver_target *targets;
};

void resolver_view(const struct resolver_watch *watch, struct resolver_view *ret_view);

size_t resolver_names(const struct resolver *resolver);

/* Prometheus text, appended. */
void resolver_metrics(const struct resolver *resolver, struct buf *out);

enum { RESOLVER_SYSTEM_SERVERS_MAX = 3 };

/* Reads the name servers of /etc/resolv.conf, and returns their number. Any thread. */
size_t resolver_system_servers(struct addr ret_servers[RESOLVER_SYSTEM_SERVERS_MAX]);

#endif
