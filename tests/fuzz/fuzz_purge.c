/* unit: node_control */
/*
 * Purge requests and their rows. Each input is tried as the JSON of a request, which must survive a
 * row unchanged, and as a row's value, which the next version of the row must account for.
 */
#include "admin/server/handlers/purge_request.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/control/purge/purge_int.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_request(const uint8_t *data, size_t size)
{
    json_t *body = json_loadb((const char *)data, size, JSON_ALLOW_NUL, NULL);
    struct purge_request request;
    struct err_info err = {0};
    if (purge_request_read(body, &request, &err) == RC_OK) {
        Skein__Rows__PurgeBatch batch = SKEIN__ROWS__PURGE_BATCH__INIT;
        batch.purges = request.purges;
        batch.n_purges = request.count;
        size_t len = 0;
        uint8_t *value = purge_row_encode(&batch, NULL, true, &len);
        Skein__Rows__PurgeBatch *decoded = purge_row_decode(value, len);
        ASSERT(decoded != NULL && decoded->n_purges == request.count);
        for (size_t i = 0; i < request.count; i++) {
            struct proxy_purge purge = purge_batch_at(decoded, i);
            ASSERT(purge.kind == request.purges[i]->kind);
            ASSERT(purge.value == NULL || strcmp(purge.value, request.purges[i]->value) == 0);
        }
        purge_row_free(decoded);
        mem_free(value);
    } else {
        ASSERT(err.text[0] != '\0');
    }
    purge_request_deinit(&request);
    json_decref(body);
}

/* Whether a node that missed version `seq` of the row would purge the scope. */
static bool covers(const Skein__Rows__PurgeBatch *batch, const char *scope, uint64_t seq)
{
    bool found = batch->unlisted_seq >= seq;
    for (size_t i = 0; i < batch->n_overwritten; i++) {
        const char *name = batch->overwritten[i]->namespace_;
        found = found || (batch->overwritten[i]->seq >= seq &&
                          (name == NULL || strcmp(name, scope != NULL ? scope : "") == 0));
    }
    return found;
}

static void check_row(const uint8_t *data, size_t size)
{
    char id[PURGE_ROW_ID_MAX];
    const struct dot write = {{7, 1}, UINT64_MAX};
    const struct row row = {.id = id,
                            .id_len = (uint16_t)purge_row_id(write.origin, 3, id),
                            .value = data,
                            .value_len = (uint32_t)size,
                            .vector = &write,
                            .vector_len = 1};
    const Skein__Rows__PurgeBatch empty = SKEIN__ROWS__PURGE_BATCH__INIT;
    size_t len = 0;
    uint8_t *value = purge_row_encode(&empty, &row, true, &len);
    Skein__Rows__PurgeBatch *next = purge_row_decode(value, len);
    Skein__Rows__PurgeBatch *batch = purge_row_decode(data, size);
    ASSERT(next != NULL && covers(next, batch != NULL ? batch->namespace_ : NULL, write.seq));
    for (size_t i = 0; batch != NULL && i < batch->n_overwritten; i++) {
        ASSERT(covers(next, batch->overwritten[i]->namespace_, batch->overwritten[i]->seq));
    }
    for (size_t i = 0; batch != NULL && i < batch->n_purges; i++) {
        struct proxy_purge purge = purge_batch_at(batch, i);
        ASSERT(purge.kind <= PROXY_PURGE_TAG);
        ASSERT(purge.kind == PROXY_PURGE_ALL || purge.value != NULL);
        ASSERT(purge.kind == PROXY_PURGE_ALL || purge.kind == PROXY_PURGE_TAG ||
               purge.host != NULL);
    }
    purge_row_free(batch);
    purge_row_free(next);
    mem_free(value);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    check_request(data, size);
    check_row(data, size);
    return 0;
}
