/*
 * Decides which addresses a killed process left, and keeps the file for that; see leftovers.h.
 */
#include "node/control/failover/leftovers.h"

#include "node/base/atomic_file.h"
#include "node/base/cidr.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/control/failover/vips_int.h"
#include "node/keeper/link/keeper_link.h"
#include "node/vip/links/leftover.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

struct leftovers {
    struct control *control;
    char *path;
    bool has_searched;
    bool has_cleaned; /* the first pass over the candidates has ended */
    bool has_changed_arp;
    struct footprint recorded;   /* the file's content, or what is to be written next */
    struct footprint candidates; /* marked addresses that nothing has named yet */

    bool is_shared;   /* the previous process of an upgrade may have written the file since */
    bool is_outdated; /* `recorded` has changed since the last write began */
    char *text;       /* of the write in progress; NULL: none */
    uv_work_t work;
    int write_rc;
    struct err_info write_error;
};

/* ---- the file ---- */

static void load(const char *path, struct footprint *footprint)
{
    json_t *root = json_load_file(path, 0, NULL); /* without it, only objects name addresses */
    const json_t *addresses = json_object_get(root, "addresses");
    const json_t *arps = json_object_get(root, "arp");
    for (size_t i = 0; i < json_array_size(addresses); i++) {
        const char *text = json_string_value(json_array_get(addresses, i));
        struct addr address;
        if (text != NULL && addr_parse_ip(text, strlen(text), &address) == RC_OK) {
            footprint_add(footprint, &address);
        }
    }
    for (size_t i = 0; i < MIN(json_array_size(arps), ARRAY_LEN(footprint->arps)); i++) {
        int ifindex = 0, ignore = 0, announce = 0;
        if (json_unpack(json_array_get(arps, i), "{s:i,s:i,s:i}", "interface", &ifindex, "ignore",
                        &ignore, "announce", &announce) == 0) {
            footprint->arps[footprint->arp_count++] =
                (struct guard_arp){ifindex, (uint32_t)ignore, (uint32_t)announce};
        }
    }
    json_decref(root);
}

static char *format(const struct footprint *footprint)
{
    char ip[ADDR_TEXT_MAX];
    json_t *addresses = json_array(), *arps = json_array();
    for (size_t i = 0; i < footprint->address_count; i++) {
        (void)json_array_append_new(addresses,
                                    json_string(addr_format_ip(&footprint->addresses[i], ip)));
    }
    for (size_t i = 0; i < footprint->arp_count; i++) {
        const struct guard_arp *arp = &footprint->arps[i];
        (void)json_array_append_new(arps,
                                    json_pack("{s:i,s:i,s:i}", "interface", arp->ifindex, "ignore",
                                              (int)arp->ignore, "announce", (int)arp->announce));
    }
    json_t *root = json_pack("{s:o,s:o}", "addresses", addresses, "arp", arps);
    char *text = json_dumps(root, 0);
    json_decref(root);
    return text;
}

/* Runs on the thread pool, so that a disk that hangs cannot delay a failover. */
static void on_write(uv_work_t *work)
{
    struct leftovers *leftovers = work->data;
    leftovers->write_rc =
        atomic_file_write(leftovers->path, leftovers->text, strlen(leftovers->text), 0600,
                          ATOMIC_FILE_REPLACE, &leftovers->write_error);
}

static void start_write(struct leftovers *leftovers);

static void on_written(uv_work_t *work, int status UNUSED)
{
    struct leftovers *leftovers = work->data;
    if (leftovers->write_rc != RC_OK) {
        log_warn("cannot record the virtual addresses of this node", "reason=\"%s\"",
                 leftovers->write_error.text);
    }
    free(leftovers->text);
    leftovers->text = NULL;
    start_write(leftovers);
}

static void start_write(struct leftovers *leftovers)
{
    if (!leftovers->is_outdated || leftovers->text != NULL) {
        return;
    }
    leftovers->is_outdated = false;
    leftovers->text = format(&leftovers->recorded);
    if (leftovers->text != NULL) {
        /* This cannot fail. */
        (void)uv_queue_work(&leftovers->control->loop, &leftovers->work, on_write, on_written);
    }
}

void leftovers_record(struct leftovers *leftovers, const struct footprint *footprint)
{
    struct footprint *recorded = &leftovers->recorded;
    if (!leftovers->is_shared && footprint_equals(recorded, footprint)) {
        return;
    }
    leftovers->is_shared = false;
    footprint_deinit(recorded);
    for (size_t i = 0; i < footprint->address_count; i++) {
        footprint_add(recorded, &footprint->addresses[i]);
    }
    memcpy(recorded->arps, footprint->arps, sizeof(recorded->arps));
    recorded->arp_count = footprint->arp_count;
    leftovers->is_outdated = true;
    start_write(leftovers);
}

/* ---- removal ---- */

static bool is_handed_over(const struct beat_legacy *legacy, const struct addr *address)
{
    bool is_listed = false;
    for (size_t i = 0; i < legacy->count; i++) {
        is_listed |= addr_compare(&legacy->claims[i].at.addr, address) == 0;
    }
    for (size_t i = 0; i < legacy->inherited_count; i++) {
        const struct beat_inherited *kept = &legacy->inherited[i];
        is_listed |= kept->link.ifindex != 0 && addr_compare(&kept->addr, address) == 0;
    }
    for (size_t i = 0; i < legacy->anycast.count; i++) {
        is_listed |= addr_compare(&legacy->anycast.addresses[i].address, address) == 0;
    }
    return is_listed;
}

static bool has_object(const struct vips_set *set, const struct addr *address)
{
    for (size_t i = 0; i < set->count; i++) {
        if (addr_compare(&set->entries[i].addr, address) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns false if the keeper has not responded. The ARP settings were changed for an IPv4 address
 * on `lo`. */
static bool remove_one(const struct addr *address, bool *has_changed_arp)
{
    char ip[ADDR_TEXT_MAX];
    const struct keeper_request request = {.type = KEEPER_REMOVE_LEFTOVER, .address = *address};
    struct keeper_response response;
    int rc = keeper_call(&request, -1, &response);
    if (rc == RC_OK) {
        log_warn("leftover virtual address removed", "address=%s", addr_format_ip(address, ip));
        *has_changed_arp |= response.was_on_loopback && address->sa.sa_family == AF_INET;
    } else if (rc != RC_NOT_FOUND && rc != RC_CLOSED && rc != RC_TIMEOUT) {
        log_error("cannot remove a leftover virtual address", "address=%s reason=\"%s\"",
                  addr_format_ip(address, ip), response.err.text);
    }
    return rc != RC_CLOSED && rc != RC_TIMEOUT;
}

static void restore_arp(const struct footprint *footprint)
{
    struct keeper_request request = {.type = KEEPER_RESTORE_ARP,
                                     .arps.count = footprint->arp_count};
    struct keeper_response response;
    memcpy(request.arps.list, footprint->arps, sizeof(footprint->arps));
    if (keeper_call(&request, -1, &response) != RC_OK) {
        log_error("cannot restore the ARP settings", "reason=\"%s\"", response.err.text);
    }
}

void leftovers_search_again(struct leftovers *leftovers)
{
    leftovers->has_searched = leftovers->has_cleaned = leftovers->has_changed_arp = false;
    footprint_deinit(&leftovers->candidates);
}

bool leftovers_remove(struct leftovers *leftovers, const struct vips_set *set,
                      const struct beat_legacy *legacy)
{
    struct footprint *candidates = &leftovers->candidates;
    struct err_info err = {0};
    bool is_first = !leftovers->has_searched;
    /* An isolated node is a copy, and its original may run on the same machine. */
    if (leftovers->control->settings->isolated || leftovers->control->is_successor ||
        (is_first && set->count == 0 && leftovers->recorded.address_count == 0)) {
        return true;
    }
    /* A second search would also find the addresses of this process. */
    leftovers->has_searched = true;
    if (is_first && leftover_find(candidates, &err) != RC_OK) {
        log_error("cannot search for leftover virtual addresses", "reason=\"%s\"", err.text);
    }
    for (size_t i = candidates->address_count; i-- > 0;) {
        const struct addr *address = &candidates->addresses[i];
        if (legacy == NULL || !is_handed_over(legacy, address)) {
            if (!has_object(set, address) && !footprint_has(&leftovers->recorded, address)) {
                continue;
            }
            if (!remove_one(address, &leftovers->has_changed_arp)) {
                return false;
            }
        }
        candidates->addresses[i] = candidates->addresses[--candidates->address_count];
    }
    if (!leftovers->has_cleaned && legacy == NULL) {
        /* The leftover proves that the recorded settings are not from before a reboot. */
        if (leftovers->has_changed_arp) {
            restore_arp(&leftovers->recorded);
        }
        leftovers_record(leftovers, &(struct footprint){0});
    }
    leftovers->has_cleaned = true;
    return true;
}

/* ---- life ---- */

struct leftovers *leftovers_new(struct control *control)
{
    struct leftovers *leftovers = mem_new(sizeof(*leftovers));
    leftovers->control = control;
    leftovers->path = mem_printf("%s/virtual-addresses", control->settings->data_dir);
    leftovers->is_shared = control->is_successor;
    leftovers->work.data = leftovers;
    load(leftovers->path, &leftovers->recorded);
    return leftovers;
}

void leftovers_free(struct leftovers *leftovers)
{
    footprint_deinit(&leftovers->recorded);
    footprint_deinit(&leftovers->candidates);
    mem_free(leftovers->path);
    mem_free(leftovers);
}
