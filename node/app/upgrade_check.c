/*
 * The old process compares what the new one announces with its own state; see upgrade.h.
 */
#include "node/app/node.h"
#include "node/control/status/status.h"

#include <string.h>
#include <sys/stat.h>

static int check_folder(const struct node *node, const struct handoff_message *message,
                        struct err_info *err)
{
    struct stat info;
    if (stat(node->control.settings->data_dir, &info) == 0 && info.st_dev == message->values[0] &&
        info.st_ino == message->values[1]) {
        return RC_OK;
    }
    return err_set(err, RC_CONFLICT, "node.dataDir: a change from %.150s to %.150s needs a restart",
                   node->control.settings->data_dir, message->text);
}

static int check_name(const struct node *node, const char *name, struct err_info *err)
{
    const struct gossip *core = node->control.core;
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        char text[ADDR_TEXT_MAX];
        if (status_is_running(member) && strcmp(member->name, name) == 0 &&
            addr_compare(&member->addr, &gossip_member_at(core, 0)->addr) != 0) {
            return err_set(err, RC_CONFLICT,
                           "node.name: the member at %s is already named %s; choose another name",
                           addr_format(&member->addr, text), member->name);
        }
    }
    return RC_OK;
}

static bool has_first_key(const char *ids, const char *other_ids)
{
    return memmem(ids, strlen(ids), other_ids, strcspn(other_ids, " ")) != NULL;
}

/* Each process must accept the key that the other encrypts with, as in every step of a rotation. */
static int check_keys(const struct node *node, const char *theirs, struct err_info *err)
{
    char ours[KEYRING_IDS_TEXT_MAX];
    keyring_format_ids(node->control.keyring, ours);
    if (has_first_key(ours, theirs) && has_first_key(theirs, ours)) {
        return RC_OK;
    }
    return err_set(err, RC_CONFLICT,
                   "cluster.keyFile: the file starts with key %.8s, but this node uses key %.8s; "
                   "restore the file, or send SIGHUP first if the change is intended",
                   theirs, ours);
}

/* Finds the listener with this address or, failing that, one that overlaps it. */
static bool find_listener(const struct node *node, const struct addr *wanted, struct addr *ret_own)
{
    struct addr admin[2] = {0};
    if (node->control.admin != NULL) {
        admin_listen_addr(node->control.admin, &admin[0]);
        admin_monitoring_addr(node->control.admin, &admin[1]);
    }
    bool found = false;
    size_t count = node->sockets.count;
    for (size_t i = 0; i < count + ARRAY_LEN(admin); i++) {
        const struct addr *own = i < count ? &node->sockets.items[i].addr : &admin[i - count];
        if (addr_compare(own, wanted) == 0) {
            *ret_own = *own;
            return true;
        }
        if (own->sa.sa_family == wanted->sa.sa_family && addr_port(own) == addr_port(wanted) &&
            (addr_is_any(own) || addr_is_any(wanted))) {
            *ret_own = *own;
            found = true;
        }
    }
    return found;
}

bool upgrade_overlaps(const struct node *node, const struct addr *wanted)
{
    struct addr own;
    return find_listener(node, wanted, &own) && addr_compare(&own, wanted) != 0;
}

/* An address in use is acceptable only if this process will hand it over or close it. */
static int check_address(const struct node *node, const struct handoff_message *message,
                         struct err_info *err)
{
    struct addr wanted;
    struct addr own;
    int rc = addr_parse(message->address, &wanted, err);
    if (rc != RC_OK || addr_port(&wanted) == addr_port(&node->control.resolved->cluster_bind)) {
        return rc;
    }
    bool is_own = find_listener(node, &wanted, &own);
    if (is_own && addr_compare(&own, &wanted) == 0) {
        return RC_OK;
    }
    if (is_own) {
        char text[ADDR_TEXT_MAX];
        return err_set(err, RC_BUSY, "%.40s: a change from %s to %s needs a restart", message->text,
                       addr_format(&own, text), message->address);
    }
    return err_set(err, RC_BUSY,
                   "%.40s: %s is already in use; stop the program that uses it (see ss -tulpn), or "
                   "choose another address",
                   message->text, message->address);
}

int upgrade_check(const struct node *node, const struct handoff_message *message,
                  struct err_info *err)
{
    switch (message->type) {
    case HANDOFF_FOLDER:
        return check_folder(node, message, err);
    case HANDOFF_NAME:
        return check_name(node, message->text, err);
    case HANDOFF_KEYS:
        return check_keys(node, message->text, err);
    case HANDOFF_BUSY_ADDRESS:
        return check_address(node, message, err);
    case HANDOFF_NOT_READY:
        return node->readiness.problem != NULL
                   ? RC_OK
                   : err_set(err, RC_CONFLICT, "the new process is not ready: %.300s",
                             message->text);
    default:
        return RC_OK;
    }
}
