/*
 * Passes bans and Settings.denyFrom to the old processes of a node; see upgrade.h.
 *
 * All generations share one memory file. The current process overwrites it, and the old ones poll
 * it, so none can delay another, and each may exit first. Different versions share the layout.
 * The file's position is shared too, and counts the changes that outdate the old processes' routes.
 */
#include "node/app/node.h"
#include "node/app/upgrade.h"
#include "node/base/hash.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/control/oidc/sign_out_rows.h"
#include "node/control/routing/routing.h"
#include "node/proxy/api/proxy_bans.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum { SNAPSHOT_BYTES_MAX = 64 << 20 }; /* twice the size of the most bans and the largest lists */

struct blocked_snapshot {
    uint64_t digest; /* of all that follows; it reveals a write in progress */
    uint64_t nonce;  /* a ban that is lifted and repeated must give a new digest */
    uint64_t ban_count;
    struct cidr networks[]; /* the bans, then those of denyFrom */
};
_Static_assert(sizeof(struct cidr) == 18, "a new layout needs a new handoff message");

static uint64_t digest_of(const struct blocked_snapshot *snapshot, size_t size)
{
    size_t skipped = sizeof(snapshot->digest);
    return hash_sip64(0, 0, (const char *)snapshot + skipped, size - skipped);
}

/* ---- the current process ---- */

void blocked_handoff_receive(struct blocked_handoff *blocked, struct handoff_message *message)
{
    if (blocked->fd < 0 && fcntl(message->fd, F_GET_SEALS) >= 0) { /* only for a memory file */
        blocked->fd = handoff_take_fd(message);
    }
}

void blocked_handoff_write(struct blocked_handoff *blocked, const struct proxy *proxy)
{
    const struct proxy_blocked now = proxy_blocked_networks(proxy);
    struct flock lock = {.l_type = F_WRLCK};
    if (blocked->fd >= 0 && fcntl(blocked->fd, F_GETLK, &lock) == 0 && lock.l_type == F_UNLCK &&
        ftruncate(blocked->fd, 0) == 0) {
        return; /* no old process is left */
    }
    if (blocked->fd < 0 || now.version == blocked->version) {
        return;
    }
    size_t bans = now.banned != NULL ? cidr_set_count(now.banned) : 0;
    size_t count = bans + (now.denied != NULL ? cidr_set_count(now.denied) : 0);
    size_t size = sizeof(struct blocked_snapshot) + count * sizeof(struct cidr);
    struct blocked_snapshot *snapshot = mem_new(size);
    snapshot->nonce = rng_secret_u64();
    snapshot->ban_count = bans;
    for (size_t i = 0; i < count; i++) {
        snapshot->networks[i] =
            i < bans ? cidr_set_at(now.banned, i) : cidr_set_at(now.denied, i - bans);
    }
    snapshot->digest = digest_of(snapshot, size);
    if (ftruncate(blocked->fd, (off_t)size) == 0 &&
        pwrite(blocked->fd, snapshot, size, 0) == (ssize_t)size) {
        blocked->version = now.version;
    } else {
        log_warn("cannot pass bans to old processes; retrying", "reason=\"%s\"", strerror(errno));
    }
    mem_free(snapshot);
}

uint64_t blocked_handoff_withdrawals(const struct control *control)
{
    return routing_withdrawals(control->routing) + sign_out_rows_changes(control);
}

void blocked_handoff_outdate(struct blocked_handoff *blocked, uint64_t withdrawals)
{
    if (withdrawals != blocked->withdrawals && blocked->fd >= 0) {
        (void)lseek(blocked->fd, 1, SEEK_CUR); /* cannot fail on a memory file */
    }
    blocked->withdrawals = withdrawals;
}

void blocked_handoff_send(struct blocked_handoff *blocked, struct handoff *channel)
{
    if (blocked->fd < 0) {
        blocked->fd = memfd_create("blocked", MFD_CLOEXEC);
    }
    /* The lock marks a reader. It belongs to this process, and ends with it. The later bytes
     * are for old_load.c. */
    if (fcntl(blocked->fd, F_SETLK, &(struct flock){.l_type = F_RDLCK, .l_len = 1}) != 0) {
        channel->broken = true; /* the upgrade fails, because bans would miss this process */
    }
    handoff_send_value(channel, HANDOFF_BLOCKED, 0, blocked->fd);
}

/* ---- an old process ---- */

/* Returns 0 while the file is empty. */
static uint64_t peek_digest(int fd)
{
    uint64_t digest = 0;
    return pread(fd, &digest, sizeof(digest), 0) == (ssize_t)sizeof(digest) ? digest : 0;
}

void blocked_handoff_retire(struct blocked_handoff *blocked)
{
    blocked->digest = peek_digest(blocked->fd); /* it may have bans that were lifted since */
    blocked->position = lseek(blocked->fd, 0, SEEK_CUR);
}

bool blocked_handoff_is_outdated(const struct blocked_handoff *blocked)
{
    return lseek(blocked->fd, 0, SEEK_CUR) != blocked->position;
}

/* Returns false, and changes nothing, if the snapshot is malformed. */
static bool apply(struct proxy *proxy, const struct blocked_snapshot *snapshot, size_t size)
{
    size_t count = (size - sizeof(*snapshot)) / sizeof(struct cidr), bans = snapshot->ban_count;
    bool is_valid = size == sizeof(*snapshot) + count * sizeof(struct cidr) && bans <= count;
    for (size_t i = 0; is_valid && i < count; i++) {
        const struct cidr *network = &snapshot->networks[i];
        is_valid = (network->len == 4 || network->len == 16) && network->bits <= network->len * 8;
    }
    if (is_valid) {
        proxy_set_bans(proxy, cidr_set_from(snapshot->networks, bans),
                       cidr_set_from(snapshot->networks + bans, count - bans));
    }
    return is_valid;
}

void blocked_handoff_read(struct blocked_handoff *blocked, struct proxy *proxy)
{
    static const struct cidr everyone[] = {{.len = 4}, {.len = 16}};
    uint64_t digest = peek_digest(blocked->fd);
    struct stat info;
    if (digest == blocked->digest || fstat(blocked->fd, &info) != 0 ||
        (size_t)info.st_size < sizeof(struct blocked_snapshot)) {
        return;
    }
    size_t size = (size_t)info.st_size;
    struct blocked_snapshot *snapshot = size <= SNAPSHOT_BYTES_MAX ? mem_new(size) : NULL;
    if (snapshot == NULL || (pread(blocked->fd, snapshot, size, 0) == (ssize_t)size &&
                             digest_of(snapshot, size) == digest)) {
        if (snapshot == NULL || !apply(proxy, snapshot, size)) {
            log_error("cannot read the bans; this old process ends all connections", "pid=%d",
                      getpid());
            proxy_set_bans(proxy, NULL, cidr_set_from(everyone, ARRAY_LEN(everyone)));
        }
        blocked->digest = digest;
        proxy_end_blocked_clients(proxy);
    }
    mem_free(snapshot);
}
