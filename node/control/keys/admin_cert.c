/*
 * Reads and writes the rows of the shared admin certificate. Before encryption, a value is
 * version (1) | certificate (PEM) | NUL | key (PEM).
 */
#include "node/control/keys/admin_cert.h"

#include "gossip/net/gossip_net.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/row_seal.h"
#include "node/control/module/module.h"
#include "node/tls/tls_cert.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FORMAT = 1, GENERATION_DIGITS = 8, ID_LEN = 8 + 1 + 16, DELETES_MAX = 64, RETRY_MS = 1000 };

struct cert_rows {
    const struct row *best;
    uint32_t generation;
    const struct row *live[DELETES_MAX];
    size_t count;
};

static bool collect_row(void *arg, const struct row *row)
{
    struct cert_rows *rows = arg;
    if (row->kind != ADMIN_CERT_ROW_KIND || !row_is_live(row) || row->id_len != ID_LEN) {
        return true;
    }
    char digits[GENERATION_DIGITS + 1] = "";
    memcpy(digits, row->id, GENERATION_DIGITS);
    uint32_t generation = (uint32_t)strtoul(digits, NULL, 16);
    const struct row *best = rows->best;
    bool is_older = best == NULL || row->hlc < best->hlc ||
                    (row->hlc == best->hlc && memcmp(row->id, best->id, ID_LEN) < 0);
    if (generation > rows->generation || (generation == rows->generation && is_older)) {
        rows->best = row;
        rows->generation = generation;
    }
    if (rows->count < DELETES_MAX) {
        rows->live[rows->count++] = row;
    }
    return true;
}

static void admin_cert_deinit(struct admin_cert *cert)
{
    MEM_FREE(cert->chain);
    secret_text_free(cert->key);
    cert->key = NULL;
}

/* Returns true if the row has another certificate. An unreadable row changes nothing. */
static bool read_row(struct admin_cert *cert, const struct row *row)
{
    const struct seal_row owner = {ADMIN_CERT_ROW_KIND, row->id, row->id_len};
    struct err_info err = {0};
    char pin[TLS_PIN_LEN + 1];
    struct opened_value opened =
        row_seal_read(cert->seal, &owner, row->value, row->value_len, &err);
    const char *plain = (const char *)opened.bytes; /* zeros follow, so both texts end */
    int rc = opened.rc;
    if (rc == RC_OK && (plain[0] != FORMAT || !tls_pin_of(plain + 1, pin))) {
        rc = err_set(&err, RC_UNSUPPORTED, "it has an unknown format");
    }
    bool differs = rc == RC_OK && strcmp(pin, cert->pin) != 0;
    if (differs) {
        admin_cert_deinit(cert);
        cert->chain = mem_strdup(plain + 1);
        cert->key = mem_strdup(plain + 2 + strlen(cert->chain));
        memcpy(cert->pin, pin, sizeof(pin));
    } else if (rc != RC_OK) {
        log_warn("cannot read the shared admin certificate", "reason=\"%s\"", err.text);
    }
    secret_free(opened.bytes, opened.len);
    return differs;
}

bool admin_cert_refresh(struct admin_cert *cert)
{
    if (!cert->is_stale) {
        return false;
    }
    struct cert_rows rows = {0};
    gossip_each_resident_row(cert->core, collect_row, &rows);
    cert->is_stale = false;
    cert->generation = rows.generation;
    return rows.best != NULL && read_row(cert, rows.best);
}

/* Returns the encrypted value of a new certificate, or NULL with err set. */
static uint8_t *generate_value(struct admin_cert *cert, const char *id, size_t *ret_len,
                               struct err_info *err)
{
    static const char *const names[] = {ADMIN_CERT_NAME};
    char *chain = NULL;
    char *key = NULL;
    if (tls_cert_generate(names, ARRAY_LEN(names), &chain, &key, err) != RC_OK) {
        return NULL;
    }
    char *plain = mem_printf("%c%s %s", FORMAT, chain, key);
    *ret_len = strlen(plain);
    plain[1 + strlen(chain)] = '\0';
    const struct seal_row owner = {ADMIN_CERT_ROW_KIND, id, ID_LEN};
    secret_text_free(key);
    mem_free(chain);
    return row_seal_take(cert->seal, &owner, plain, ret_len);
}

int admin_cert_rotate(struct admin_cert *cert, uint64_t *ret_write, struct err_info *err)
{
    struct cert_rows rows = {0};
    gossip_each_resident_row(cert->core, collect_row, &rows);
    char ids[1 + DELETES_MAX][ID_LEN + 1];
    (void)snprintf(ids[0], sizeof(ids[0]), "%08" PRIx32 "-%016" PRIx64, rows.generation + 1,
                   gossip_origin(cert->core).node);
    size_t len = 0;
    uint8_t *value = generate_value(cert, ids[0], &len, err);
    if (value == NULL) {
        return RC_UNSUPPORTED;
    }
    struct gossip_change changes[1 + DELETES_MAX] = {{.kind = ADMIN_CERT_ROW_KIND,
                                                      .flags = ROW_SECRET,
                                                      .id = ids[0],
                                                      .id_len = ID_LEN,
                                                      .value = value,
                                                      .value_len = len}};
    for (size_t i = 1; i <= rows.count; i++) {
        memcpy(ids[i], rows.live[i - 1]->id, ID_LEN);
        changes[i] = (struct gossip_change){
            .kind = ADMIN_CERT_ROW_KIND, .flags = ROW_TOMBSTONE, .id = ids[i], .id_len = ID_LEN};
    }
    int rc = gossip_write(cert->core, changes, 1 + rows.count, gossip_net_now(), ret_write, err);
    mem_free(value);
    return rc;
}

void admin_cert_ensure(struct admin_cert *cert)
{
    if (cert->generation != 0 || cert->is_stale || !gossip_writable(cert->core) ||
        (cert->attempt_ms != 0 && time_mono_ms() - cert->attempt_ms < RETRY_MS)) {
        return;
    }
    cert->attempt_ms = time_mono_ms();
    struct err_info err = {0};
    uint64_t write = 0;
    int rc = admin_cert_rotate(cert, &write, &err);
    if (rc != RC_OK && rc != RC_BUSY) {
        log_warn("cannot generate the shared admin certificate", "reason=\"%s\"", err.text);
    }
}

json_t *admin_cert_show(const struct admin_cert *cert)
{
    const struct tls_cert_source source = {.chain = cert->chain, .key = cert->key};
    struct tls_cert *parsed = NULL;
    struct err_info err = {0};
    if (cert->chain == NULL || tls_cert_load(&source, 1, &parsed, &err) != RC_OK) {
        return json_object();
    }
    const struct tls_cert_info *info = tls_cert_info(parsed);
    char expires[TIME_TEXT_MAX];
    json_t *json = json_pack("{s:s, s:s, s:s, s:s, s:s}", "name", ADMIN_CERT_NAME, "pin", cert->pin,
                             "fingerprint", info->fingerprint, "expires",
                             time_format_wall((uint64_t)info->not_after * 1000, expires),
                             "certificate", cert->chain);
    tls_cert_unref(parsed);
    return json;
}

static int admin_cert_on_start(struct control *control, struct err_info *err UNUSED)
{
    control->admin_cert = mem_new(sizeof(struct admin_cert));
    *control->admin_cert = (struct admin_cert){.core = control->core, .seal = control->seal};
    return RC_OK;
}

static void admin_cert_on_row_changed(void *self, const struct row *row UNUSED,
                                      const struct row *old UNUSED)
{
    ((struct admin_cert *)self)->is_stale = true;
}

static void admin_cert_on_free(void *self)
{
    admin_cert_deinit(self);
    mem_free(self);
}

MODULE(admin_cert) = {
    .start = admin_cert_on_start,
    .row_changed = admin_cert_on_row_changed,
    .free = admin_cert_on_free,
};
