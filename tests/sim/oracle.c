/*
 * The simulator's knowledge of what was written; see oracle.h.
 */
#include "tests/sim/oracle.h"

#include "node/base/mem.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* Keys of the hash tables must have no padding, so they are built in bytes. */
enum { DOT_KEY_LEN = 20 };

void oracle_init(struct oracle *oracle)
{
    *oracle = (struct oracle){.fault = ""};
}

void oracle_deinit(struct oracle *oracle)
{
    struct oracle_write *write = NULL;
    struct oracle_write *next_write = NULL;
    HASH_ITER (hh, oracle->writes, write, next_write) {
        HASH_DEL(oracle->writes, write);
        mem_free(unconst(write->hh.key));
        mem_free(write);
    }
    struct oracle_step *step = NULL;
    struct oracle_step *next_step = NULL;
    HASH_ITER (hh, oracle->steps, step, next_step) {
        HASH_DEL(oracle->steps, step);
        mem_free(unconst(step->hh.key));
        mem_free(step);
    }
    struct oracle_key *key = NULL;
    struct oracle_key *next_key = NULL;
    HASH_ITER (hh, oracle->keys, key, next_key) {
        HASH_DEL(oracle->keys, key);
        mem_free(unconst(key->hh.key));
        mem_free(key);
    }
}

void oracle_fail(struct oracle *oracle, const char *fmt, ...)
{
    if (oracle->fault[0] == '\0') {
        va_list args;
        va_start(args, fmt);
        (void)vsnprintf(oracle->fault, sizeof(oracle->fault), fmt, args); /* may be cut */
        va_end(args);
    }
}

static void dot_key(const struct dot *dot, uint8_t out[DOT_KEY_LEN])
{
    memcpy(out, &dot->origin.node, 8);
    memcpy(out + 8, &dot->origin.generation, 4);
    memcpy(out + 12, &dot->seq, 8);
}

struct oracle_write *oracle_find(const struct oracle *oracle, const struct dot *dot)
{
    uint8_t key[DOT_KEY_LEN];
    dot_key(dot, key);
    struct oracle_write *write = NULL;
    HASH_FIND(hh, oracle->writes, key, DOT_KEY_LEN, write);
    return write;
}

/* ---- who knew whom ---- */

static struct oracle_step *step_find(const struct oracle *oracle, const struct dot *dot)
{
    uint8_t key[DOT_KEY_LEN];
    dot_key(dot, key);
    struct oracle_step *step = NULL;
    HASH_FIND(hh, oracle->steps, key, DOT_KEY_LEN, step);
    return step;
}

void oracle_written(struct oracle *oracle, const struct row *row, const struct row *held)
{
    struct oracle_step *step = step_find(oracle, &row->dot);
    if (step == NULL) {
        step = mem_new(sizeof(*step));
        uint8_t *key = mem_new(DOT_KEY_LEN);
        dot_key(&row->dot, key);
        HASH_ADD_KEYPTR(hh, oracle->steps, key, DOT_KEY_LEN, step);
    }
    /* Anew when the number is: the write that had it was lost before anybody knew it. */
    step->over = held != NULL ? held->dot : (struct dot){.seq = 0};
    step->may_go = false;
}

/* Bounded: a number that was lost and given again may close a circle. */
static bool descends(const struct oracle *oracle, const struct row *row, const struct dot *from)
{
    const struct oracle_step *step = step_find(oracle, &row->dot);
    for (unsigned left = HASH_COUNT(oracle->steps); left > 0 && step != NULL; left--) {
        if (step->over.seq == from->seq && origin_compare(step->over.origin, from->origin) == 0) {
            return true;
        }
        step = step_find(oracle, &step->over);
    }
    return false;
}

bool oracle_told(struct oracle *oracle, const struct row *lost, const struct row *won)
{
    struct oracle_step *step = step_find(oracle, &lost->dot);
    if (step == NULL || row_compare(lost, won) >= 0) {
        oracle_fail(oracle, "told of a write of %.*s that did not lose", lost->id_len, lost->id);
        return false;
    }
    step->may_go = true;
    return descends(oracle, won, &lost->dot);
}

void oracle_check_replaced(struct oracle *oracle, const struct row *old, const char *name)
{
    const struct oracle_step *step = step_find(oracle, &old->dot);
    if (step != NULL && !step->may_go) {
        oracle_fail(oracle,
                    "%s: a version of %.*s is gone that no later writer has seen, and nobody was "
                    "told",
                    name, old->id_len, old->id);
    }
}

/* ---- what is durable ---- */

void oracle_skipped(struct oracle *oracle, const struct dot *dot)
{
    struct oracle_write *write = oracle_find(oracle, dot);
    if (write != NULL) {
        HASH_DEL(oracle->writes, write);
        mem_free(unconst(write->hh.key));
        mem_free(write);
    }
}

void oracle_durable(struct oracle *oracle, const struct row *row, bool known)
{
    const struct oracle_step *step = step_find(oracle, &row->dot);
    struct oracle_step *over = step != NULL ? step_find(oracle, &step->over) : NULL;
    if (over != NULL) {
        over->may_go = true;
    }
    uint8_t stamp[ROW_STAMP_LEN];
    row_stamp(row, stamp);
    struct oracle_write *write = oracle_find(oracle, &row->dot);
    if (write != NULL) {
        if (memcmp(write->stamp, stamp, sizeof(stamp)) == 0) {
            return;
        }
        if (known) {
            oracle_fail(oracle, "write %llx/%u/%llu names two values (%.*s and %.*s)",
                        (unsigned long long)row->dot.origin.node, row->dot.origin.generation,
                        (unsigned long long)row->dot.seq, write->id_len, write->id, row->id_len,
                        row->id);
            return;
        }
        /* The first one was lost with its only disk: its number is free. */
        oracle_skipped(oracle, &row->dot);
    }
    write = mem_new(sizeof(*write));
    write->dot = row->dot;
    write->kind = row->kind;
    write->id_len = row->id_len;
    write->live = row_is_live(row);
    memcpy(write->id, row->id, row->id_len);
    memcpy(write->stamp, stamp, sizeof(stamp));
    uint8_t *key = mem_new(DOT_KEY_LEN);
    dot_key(&row->dot, key);
    HASH_ADD_KEYPTR(hh, oracle->writes, key, DOT_KEY_LEN, write);
}

static struct oracle_key *key_get(struct oracle *oracle, const struct row *row)
{
    uint8_t bytes[2 + ROW_ID_MAX];
    memcpy(bytes, &row->kind, 2);
    memcpy(bytes + 2, row->id, row->id_len);
    unsigned len = row->id_len + 2U;
    struct oracle_key *key = NULL;
    HASH_FIND(hh, oracle->keys, bytes, len, key);
    if (key == NULL) {
        key = mem_new(sizeof(*key));
        key->kind = row->kind;
        key->id_len = row->id_len;
        memcpy(key->id, row->id, row->id_len);
        uint8_t *name = mem_dup(bytes, len);
        HASH_ADD_KEYPTR(hh, oracle->keys, name, len, key);
    }
    return key;
}

void oracle_better(uint8_t best[ROW_STAMP_LEN], const struct row *row)
{
    if (row != NULL) {
        uint8_t stamp[ROW_STAMP_LEN];
        row_stamp(row, stamp);
        if (memcmp(stamp, best, ROW_STAMP_LEN) > 0) {
            memcpy(best, stamp, ROW_STAMP_LEN);
        }
    }
}

void oracle_acknowledged(struct oracle *oracle, const struct row *row)
{
    oracle_better(key_get(oracle, row)->required, row);
}

uint64_t oracle_hlc(const uint8_t stamp[ROW_STAMP_LEN])
{
    uint64_t hlc = 0;
    for (int i = 0; i < 8; i++) {
        hlc = hlc << 8 | stamp[i];
    }
    return hlc;
}

const struct oracle_write *oracle_forgotten(const struct oracle *oracle,
                                            const struct oracle_key *key,
                                            const uint8_t stamp[ROW_STAMP_LEN],
                                            const struct oracle_write *after)
{
    const struct oracle_write *write = after != NULL ? after->hh.next : oracle->writes;
    for (; write != NULL; write = write->hh.next) {
        if (!write->live && write->kind == key->kind && write->id_len == key->id_len &&
            memcmp(write->id, key->id, key->id_len) == 0 &&
            memcmp(write->stamp, stamp, ROW_STAMP_LEN) >= 0 &&
            (oracle_is_collected(oracle, key->kind) || oracle_hlc(write->stamp) <= oracle->floor)) {
            return write;
        }
    }
    return NULL;
}

void oracle_check_frontier(struct oracle *oracle, const struct gossip *core, const char *name)
{
    for (const struct oracle_write *write = oracle->writes; write != NULL; write = write->hh.next) {
        if (gossip_frontier_of(core, write->dot.origin) < write->dot.seq) {
            continue;
        }
        uint8_t held[ROW_STAMP_LEN] = {0};
        oracle_better(held, gossip_find(core, write->kind, write->id, write->id_len));
        struct oracle_key key = {.kind = write->kind, .id_len = write->id_len};
        memcpy(key.id, write->id, write->id_len);
        if (memcmp(held, write->stamp, sizeof(held)) < 0 &&
            oracle_forgotten(oracle, &key, write->stamp, NULL) == NULL) {
            oracle_fail(oracle, "%s: its frontier covers %llx/%u/%llu of %.*s, which it lacks",
                        name, (unsigned long long)write->dot.origin.node,
                        write->dot.origin.generation, (unsigned long long)write->dot.seq,
                        write->id_len, write->id);
            return;
        }
    }
}

struct check {
    struct oracle *oracle;
    const char *name;
};

static bool check_written(void *arg, const struct row *row)
{
    struct check *check = arg;
    const struct oracle_write *write = oracle_find(check->oracle, &row->dot);
    uint8_t stamp[ROW_STAMP_LEN];
    row_stamp(row, stamp);
    if (write == NULL || memcmp(write->stamp, stamp, sizeof(stamp)) != 0) {
        oracle_fail(check->oracle, "%s holds a version of %.*s that nobody made durable",
                    check->name, row->id_len, row->id);
        return false;
    }
    return true;
}

/* A collected deletion must still win against every version that its writer had seen. */
static bool was_deleted(const struct oracle *oracle, const struct oracle_key *key,
                        const struct row *row)
{
    const struct oracle_write *write = NULL;
    while ((write = oracle_forgotten(oracle, key, key->required, write)) != NULL) {
        if (memcmp(write->stamp, key->required, ROW_STAMP_LEN) == 0 &&
            descends(oracle, &(struct row){.dot = write->dot}, &row->dot)) {
            return true;
        }
    }
    return false;
}

void oracle_check_required(struct oracle *oracle, const struct gossip *core, const char *name)
{
    for (const struct oracle_key *key = oracle->keys; key != NULL; key = key->hh.next) {
        const struct row *row = gossip_find(core, key->kind, key->id, key->id_len);
        uint8_t held[ROW_STAMP_LEN] = {0};
        oracle_better(held, row);
        bool in_force = row != NULL && row_is_live(row) &&
                        (!oracle_is_collected(oracle, key->kind) || was_deleted(oracle, key, row));
        if (memcmp(held, key->required, sizeof(held)) < 0 &&
            (in_force || oracle_forgotten(oracle, key, key->required, NULL) == NULL)) {
            oracle_fail(oracle, "%s lacks an acknowledged write of %.*s: holds %s", name,
                        key->id_len, key->id,
                        row == NULL         ? "nothing"
                        : !row_is_live(row) ? "an older deletion"
                                            : "an older version");
            return;
        }
    }
    struct check check = {oracle, name};
    gossip_each_row(core, check_written, &check);
}
