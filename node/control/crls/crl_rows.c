/*
 * Stores fetched lists. The rows SCOPE/SIGNER/DIGEST/COUNT/NUMBER have the parts of a list's DER;
 * COUNT and NUMBER are one hexadecimal digit each.
 */
#include "node/control/crls/crls_int.h"

#include "gossip/net/gossip_net.h"
#include "node/base/ascii.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/shared_value.h"
#include "node/base/timesrc.h"
#include "node/control/module/row_kinds.h"

#include <stdio.h>
#include <string.h>

enum {
    PART_BYTES = 192 * 1024,
    PARTS_MAX = (TLS_CRL_BYTES_MAX + PART_BYTES - 1) / PART_BYTES,
    HEX_LEN = 2 * SHA256_BYTES,
    SUFFIX_LEN = 2 * (1 + HEX_LEN) + 2 * 2,
    REWRITE_MS = 2000,  /* a write takes effect when it is durable */
    KEEP_MIN_MS = 5000, /* the rows of other nodes may arrive in any order */
};

_Static_assert(PARTS_MAX < 16, "one digit");

struct crl_key {
    struct tls_signer signer;
    uint8_t digest[SHA256_BYTES];
    uint8_t part_count;
};

struct stored_crl {
    struct crl_key key;
    struct tls_crl *list; /* NULL until all parts have arrived */
    uint8_t *der;         /* of those parts, until then */
    size_t size;
    unsigned parts;         /* a bit for each live row */
    bool is_own;            /* this node has fetched it, and has yet to store it */
    bool is_superseded;     /* another list of the account is a later version */
    uint64_t unused_ms;     /* since when; 0: it is in use */
    uint64_t next_write_ms; /* of its rows or their tombstones */
    UT_hash_handle hh;
};

/* ---- accounts ---- */

struct crl_account *crl_account_use(struct crls *crls, const char *name)
{
    struct crl_account *account = NULL;
    HASH_FIND_STR(crls->accounts, name, account);
    if (account == NULL) {
        size_t len = strlen(name);
        account = mem_new(sizeof(*account) + len + 1);
        memcpy(account->name, name, len + 1);
        account->rank = CRL_FETCHERS;
        HASH_ADD_KEYPTR(hh, crls->accounts, account->name, (unsigned)len, account);
    }
    return account;
}

static void stored_free(struct stored_crl *stored)
{
    shared_unref(stored->list);
    mem_free(stored->der);
    mem_free(stored);
}

void crl_account_free(struct crl_account *account)
{
    HASH_FREE_ALL(account->stored, stored_free);
    mem_free(account);
}

static struct stored_crl *use_stored(struct crl_account *account, const struct crl_key *key)
{
    struct stored_crl *stored = NULL;
    HASH_FIND(hh, account->stored, key, sizeof(*key), stored);
    if (stored == NULL) {
        stored = mem_new(sizeof(*stored));
        stored->key = *key;
        HASH_ADD(hh, account->stored, key, sizeof(*key), stored);
    }
    return stored;
}

static bool is_whole(const struct stored_crl *stored)
{
    return stored->parts == (1U << stored->key.part_count) - 1;
}

size_t crl_account_list_count(const struct crl_account *account)
{
    size_t count = 0;
    for (const struct stored_crl *at = account->stored; at != NULL; at = at->hh.next) {
        count += is_whole(at);
    }
    return count;
}

/* Takes the reference to the list. */
static void adopt(struct crls *crls, struct crl_account *account, struct stored_crl *stored,
                  struct tls_crl *list)
{
    for (struct stored_crl *other = account->stored; other != NULL; other = other->hh.next) {
        if (other->list != NULL) {
            other->is_superseded |= tls_crl_supersedes(list, other->list);
            stored->is_superseded |= tls_crl_supersedes(other->list, list);
        }
    }
    stored->list = list;
    stored->unused_ms = 0;
    MEM_FREE(stored->der);
    fetched_crl_add(crls->control->routing, account->name, list);
}

/* ---- rows that arrive ---- */

/* Returns false if the id is malformed. */
static bool read_id(const struct row *row, char ret_scope[ROW_ID_MAX + 1], struct crl_key *ret_key,
                    unsigned *ret_part)
{
    if (row->id_len < SUFFIX_LEN) {
        return false;
    }
    const char *suffix = row->id + row->id_len - SUFFIX_LEN;
    const char digits[] = {suffix[SUFFIX_LEN - 3], suffix[SUFFIX_LEN - 1]};
    uint8_t numbers = 0;
    if (!hex_decode(suffix + 1, ret_key->signer.bytes, SHA256_BYTES) ||
        !hex_decode(suffix + 2 + HEX_LEN, ret_key->digest, SHA256_BYTES) ||
        !hex_decode(digits, &numbers, 1)) {
        return false;
    }
    (void)snprintf(ret_scope, ROW_ID_MAX + 1, "%.*s", row->id_len - SUFFIX_LEN, row->id);
    ret_key->part_count = numbers >> 4;
    *ret_part = numbers & 15U;
    return *ret_part < ret_key->part_count && ret_key->part_count <= PARTS_MAX;
}

static void add_part(struct crls *crls, struct crl_account *account, struct stored_crl *stored,
                     unsigned part, const struct row *row)
{
    if (stored->der == NULL) {
        stored->der = mem_new((size_t)stored->key.part_count * PART_BYTES);
    }
    memcpy(stored->der + (size_t)part * PART_BYTES, row->value, row->value_len);
    if (part + 1 == stored->key.part_count) {
        stored->size = (size_t)part * PART_BYTES + row->value_len;
    }
    if (!is_whole(stored)) {
        return;
    }
    struct tls_crl *list = tls_crl_load(stored->der, stored->size, &stored->key.signer);
    if (list != NULL && memcmp(list->digest, stored->key.digest, SHA256_BYTES) == 0) {
        adopt(crls, account, stored, list);
    } else {
        log_warn("a stored CRL is damaged", "namespace=%s", account->name);
        shared_unref(list);
    }
}

void crl_rows_apply(struct crls *crls, const struct row *row)
{
    char scope[ROW_ID_MAX + 1];
    struct crl_key key;
    unsigned part = 0;
    if (!read_id(row, scope, &key, &part)) {
        return;
    }
    struct crl_account *account = crl_account_use(crls, scope);
    struct stored_crl *stored = use_stored(account, &key);
    if (!row_is_live(row) || row->value_len == 0 || row->value_len > PART_BYTES) {
        stored->parts &= ~(1U << part);
        stored->next_write_ms = time_mono_ms() + REWRITE_MS; /* its successor may be on its way */
    } else {
        stored->parts |= 1U << part;
        stored->is_own &= !is_whole(stored);
        if (stored->list == NULL) {
            add_part(crls, account, stored, part, row);
        }
    }
    if (stored->parts == 0 && stored->list == NULL) {
        HASH_DEL(account->stored, stored);
        stored_free(stored);
    }
}

/* ---- fetched lists ---- */

/* Whether the list has expired, and its CA has since published one for other certificates. A CA
 * that changes its distribution point would otherwise leave the old list behind for ever. */
static bool is_abandoned(const struct crl_account *account, const struct tls_crl *list)
{
    if (list->period.until_s > (int64_t)(time_wall_ms() / 1000)) {
        return false;
    }
    for (const struct stored_crl *at = account->stored; at != NULL; at = at->hh.next) {
        if (at->list != NULL && tls_crl_is_signed_by(at->list, &list->signer) &&
            !tls_crls_are_versions(at->list, list) &&
            at->list->period.from_s >= list->period.until_s) {
            return true;
        }
    }
    return false;
}

int crl_rows_offer(struct crls *crls, struct crl_account *account, struct tls_crl *list,
                   bool *ret_is_new, struct err_info *err)
{
    *ret_is_new = false;
    size_t count = 1;
    size_t bytes = list->size;
    bool is_known = false;
    for (const struct stored_crl *at = account->stored; at != NULL; at = at->hh.next) {
        if (at->list == NULL || at->is_superseded) {
            continue;
        }
        if (!tls_crls_are_versions(list, at->list)) {
            count++;
            bytes += at->list->size;
        } else if (tls_crl_compare(list, at->list) < 0) {
            return err_set(err, RC_INVALID,
                           "the list is older than the one that the cluster has, which stays");
        } else {
            is_known = tls_crl_compare(list, at->list) == 0;
        }
    }
    if (is_known || is_abandoned(account, list)) {
        return RC_OK;
    }
    if (list->period.from_s > (int64_t)(time_wall_ms() / 1000)) {
        return err_set(err, RC_INVALID, "the list is not valid yet; check the clocks");
    }
    if (count > SCOPE_CRLS_MAX || bytes > SCOPE_CRL_BYTES_MAX) {
        return err_set(err, RC_INVALID, "a namespace may have %d fetched lists with %d MiB in all",
                       (int)SCOPE_CRLS_MAX, SCOPE_CRL_BYTES_MAX >> 20);
    }
    struct crl_key key = {.signer = list->signer,
                          .part_count = (uint8_t)((list->size + PART_BYTES - 1) / PART_BYTES)};
    memcpy(key.digest, list->digest, SHA256_BYTES);
    struct stored_crl *stored = use_stored(account, &key);
    if (stored->list == NULL) {
        *ret_is_new = stored->is_own = true;
        stored->parts = 0; /* what is there may be damaged */
        stored->next_write_ms = 0;
        adopt(crls, account, stored, shared_ref(list));
    }
    return RC_OK;
}

/* ---- writing and removing ---- */

static void write_rows(struct crls *crls, const struct crl_account *account,
                       struct stored_crl *stored, bool deletes)
{
    static struct log_limit limit;
    char signer[HEX_LEN + 1] = "";
    char digest[HEX_LEN + 1] = "";
    (void)hex_encode(stored->key.signer.bytes, SHA256_BYTES, signer);
    (void)hex_encode(stored->key.digest, SHA256_BYTES, digest);
    uint8_t *der = deletes ? NULL : tls_crl_encode(stored->list);
    struct gossip_change rows[PARTS_MAX] = {0};
    size_t count = stored->key.part_count;
    for (size_t i = 0; i < count; i++) {
        rows[i].kind = CRL_ROW_KIND;
        rows[i].id = mem_printf("%s/%s/%s/%zx/%zx", account->name, signer, digest, count, i);
        rows[i].id_len = strlen(rows[i].id);
        rows[i].flags = deletes ? ROW_TOMBSTONE : 0;
        if (!deletes && i * PART_BYTES < stored->list->size) {
            rows[i].value = der + i * PART_BYTES;
            rows[i].value_len = MIN(stored->list->size - i * PART_BYTES, (size_t)PART_BYTES);
        }
    }
    struct err_info err = {0};
    uint32_t suppressed = 0;
    int rc = gossip_write(crls->control->core, rows, count, gossip_net_now(), &(uint64_t){0}, &err);
    if (rc != RC_OK && rc != RC_BUSY && log_limit_pass(&limit, 1, &suppressed)) {
        log_warn("cannot store or remove a CRL", "namespace=%s reason=\"%s\" more=%u",
                 account->name, err.text, suppressed);
    }
    stored->next_write_ms = time_mono_ms() + REWRITE_MS;
    for (size_t i = 0; i < count; i++) {
        mem_free(unconst(rows[i].id));
    }
    mem_free(der);
}

static bool has_stored_successor(const struct crl_account *account, const struct tls_crl *list)
{
    for (const struct stored_crl *at = account->stored; at != NULL; at = at->hh.next) {
        if (at->list != NULL && is_whole(at) && tls_crl_supersedes(at->list, list)) {
            return true;
        }
    }
    return false;
}

/* How long the rows stay after their last use. A route that is deleted and applied again in the
 * meantime needs no CRL server, and gets no older list. */
static uint64_t keep_ms(const struct crl_account *account, const struct crl_scope *scope,
                        const struct stored_crl *stored)
{
    if (stored->list != NULL && stored->is_superseded &&
        has_stored_successor(account, stored->list)) {
        return KEEP_MIN_MS;
    }
    if (stored->list == NULL || stored->is_superseded || scope == NULL ||
        scope->last_interval_ms == 0) {
        return CRL_INTERVAL_MS;
    }
    return MIN(MAX(scope->last_interval_ms, (uint64_t)KEEP_MIN_MS), (uint64_t)CRL_INTERVAL_MS);
}

void crl_rows_maintain(struct crls *crls, struct crl_account *account, bool may_write)
{
    struct routing *routing = crls->control->routing;
    const struct crl_scope *scope = crl_scope_find(routing, account->name);
    uint64_t now_ms = time_mono_ms();
    struct stored_crl *stored, *next;
    HASH_ITER (hh, account->stored, stored, next) {
        bool is_needed = stored->list != NULL && !stored->is_superseded && scope != NULL &&
                         crl_scope_trusts(scope, &stored->key.signer) &&
                         !is_abandoned(account, stored->list);
        bool writes = may_write && now_ms >= stored->next_write_ms;
        if (is_needed) {
            stored->unused_ms = 0;
            if (writes && !is_whole(stored) && (stored->is_own || account->rank == 0)) {
                write_rows(crls, account, stored, false);
            }
        } else if (stored->parts == 0) {
            fetched_crl_remove(routing, account->name, stored->list);
            ASSERT(account->stored != NULL);
            HASH_DEL(account->stored, stored);
            stored_free(stored);
        } else if (stored->unused_ms == 0) {
            stored->unused_ms = now_ms;
        } else if (writes && account->rank == 0 &&
                   now_ms >= stored->unused_ms + keep_ms(account, scope, stored)) {
            write_rows(crls, account, stored, true);
        }
    }
}
