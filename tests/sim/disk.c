/*
 * The simulated disk; see disk.h.
 */
#include "tests/sim/disk.h"

#include "node/base/check.h"
#include "node/base/mem.h"

#include <string.h>

enum { ORIGIN_KEY_LEN = sizeof(uint64_t) + sizeof(uint32_t) };

void disk_init(struct disk *disk, uint64_t id)
{
    *disk = (struct disk){.id = id, .generation = 1};
}

static void put_pages(struct gossip_page to[DISK_PAGES], const struct gossip_page *from,
                      size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (from[i].count != 0) {
            ASSERT(from[i].words[0] < DISK_PAGES);
            struct gossip_page *page = &to[from[i].words[0]];
            mem_free(unconst(page->words));
            page->words = mem_dup(from[i].words, from[i].count * sizeof(uint64_t));
            page->count = from[i].count;
        }
    }
}

static void free_pages(struct gossip_page pages[DISK_PAGES])
{
    for (size_t i = 0; i < DISK_PAGES; i++) {
        mem_free(unconst(pages[i].words));
        pages[i] = (struct gossip_page){0};
    }
}

void disk_downgrade(struct disk *disk)
{
    free_pages(disk->pages);
    disk->is_unverified = true;
}

void disk_drop_frontier(struct disk *disk)
{
    struct disk_frontier *front = NULL;
    struct disk_frontier *next_front = NULL;
    HASH_ITER (hh, disk->frontier, front, next_front) {
        HASH_DEL(disk->frontier, front);
        mem_free(front);
    }
    disk->floor = 0;
    disk->is_incomplete = true;
}

void disk_deinit(struct disk *disk)
{
    struct disk_row *row = NULL;
    struct disk_row *next_row = NULL;
    HASH_ITER (hh, disk->rows, row, next_row) {
        HASH_DEL(disk->rows, row);
        mem_free(row->row);
        mem_free(row);
    }
    disk_drop_frontier(disk);
    free_pages(disk->pages);
    struct disk_member *member = NULL;
    struct disk_member *next_member = NULL;
    HASH_ITER (hh, disk->members, member, next_member) {
        HASH_DEL(disk->members, member);
        mem_free(member);
    }
    *disk = (struct disk){0};
}

static unsigned key_put(uint8_t *out, uint16_t kind, const char *id, size_t id_len)
{
    out[0] = (uint8_t)(kind >> 8);
    out[1] = (uint8_t)kind;
    memcpy(out + 2, id, id_len);
    return (unsigned)id_len + 2;
}

static struct disk_row *row_find(const struct disk *disk, uint16_t kind, const char *id,
                                 size_t id_len)
{
    uint8_t key[2 + ROW_ID_MAX];
    unsigned len = key_put(key, kind, id, id_len);
    struct disk_row *row = NULL;
    HASH_FIND(hh, disk->rows, key, len, row);
    return row;
}

const struct row *disk_find(const struct disk *disk, uint16_t kind, const char *id, size_t id_len)
{
    const struct disk_row *row = row_find(disk, kind, id, id_len);
    return row != NULL ? row->row : NULL;
}

uint64_t disk_frontier(const struct disk *disk, struct origin origin)
{
    struct disk_frontier *front = NULL;
    HASH_FIND(hh, disk->frontier, &origin, ORIGIN_KEY_LEN, front);
    return front != NULL ? front->dot.seq : 0;
}

static void put_row(struct disk *disk, const struct row *row)
{
    struct disk_row *held = row_find(disk, row->kind, row->id, row->id_len);
    if ((row->flags & ROW_GONE) != 0) {
        if (held != NULL && row_compare(row, held->row) >= 0) {
            HASH_DEL(disk->rows, held);
            mem_free(held->row);
            mem_free(held);
        }
        return;
    }
    if (held == NULL) {
        held = mem_new(sizeof(*held));
        unsigned len = key_put(held->key, row->kind, row->id, row->id_len);
        HASH_ADD_KEYPTR(hh, disk->rows, held->key, len, held);
    } else if (row_compare(row, held->row) < 0) {
        return;
    }
    mem_free(held->row);
    held->row = row_copy(row, NULL, 0);
}

void disk_edit(struct disk *disk, const struct row *row, bool put)
{
    struct row removal = *row;
    removal.flags = ROW_GONE;
    removal.hlc = UINT64_MAX;
    put_row(disk, &removal);
    if (put) {
        put_row(disk, row);
    }
}

static void put_frontier(struct disk *disk, const struct dot *dot)
{
    struct disk_frontier *front = NULL;
    HASH_FIND(hh, disk->frontier, &dot->origin, ORIGIN_KEY_LEN, front);
    if (dot->seq == 0) {
        if (front != NULL) {
            HASH_DEL(disk->frontier, front);
            mem_free(front);
        }
        return;
    }
    if (front == NULL) {
        front = mem_new(sizeof(*front));
        front->dot = *dot;
        HASH_ADD(hh, disk->frontier, dot.origin, ORIGIN_KEY_LEN, front);
    }
    front->dot.seq = MAX(front->dot.seq, dot->seq);
}

static void put_member(struct disk *disk, const struct gossip_member *pub)
{
    struct disk_member *member = NULL;
    HASH_FIND(hh, disk->members, &pub->id, sizeof(pub->id), member);
    if (member == NULL) {
        member = mem_new(sizeof(*member));
        member->member.id = pub->id;
        HASH_ADD(hh, disk->members, member.id, sizeof(member->member.id), member);
    }
    member->member = *pub;
}

static void remove_member(struct disk *disk, uint64_t id)
{
    struct disk_member *member = NULL;
    HASH_FIND(hh, disk->members, &id, sizeof(id), member);
    if (member != NULL) {
        HASH_DEL(disk->members, member);
        mem_free(member);
    }
}

void disk_copy(const struct disk *from, struct disk *ret_to)
{
    disk_init(ret_to, from->id);
    ret_to->generation = from->generation;
    ret_to->incarnation = from->incarnation;
    ret_to->floor = from->floor;
    ret_to->is_incomplete = from->is_incomplete;
    ret_to->is_unverified = from->is_unverified;
    put_pages(ret_to->pages, from->pages, DISK_PAGES);
    for (const struct disk_row *row = from->rows; row != NULL; row = row->hh.next) {
        put_row(ret_to, row->row);
    }
    for (const struct disk_frontier *f = from->frontier; f != NULL; f = f->hh.next) {
        put_frontier(ret_to, &f->dot);
    }
    for (const struct disk_member *m = from->members; m != NULL; m = m->hh.next) {
        put_member(ret_to, &m->member);
    }
}

struct disk_batch *disk_batch_new(const struct gossip_batch *batch)
{
    struct disk_batch *copy = mem_new(sizeof(*copy));
    copy->rows = mem_array(batch->row_count, sizeof(*copy->rows));
    copy->row_count = batch->row_count;
    for (size_t i = 0; i < batch->row_count; i++) {
        copy->rows[i] = row_copy(batch->rows[i], NULL, 0);
    }
    copy->frontier = mem_dup(batch->frontier, batch->frontier_count * sizeof(struct dot));
    copy->frontier_count = batch->frontier_count;
    copy->members = mem_dup(batch->members, batch->member_count * sizeof(struct gossip_member));
    copy->member_count = batch->member_count;
    copy->forgotten = mem_dup(batch->forgotten, batch->forgotten_count * sizeof(uint64_t));
    copy->forgotten_count = batch->forgotten_count;
    copy->floor = batch->floor;
    copy->is_verified = batch->is_verified;
    put_pages(copy->pages, batch->pages, batch->page_count);
    copy->incarnation_limit = batch->incarnation_limit;
    copy->generation = batch->generation;
    return copy;
}

void disk_batch_free(struct disk_batch *batch)
{
    for (size_t i = 0; i < batch->row_count; i++) {
        mem_free(batch->rows[i]);
    }
    free_pages(batch->pages);
    mem_free(batch->rows);
    mem_free(batch->frontier);
    mem_free(batch->members);
    mem_free(batch->forgotten);
    mem_free(batch);
}

int disk_commit(struct disk *disk, const struct disk_batch *batch)
{
    for (size_t i = 0; i < batch->row_count; i++) {
        int rc = row_check(batch->rows[i], NULL);
        if (rc != RC_OK) {
            return rc;
        }
    }
    if (disk->full) {
        return RC_NO_SPACE;
    }
    for (size_t i = 0; i < batch->row_count; i++) {
        put_row(disk, batch->rows[i]);
    }
    for (size_t i = 0; i < batch->frontier_count; i++) {
        put_frontier(disk, &batch->frontier[i]);
    }
    for (size_t i = 0; i < batch->forgotten_count; i++) {
        remove_member(disk, batch->forgotten[i]);
    }
    for (size_t i = 0; i < batch->member_count; i++) {
        put_member(disk, &batch->members[i]);
    }
    put_pages(disk->pages, batch->pages, DISK_PAGES);
    disk->is_incomplete = disk->is_incomplete && !batch->is_verified;
    disk->is_unverified = disk->is_unverified && !batch->is_verified;
    disk->floor = MAX(disk->floor, batch->floor);
    disk->incarnation = MAX(disk->incarnation, batch->incarnation_limit);
    disk->generation = MAX(disk->generation, batch->generation);
    return RC_OK;
}

void disk_load(const struct disk *disk, struct gossip *core)
{
    struct err_info err = {.text = ""};
    int rc = RC_OK;
    for (const struct disk_row *row = disk->rows; row != NULL && rc == RC_OK; row = row->hh.next) {
        rc = gossip_load_row(core, row->row, &err);
    }
    for (const struct disk_frontier *f = disk->frontier; f != NULL && rc == RC_OK; f = f->hh.next) {
        rc = gossip_load_frontier(core, &f->dot, &err);
    }
    for (const struct disk_member *m = disk->members; m != NULL && rc == RC_OK; m = m->hh.next) {
        rc = gossip_load_member(core, &m->member, &err);
    }
    if (rc == RC_OK) {
        rc = gossip_load_floor(core, disk->floor, &err);
    }
    for (size_t i = 0; i < DISK_PAGES && rc == RC_OK; i++) {
        rc = disk->pages[i].count != 0 ? gossip_load_page(core, &disk->pages[i], &err) : RC_OK;
    }
    gossip_load_state(core, disk->is_unverified, disk->is_incomplete);
    ASSERT(rc == RC_OK);
}
