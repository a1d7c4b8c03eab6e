/*
 * Remembers when this node first saw that a member had left. The member table has no wall clock
 * times, so the file `departures` in the data folder preserves them across restarts. It has a key
 * and a time for each such member, and is written without fsync, which would stall gossip.
 */
#include "node/app/node.h"

#include "node/base/byte_order.h"
#include "node/base/file_read.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"

#include <fcntl.h>
#include <unistd.h>

enum { ENTRY_BYTES = 16, FILE_BYTES_MAX = GOSSIP_MEMBERS_MAX * ENTRY_BYTES };

/* A member that returns and leaves again has another key. */
static uint64_t key_of(const struct gossip_member *member)
{
    return hash_mix64(hash_mix64(member->id ^ member->generation) ^ member->incarnation);
}

/* Returns the current time if the file has no earlier one. */
static uint64_t load_time(const char *path, uint64_t key)
{
    uint8_t bytes[FILE_BYTES_MAX];
    ssize_t len = file_read_start(path, O_NOFOLLOW | O_NONBLOCK, bytes, sizeof(bytes));
    for (ssize_t at = 0; at + ENTRY_BYTES <= len; at += ENTRY_BYTES) {
        if (get_be64(bytes + at) == key) {
            return MIN(get_be64(bytes + at + sizeof(key)), time_wall_ms());
        }
    }
    return time_wall_ms();
}

/* After an error, the times begin again with the next start. */
static void save(const char *path, const uint8_t *bytes, size_t len)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
    if (fd >= 0) {
        ssize_t written UNUSED = write(fd, bytes, len);
        (void)close(fd);
    }
}

void departures_update(struct node *node)
{
    const struct gossip *core = node->control.core;
    struct store_health disk;
    bool uses_file = control_disk_is_writable(&node->control, &disk);
    char *path = mem_printf("%s/departures", node->control.settings->data_dir);
    uint8_t bytes[FILE_BYTES_MAX];
    size_t len = 0;
    bool has_news = false;
    for (size_t i = 1; i < gossip_member_count(core) && len < sizeof(bytes); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        struct member_history *history = members_history(node, i);
        if (member->state != MEMBER_LEFT || history == NULL) {
            continue;
        }
        uint64_t key = key_of(member);
        if (history->departure_key != key) {
            history->departure_key = key;
            history->left_wall_ms = uses_file ? load_time(path, key) : time_wall_ms();
            has_news = true;
        }
        put_be64(bytes + len, key);
        put_be64(bytes + len + sizeof(key), history->left_wall_ms);
        len += ENTRY_BYTES;
    }
    if (has_news && uses_file) {
        save(path, bytes, len);
    }
    mem_free(path);
}
