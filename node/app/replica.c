/*
 * The replicated table's three homes: the gossip core has the truth in memory, the store has it on
 * disk, the table of objects has it unpacked.
 *
 * persist goes to the store thread with a copy; its answer comes back as mail and is handed to the
 * core in order. What the core applies is unpacked at once and marked for the data plane.
 */
#include "gossip/core/catchup.h"
#include "node/app/guard_ops.h"
#include "node/app/key_purge.h"
#include "node/app/node.h"
#include "node/app/purge_ops.h"
#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/conflicts/conflicts_row.h"
#include "node/control/conflicts/quarantine.h"
#include "node/control/keys/default_cert.h"
#include "node/control/keys/keyring_rows.h"
#include "node/control/keys/tickets_row.h"
#include "node/control/purge/purge_row.h"
#include "node/control/status/status.h"

#include <stdio.h>
#include <string.h>

enum { RESTART_TOKEN = 0 /* the core counts from 1 */ };

struct persisted_mail {
    struct mail mail;
    uint64_t token;
    int rc;
    bool is_copy; /* no batch: a backup */
    struct store_copy *copy;
    char text[200];
};

/* ---- ops of the core ---- */

static void on_persist(void *ctx, const struct gossip_batch *batch, uint64_t token)
{
    struct node *node = ctx;
    if (node->writer != NULL) { /* after an upgrade the store belongs to the new process */
        store_writer_submit(node->writer, batch, token);
    }
}

static void on_written(void *ctx, uint64_t write, int rc, uint64_t seq)
{
    node_write_ended(ctx, write, rc, seq);
}

static void serve_object(void *ctx, const struct row *row)
{
    struct node *node = ctx;
    struct objects_change change;
    default_cert_applied(&node->default_cert, row);
    objects_apply(node->objects, row, &change);
    if (change.now != NULL || change.before != NULL) {
        routing_change(node->routing, change.now, change.before);
        census_change(&node->census, change.now, change.before);
        acme_object_changed(node->acme, &change);
        tier_object_changed(node->tier, &change);
        oidc_object_changed(node->oidc, &change);
        purges_object_changed(node, &change);
        crash_guard_object_changed(node->crashes, change.now != NULL ? change.now : change.before);
        vips_object_changed(node->vips, (change.now != NULL ? change.now : change.before)->kind);
        node->change_count++;
        if (node->admin != NULL) {
            admin_notify(node->admin, change.now != NULL ? change.now : change.before,
                         change.now == NULL, node->change_count);
        }
    }
    objects_change_done(&change);
}

static void on_applied(void *ctx, const struct row *row, const struct row *old)
{
    struct node *node = ctx;
    node->key_purge_due |= key_purge_is_needed(row);
    if (row->kind == PURGE_ROW_KIND) {
        purges_row_applied(node->purges, row, old);
        return;
    }
    if (row->kind == HISTORY_ROW_KIND) {
        history_apply(node->history, row);
        return;
    }
    if (row->kind == GUARD_ROW_KIND) {
        guards_apply(node->guards, row);
        return;
    }
    if (row->kind == KEYS_ROW_KIND) {
        keyring_applied(node->keyring);
        return;
    }
    if ((row->flags & ROW_SECRET) != 0 && !keyring_is_loaded(node->keyring)) {
        return; /* replica_reread follows */
    }
    if (row->kind == ADMIN_CERT_ROW_KIND) {
        node->admin_cert.is_stale = true;
        return;
    }
    if (row->kind == ACME_ROW_KIND) {
        acme_row_changed(node->acme, row);
        return;
    }
    if (row->kind == TICKETS_ROW_KIND) {
        tickets_apply(node->tickets, row);
        return;
    }
    if (row->kind == CONFLICTS_ROW_KIND) {
        conflicts_apply(node->conflicts, row);
        return;
    }
    endpoint_lists_apply(conflicts_lists(node->conflicts), row, serve_object, node);
}

static void on_concurrent(void *ctx, const struct row *lost, const struct row *won)
{
    struct node *node = ctx;
    conflicts_heard(node->conflicts, lost, won);
    if (lost->kind == PURGE_ROW_KIND) {
        purges_row_lost(node->purges, lost);
    }
}

/* Also when it is there in an older version: then it is not in the table. */
static bool is_read(const struct node *node, const struct row *row)
{
    char id[ROW_ID_MAX + 1];
    const struct kind *kind = kind_by_number(row->kind);
    memcpy(id, row->id, row->id_len);
    id[row->id_len] = '\0';
    return kind != NULL && objects_find(node->objects, kind, id) != NULL;
}

static bool reread(void *ctx, const struct row *row)
{
    if (row_is_live(row) && (row->flags & ROW_SECRET) != 0 && row->kind != KEYS_ROW_KIND &&
        (!is_read(ctx, row) || row_seal_split(row->value, row->value_len).public_part != NULL)) {
        on_applied(ctx, row, NULL);
    }
    return true;
}

void replica_reread(void *ctx)
{
    struct node *node = ctx;
    gossip_each_resident_row(gossip_net_core(node->net), reread, node);
}

static void on_fact(void *ctx, uint64_t member, uint16_t topic, const void *key, size_t key_len,
                    const void *value, size_t value_len)
{
    struct node *node = ctx;
    const struct node_fact_handler *handler =
        &node->fact_handlers[topic < NODE_FACT_TOPICS ? topic : 0];
    if (handler->heard != NULL) {
        handler->heard(handler->arg, member, topic, key, key_len, value, value_len);
    }
}

static void on_event(void *ctx, enum gossip_event event, const struct gossip_member *member,
                     const char *text)
{
    struct node *node = ctx;
    char address[ADDR_TEXT_MAX] = "-";
    vips_touch(node->vips);
    crash_guard_members_changed(node->crashes);
    node->members_touched = true;
    if (member != NULL) {
        addr_format(&member->addr, address);
    }
    switch (event) {
    case GOSSIP_EVENT_MEMBER:
        if (member != NULL) {
            log_info("member changed", "member=%s id=%016llx address=%s state=%s %s", member->name,
                     (unsigned long long)member->id, address, status_member_state(member->state),
                     text);
        }
        if (node->ownership != NULL) {
            ownership_touch(node->ownership);
        }
        break;
    case GOSSIP_EVENT_IN_STEP:
        if (member != NULL && gossip_catchup_state(member) < CATCHUP_STORED) {
            log_info("first sync completed", "peer=%s note=\"the peer has not caught up either\"",
                     member->name);
        } else {
            log_info("in sync with the cluster", "%s", text);
        }
        break;
    case GOSSIP_EVENT_NAME_TAKEN:
        log_error("the name of this node is taken",
                  "name=%s by=%016llx at=%s %s hint=\"change --node.name, or stop the other node\"",
                  node->settings->node_name, member != NULL ? (unsigned long long)member->id : 0ULL,
                  address, text);
        if (node->phase == NODE_JOINING) {
            node_stop(node, NODE_EXIT_NAME_TAKEN);
        }
        break;
    case GOSSIP_EVENT_GENERATION:
        log_info("new generation of this node", "%s", text);
        break;
    case GOSSIP_EVENT_CLOCK:
        log_warn("clock", "%s", text);
        break;
    case GOSSIP_EVENT_GUARD:
        log_error("deletions await confirmation by an operator",
                  "why=\"%s\" command=\"skeinctl quarantine agree\"", text);
        break;
    case GOSSIP_EVENT_UNEXPLAINED:
        log_error("an unexplained removal is held", "why=\"%s\" command=\"skeinctl quarantine\"",
                  text);
        break;
    case GOSSIP_EVENT_WARNING:
        log_warn("gossip", "%s", text);
        break;
    }
}

const struct gossip_ops node_gossip_ops = {
    .persist = on_persist,
    .written = on_written,
    .applied = on_applied,
    .concurrent = on_concurrent,
    .fact = on_fact,
    .event = on_event,
};

/* ---- answers of the store thread ---- */

static void on_persisted_mt(void *ctx, uint64_t token, int rc)
{
    struct node *node = ctx;
    struct persisted_mail *mail = mem_new(sizeof(*mail));
    mail->token = token;
    mail->rc = rc;
    int posted = mailbox_post_mt(&node->persisted, &mail->mail);
    ASSERT(posted == RC_OK); /* unbounded, and closed only after this thread ended */
}

/* ---- backups ---- */

static void on_copied_mt(void *ctx, struct store_copy *copy, int rc, const char *text)
{
    struct node *node = ctx;
    struct persisted_mail *mail = mem_new(sizeof(*mail));
    mail->is_copy = true;
    mail->copy = copy;
    mail->rc = rc;
    (void)snprintf(mail->text, sizeof(mail->text), "%s", text); /* cut is fine */
    int posted = mailbox_post_mt(&node->persisted, &mail->mail);
    ASSERT(posted == RC_OK); /* as on_persisted_mt */
}

int replica_copy(struct node *node, admin_copied done, void *arg)
{
    int rc = node->copied == NULL ? store_writer_copy(node->writer, on_copied_mt) : RC_BUSY;
    if (rc == RC_OK) {
        node->copied = done;
        node->copied_arg = arg;
    }
    return rc;
}

static void evict_copy(void *owner)
{
    store_copy_evict(owner);
}

static void release_copy(void *owner)
{
    store_copy_free(owner);
}

static void end_copy(struct node *node, int rc, struct store_copy *store_copy, const char *text)
{
    admin_copied copied = node->copied;
    node->copied = NULL;
    if (copied == NULL) {
        store_copy_free(store_copy); /* nobody waits any more */
        return;
    }
    struct admin_copy copy = {.evict = evict_copy, .release = release_copy, .owner = store_copy};
    if (rc == RC_OK) {
        copy.bytes = store_copy_bytes(store_copy, &copy.len);
    }
    copied(node->copied_arg, rc, &copy, text);
}

void replica_copy_abort(struct node *node)
{
    end_copy(node, RC_CLOSED, NULL, "the node is stopping");
}

/* ---- answers of the store thread, on the loop ---- */

/* What the database held is in memory here: an empty one gets it again. */
static void begin_anew(struct node *node)
{
    node->store_restarting = true;
    store_writer_restart(node->writer, RESTART_TOKEN);
    gossip_disk_lost(gossip_net_core(node->net), gossip_net_now());
}

static void on_persisted(void *owner, struct mail *mail)
{
    static struct log_limit limit;
    struct node *node = owner;
    struct persisted_mail *answer = CONTAINER_OF(mail, struct persisted_mail, mail);
    uint32_t suppressed = 0;
    if (answer->is_copy) {
        end_copy(node, answer->rc, answer->copy, answer->text);
        mem_free(answer);
        return;
    }
    if (answer->rc != RC_OK && log_limit_pass(&limit, 1, &suppressed)) {
        log_error("the store rejected a batch", "reason=\"%s\" left_out=%u", rc_text(answer->rc),
                  suppressed);
    }
    if (answer->token == RESTART_TOKEN) {
        node->store_restarting = false; /* if it failed, the next batch says so */
    } else if (node->phase != NODE_STOPPING && node->writer != NULL) {
        /* This call can acknowledge a write that arrived in the same turn of the loop, and its
         * author then expects this node to serve it. */
        routing_flush_early(node->routing);
        gossip_persisted(gossip_net_core(node->net), answer->token, answer->rc, gossip_net_now());
        if (answer->rc == RC_CORRUPT && !node->store_restarting) {
            begin_anew(node);
        }
    }
    mem_free(answer);
}

bool replica_is_writable(const struct node *node, struct store_health *ret_disk)
{
    *ret_disk = (struct store_health){0};
    if (node->writer != NULL) {
        store_writer_health(node->writer, ret_disk);
    }
    return ret_disk->rc == RC_OK;
}

/* ---- quarantine ---- */

json_t *replica_quarantine_list(void *ctx)
{
    struct node *node = ctx;
    return quarantine_list(gossip_net_core(node->net));
}

int replica_quarantine_settle(void *ctx, bool accept, const json_t *names, admin_done done,
                              void *arg, struct err_info *err)
{
    struct node *node = ctx;
    uint64_t token = 0;
    int rc = quarantine_settle(gossip_net_core(node->net), accept, names, &token, err);
    if (rc == RC_OK) {
        node_write_track(node, token, ADMIN_ACK_1, done, arg);
    }
    return rc;
}

int replica_quarantine_let_go(void *ctx, struct err_info *err)
{
    struct node *node = ctx;
    return quarantine_let_go(gossip_net_core(node->net), err);
}

/* ---- loading ---- */

static int load_row(void *ctx, const struct row *row, struct err_info *err)
{
    struct node *node = ctx;
    return gossip_load_row(gossip_net_core(node->net), row, err);
}

static int load_frontier(void *ctx, const struct dot *dot, struct err_info *err)
{
    struct node *node = ctx;
    return gossip_load_frontier(gossip_net_core(node->net), dot, err);
}

static int load_floor(void *ctx, uint64_t floor, struct err_info *err)
{
    struct node *node = ctx;
    return gossip_load_floor(gossip_net_core(node->net), floor, err);
}

static int load_page(void *ctx, const struct gossip_page *page, struct err_info *err)
{
    struct node *node = ctx;
    return gossip_load_page(gossip_net_core(node->net), page, err);
}

static void load_state(void *ctx, bool is_unverified, bool is_incomplete)
{
    struct node *node = ctx;
    node->has_forgotten = node->has_forgotten && !is_incomplete; /* it has rows left */
    gossip_load_state(gossip_net_core(node->net), is_unverified, is_incomplete);
}

static int load_member(void *ctx, const struct gossip_member *member, struct err_info *err)
{
    struct node *node = ctx;
    return gossip_load_member(gossip_net_core(node->net), member, err);
}

static void tell_opened(const struct node *node, const struct store_opened *opened)
{
    if (*opened->note != '\0') {
        log_warn("data folder", "folder=%s note=\"%s\"", node->settings->data_dir, opened->note);
    }
    if (opened->incomplete) {
        log_error("the database has missing or outdated rows", "folder=%s effect=\"%s\"",
                  node->settings->data_dir, "this node serves once a peer has repaired it");
    }
    log_info("store opened", "folder=%s id=%016llx generation=%u%s", node->settings->data_dir,
             (unsigned long long)opened->identity.node, opened->identity.generation,
             opened->created ? " (new)" : "");
}

static void fill_self(struct node *node, const struct store_opened *opened,
                      struct gossip_self *ret_self)
{
    node->has_forgotten =
        opened->incomplete || (opened->created && (opened->memory_lost || opened->set_aside));
    *ret_self = (struct gossip_self){
        .id = opened->identity.node,
        .generation = opened->identity.generation,
        .incarnation = opened->identity.incarnation_limit,
        .addr = node->resolved->cluster_advertise,
    };
    (void)snprintf(ret_self->name, sizeof(ret_self->name), "%s", node->settings->node_name);
    (void)snprintf(ret_self->version, sizeof(ret_self->version), "%s", SKEIN_VERSION);
}

int replica_open(struct node *node, struct gossip_self *ret_self, struct err_info *err)
{
    struct store_opened opened;
    const char *dir = node->settings->data_dir;
    int rc = takeover_is_active(node)
                 ? store_open_shared(dir, node->takeover.lock_fd, &node->store, &opened, err)
                 : store_open(dir, &node->store, &opened, err);
    if (rc == RC_OK) {
        tell_opened(node, &opened);
        fill_self(node, &opened, ret_self);
    }
    if (rc == RC_BUSY) {
        const struct err_info cause = *err;
        return err_set(err, rc, "node.dataDir: %.400s; stop that process, or change --node.dataDir",
                       cause.text);
    }
    return rc == RC_OK ? rc : err_prefix(err, rc, "node.dataDir");
}

int replica_reopen_empty(struct node *node, const char *reason, struct gossip_self *ret_self,
                         struct err_info *err)
{
    struct store_opened opened;
    int rc = store_restart_empty(node->store, reason, &opened, err);
    if (rc == RC_OK) {
        tell_opened(node, &opened);
        fill_self(node, &opened, ret_self);
    }
    return rc;
}

int replica_load(struct node *node, struct err_info *err)
{
    static const struct store_visitor visitor = {load_row,   load_frontier, load_member,
                                                 load_floor, load_page,     load_state};
    return store_load(node->store, &visitor, node, err);
}

void replica_start(struct node *node)
{
    mailbox_open(&node->persisted, &node->loop, SIZE_MAX, on_persisted, node);
    node->mailbox_open = true;
    bool paused = takeover_defers_writes(node);
    node->writer = store_writer_start(node->store, 0, on_persisted_mt, node);
    (void)store_writer_pause(node->writer, paused);
}

void replica_stop(struct node *node)
{
    if (node->writer != NULL) {
        store_writer_stop(node->writer);
        node->writer = NULL;
    }
    store_close(node->store);
    node->store = NULL;
}
