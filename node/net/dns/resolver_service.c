/*
 * The targets of one SRV name; see resolver_int.h.
 */
#include "node/net/dns/resolver_int.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"

#include <string.h>

struct srv_member {
    struct dns_srv record;
    struct resolver_watch *watch;
};

struct srv_set {
    struct resolver *resolver;
    uint64_t tenant;
    const char *suffix;
    void (*changed)(void *arg);
    void *arg;
    struct srv_member *members;
    size_t member_count;
    struct addr addrs[RESOLVER_ADDRS_MAX];
    struct resolver_target targets[RESOLVER_ADDRS_MAX];
    size_t count;
    bool is_waiting;
    uint64_t hold_ms;
    uint64_t withdrawn_ms; /* when a target of addrs left the records; 0: none did */
    char *error;           /* of the first target that fails */
};

static void clear_result(struct srv_set *set)
{
    while (set->count > 0) {
        mem_free(set->targets[--set->count].authority);
    }
}

static void add_address(struct srv_set *set, const struct dns_srv *record, struct addr addr)
{
    addr_set_port(&addr, record->port);
    for (size_t i = 0; i < set->count; i++) {
        if (addr_compare(&set->addrs[i], &addr) == 0) {
            return;
        }
    }
    set->addrs[set->count] = addr;
    set->targets[set->count++] = (struct resolver_target){
        .authority =
            mem_printf("%.*s:%u", (int)strlen(record->target) - 1, record->target, record->port),
        .priority = record->priority,
        .weight = record->weight,
    };
}

/* Is a target still being resolved that is preferred to all targets with addresses? */
static bool must_wait(const struct srv_set *set)
{
    uint32_t pending = UINT32_MAX;
    for (size_t i = 0; i < set->member_count && set->members[i].record.priority <= pending; i++) {
        struct resolver_view view;
        resolver_view(set->members[i].watch, &view);
        if (view.count > 0) {
            return false;
        }
        pending = view.pending ? set->members[i].record.priority : pending;
    }
    return pending != UINT32_MAX;
}

uint64_t srv_set_expiry_ms(const struct srv_set *set)
{
    return set->withdrawn_ms != 0 && set->hold_ms < UINT64_MAX - set->withdrawn_ms
               ? set->withdrawn_ms + set->hold_ms
               : UINT64_MAX;
}

static void merge(struct srv_set *set)
{
    set->is_waiting = must_wait(set);
    if (set->is_waiting) {
        return; /* the previous addresses stay in use */
    }
    bool has_addresses = false;
    MEM_FREE(set->error);
    for (size_t i = 0; i < set->member_count; i++) {
        struct resolver_view view;
        resolver_view(set->members[i].watch, &view);
        has_addresses |= view.count > 0;
        if (view.error != NULL && set->error == NULL) {
            set->error = mem_printf("SRV target %s: %s", set->members[i].record.target, view.error);
        }
    }
    if (set->member_count > 0 && !has_addresses && set->withdrawn_ms != 0 &&
        time_mono_ms() < srv_set_expiry_ms(set)) {
        return; /* all new targets fail, so the addresses of the previous ones are held */
    }
    set->withdrawn_ms = 0;
    clear_result(set);
    for (size_t i = 0; i < set->member_count; i++) {
        struct resolver_view view;
        resolver_view(set->members[i].watch, &view);
        for (size_t j = 0; j < view.count && set->count < RESOLVER_ADDRS_MAX; j++) {
            add_address(set, &set->members[i].record, view.addrs[j]);
        }
    }
}

static void on_target_changed(void *arg)
{
    struct srv_set *set = arg;
    merge(set);
    set->changed(set->arg);
}

struct srv_set *srv_set_new(struct resolver *resolver, uint64_t tenant, const char *suffix,
                            void (*changed)(void *arg), void *arg)
{
    struct srv_set *set = mem_new(sizeof(*set));
    set->resolver = resolver;
    set->tenant = tenant;
    set->suffix = suffix;
    set->changed = changed;
    set->arg = arg;
    return set;
}

static void free_members(struct srv_set *set)
{
    for (size_t i = 0; i < set->member_count; i++) {
        resolver_unwatch(set->members[i].watch);
    }
    mem_free(set->members);
}

void srv_set_free(struct srv_set *set)
{
    if (set != NULL) {
        free_members(set);
        clear_result(set);
        mem_free(set->error);
        mem_free(set);
    }
}

/* A target that stays keeps its watch, because a new watch would revive expired addresses. */
static struct resolver_watch *take_watch(struct srv_set *set, const char *target)
{
    for (size_t i = 0; i < set->member_count; i++) {
        struct resolver_watch *watch = set->members[i].watch;
        if (watch != NULL && strcmp(set->members[i].record.target, target) == 0) {
            set->members[i].watch = NULL;
            return watch;
        }
    }
    return NULL;
}

void srv_set_update(struct srv_set *set, const struct dns_srv *records, size_t count,
                    uint64_t interval_ms, uint64_t hold_ms)
{
    struct srv_member *members = mem_array(count + 1, sizeof(*members));
    for (size_t i = 0; i < count; i++) {
        struct resolver_watch *watch = take_watch(set, records[i].target);
        if (watch != NULL) {
            resolver_watch_times(watch, interval_ms, hold_ms);
        } else {
            char *host = mem_printf("%s%s", records[i].target, set->suffix);
            watch = resolver_watch(set->resolver, set->tenant, host, interval_ms, hold_ms,
                                   on_target_changed, set);
            mem_free(host);
        }
        members[i] = (struct srv_member){records[i], watch};
    }
    for (size_t i = 0; i < set->member_count && set->count > 0 && set->withdrawn_ms == 0; i++) {
        set->withdrawn_ms = set->members[i].watch != NULL ? time_mono_ms() : 0;
    }
    set->hold_ms = hold_ms;
    free_members(set);
    set->members = members;
    set->member_count = count;
    merge(set);
}

static bool may_have_address(const struct srv_member *member, const struct addr *addr)
{
    struct resolver_view view;
    resolver_view(member->watch, &view);
    for (size_t i = 0; i < view.count; i++) {
        struct addr own = view.addrs[i];
        addr_set_port(&own, member->record.port);
        if (addr_compare(&own, addr) == 0) {
            return true;
        }
    }
    return view.count == 0;
}

void srv_set_prompt(const struct srv_set *set, const struct addr *addr)
{
    for (size_t i = 0; i < set->member_count; i++) {
        if (may_have_address(&set->members[i], addr)) {
            resolver_prompt(set->members[i].watch, addr);
        }
    }
}

void srv_set_view(const struct srv_set *set, struct resolver_view *view)
{
    view->pending = view->pending || (set->is_waiting && set->count == 0);
    view->addrs = set->addrs;
    view->targets = set->targets;
    view->count = set->count;
    if (view->error == NULL && !view->pending) {
        view->error = set->member_count > 0 ? set->error : "the SRV records have no usable target";
    }
}
