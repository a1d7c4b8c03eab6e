/*
 * Shares incidents between nodes: as facts at once, and as rows when a write can do no harm.
 */
#include "node/control/incidents/incidents_int.h"

#include "gossip/core/catchup.h"
#include "gossip/core/clock.h"
#include "gossip/core/transport.h"
#include "gossip/net/gossip_net.h"
#include "node/base/byte_order.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/facts.h"
#include "node/control/cluster/membership.h"
#include "node/control/cluster/objects.h"
#include "node/control/module/row_kinds.h"
#include "node/control/routing/reservation.h"
#include "node/control/writes/writes.h"
#include "proto/facts.pb-c.h"
#include "store/writer.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    ANNOUNCE_MS = 2500, /* a node acts only after its peers have had time to hear of its role */
    SILENCE_MS = 20000, /* a dead member that was heard since may only have a broken link */
    WRITE_RETRY_MS = 5000,
    WRITE_ROWS_MAX = 100,
    SLOT_DIGITS = 3,
};

struct alert_terms incidents_terms(const struct incidents *incidents)
{
    return alert_terms_of(objects_settings(incidents->control->objects));
}

uint64_t incidents_clock_correction(const struct incidents *incidents)
{
    const struct gossip *core = incidents->control->core;
    return gossip_clock_is_wrong(core) ? (uint64_t)-gossip_clock_offset_ms(core) : 0;
}

uint64_t incidents_wall_ms(const struct incidents *incidents)
{
    return time_wall_ms() + incidents_clock_correction(incidents);
}

/* ---- roles ---- */

struct member_role {
    bool exists;
    bool is_fit;
    bool writes;
};

static struct member_role role_of(const struct gossip *core, const struct gossip_member *member)
{
    Skein__Facts__IncidentRoleFact *fact = NULL;
    if (member != NULL && status_is_running(member)) {
        fact = fact_unpack(core, member->id, FACT_INCIDENTS, "", ROLE_KEY_LEN,
                           &skein__facts__incident_role_fact__descriptor);
    }
    if (fact == NULL) {
        return (struct member_role){0};
    }
    struct member_role role = {true, fact->fit != 0, fact->writes != 0};
    message_free(&fact->base);
    return role;
}

/* A node without any write must not look configured because of an incident. */
static bool can_write(const struct control *control)
{
    struct store_health disk;
    struct err_info err = {0};
    return control->may_generate && gossip_revision(control->core) > 0 &&
           gossip_check_writes(control->core, &err) == RC_OK &&
           control_disk_is_writable(control, &disk) && !disk.lacks_rows;
}

/* A node with a broken link sees healthy members fail. */
static bool has_link_incident(const struct incidents *incidents)
{
    char id[PROBLEM_ID_LEN + 1];
    const char *name = gossip_member_at(incidents->control->core, 0)->name;
    uint64_t problem = strtoull(problem_id(PROBLEM_NodeDown, "Node", name, id), NULL, 16);
    const struct incident_entry *at = incidents->table.entries;
    while (at != NULL && (at->incident.problem != problem || !incident_is_open(&at->incident))) {
        at = at->hh.next;
    }
    return at != NULL;
}

void incidents_publish_role(struct incidents *incidents)
{
    const struct control *control = incidents->control;
    uint8_t value[FACT_VALUE_MAX];
    size_t len = 0;
    if (control->phase != NODE_SERVING || control->is_successor) {
        incidents->serving_since_ms = 0;
    } else {
        Skein__Facts__IncidentRoleFact fact = SKEIN__FACTS__INCIDENT_ROLE_FACT__INIT;
        fact.has_fit = fact.has_writes = true;
        fact.fit = control->is_ready && !has_link_incident(incidents);
        fact.writes = can_write(control);
        len = skein__facts__incident_role_fact__pack(&fact, value);
        if (incidents->serving_since_ms == 0) {
            incidents->serving_since_ms = time_mono_ms();
        }
    }
    int rc = gossip_fact_set(control->core, FACT_INCIDENTS, "", ROLE_KEY_LEN, value, len,
                             gossip_net_now());
    (void)rc; /* without room for the fact, the other nodes do the work */
}

bool incidents_member_has_role(const struct incidents *incidents, uint64_t id)
{
    const struct gossip *core = incidents->control->core;
    return role_of(core, member_with_id(core, id)).exists;
}

/* The number of members that come before this node, up to 2. */
static size_t rank_from(const struct incidents *incidents, uint64_t from, bool among_writers)
{
    const struct gossip *core = incidents->control->core;
    const struct gossip_member *self = gossip_member_at(core, 0);
    struct member_role own = role_of(core, self);
    if (!own.exists || (among_writers && !own.writes) ||
        time_mono_ms() < incidents->serving_since_ms + ANNOUNCE_MS) {
        return 2;
    }
    size_t rank = 0;
    for (size_t i = 1; i < gossip_member_count(core) && rank < 2; i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        struct member_role role = role_of(core, member);
        bool is_before =
            role.is_fit == own.is_fit ? member->id - from < self->id - from : role.is_fit;
        rank += role.exists && is_before && (role.writes || !among_writers) ? 1 : 0;
    }
    return rank;
}

bool incidents_is_first_from(const struct incidents *incidents, uint64_t from)
{
    return rank_from(incidents, from, false) == 0;
}

/* ---- facts ---- */

static void make_key(uint64_t id, enum incident_part part, uint8_t key[INCIDENT_KEY_LEN])
{
    put_be64(key, id);
    key[sizeof(id)] = (uint8_t)part;
}

void incidents_fact_changed(void *self, uint64_t member, uint16_t topic, const void *key,
                            size_t key_len, const void *value, size_t value_len)
{
    struct incidents *incidents = self;
    const struct gossip *core = incidents->control->core;
    if (key_len != INCIDENT_KEY_LEN || value_len == 0 || member == gossip_origin(core).node) {
        return;
    }
    uint8_t other_key[INCIDENT_KEY_LEN];
    memcpy(other_key, key, key_len);
    other_key[key_len - 1] ^= INCIDENT_WHOLE;
    const void *other = NULL;
    size_t other_len = 0;
    uint8_t whole[2 * FACT_VALUE_MAX];
    struct incident incident;
    if (gossip_fact_find(core, member, topic, other_key, key_len, &other, &other_len) &&
        value_len + other_len <= sizeof(whole)) {
        memcpy(whole, value, value_len);
        memcpy(whole + value_len, other, other_len);
        if (incident_unpack(whole, value_len + other_len, &incident)) {
            (void)incident_table_merge(&incidents->table, &incident, time_mono_ms());
        }
    }
}

static void set_facts(const struct incidents *incidents, struct incident_entry *entry,
                      bool publishes)
{
    static const enum incident_part parts[] = {INCIDENT_TEXT, INCIDENT_STATE};
    for (size_t i = 0; i < ARRAY_LEN(parts) && (publishes || entry->is_published); i++) {
        uint8_t key[INCIDENT_KEY_LEN], value[INCIDENT_PACKED_MAX];
        make_key(entry->incident.id, parts[i], key);
        size_t len = publishes ? incident_pack(&entry->incident, parts[i], value) : 0;
        int rc = gossip_fact_set(incidents->control->core, FACT_INCIDENTS, key, sizeof(key), value,
                                 len, gossip_net_now());
        (void)rc; /* what does not fit is shared only as a row */
    }
    entry->is_published = publishes;
}

void incidents_withdraw(void *arg, struct incident_entry *entry)
{
    set_facts(arg, entry, false);
}

/* The first two members publish all that is unsaved, so that a restart of one node loses none. */
void incidents_publish(struct incidents *incidents)
{
    if (incidents->table.entries == NULL) {
        return;
    }
    bool publishes_all = rank_from(incidents, 0, false) < 2;
    for (struct incident_entry *at = incidents->table.entries; at != NULL; at = at->hh.next) {
        set_facts(incidents, at, !at->is_saved && (at->is_changed_here || publishes_all));
    }
}

/* ---- rows ---- */

void incidents_row_changed(void *self, const struct row *row, const struct row *old UNUSED)
{
    struct incidents *incidents = self;
    char digits[SLOT_DIGITS + 1] = "";
    memcpy(digits, row->id, MIN(row->id_len, (uint16_t)SLOT_DIGITS));
    if (row->id_len != SLOT_DIGITS || strspn(digits, "0123456789") != SLOT_DIGITS) {
        return;
    }
    struct incident incident;
    bool is_valid = row_is_live(row) && incident_unpack(row->value, row->value_len, &incident);
    incident_table_load(&incidents->table, strtoul(digits, NULL, 10), is_valid ? &incident : NULL,
                        time_mono_ms());
}

/* A member that cannot obtain a write leaves traffic, so no incident may be that write. */
static bool may_leave_member_behind(const struct gossip *core)
{
    for (size_t i = 1; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        struct transport_loss loss = gossip_transport_loss(core, member);
        bool may_run = member->state == MEMBER_DEAD && member->heard_ms != 0 &&
                       time_mono_ms() < member->heard_ms + SILENCE_MS;
        if (gossip_catchup_state(member) != CATCHUP_BEHIND &&
            (may_run || member->state == MEMBER_SUSPECT || (loss.inbound | loss.outbound) != 0)) {
            return true;
        }
    }
    return false;
}

static void on_saved(void *arg, int rc, uint64_t revision UNUSED, const char *text UNUSED)
{
    struct incidents *incidents = arg;
    if (rc != RC_OK) {
        incidents->write_failed_ms = time_mono_ms();
    }
}

static bool may_save(const struct incidents *incidents)
{
    const struct control *control = incidents->control;
    return time_mono_ms() >= incidents->write_failed_ms + WRITE_RETRY_MS &&
           rank_from(incidents, 0, true) == 0 && !reservation_blocks(control) &&
           !may_leave_member_behind(control->core);
}

void incidents_save(struct incidents *incidents)
{
    struct incident_entry *at = incidents->table.entries;
    while (at != NULL && at->is_saved) {
        at = at->hh.next;
    }
    if (at == NULL || !may_save(incidents)) {
        return;
    }
    struct {
        struct gossip_change changes[WRITE_ROWS_MAX];
        char ids[WRITE_ROWS_MAX][SLOT_DIGITS + 1];
        uint8_t values[WRITE_ROWS_MAX][INCIDENT_PACKED_MAX];
    } *batch = mem_new(sizeof(*batch));
    size_t count = 0;
    for (; at != NULL && count < WRITE_ROWS_MAX; at = at->hh.next) {
        if (!at->is_saved) {
            incident_table_place(&incidents->table, at);
            (void)snprintf(batch->ids[count], SLOT_DIGITS + 1, "%03zu", at->slot % INCIDENTS_MAX);
            batch->changes[count] = (struct gossip_change){
                .kind = INCIDENT_ROW_KIND,
                .id = batch->ids[count],
                .id_len = SLOT_DIGITS,
                .value = batch->values[count],
                .value_len = incident_pack(&at->incident, INCIDENT_WHOLE, batch->values[count])};
            count++;
        }
    }
    uint64_t token = 0;
    struct err_info err = {0};
    if (gossip_write(incidents->control->core, batch->changes, count, gossip_net_now(), &token,
                     &err) == RC_OK) {
        write_track(incidents->control, token, ADMIN_ACK_1, on_saved, incidents);
    }
    mem_free(batch);
}
