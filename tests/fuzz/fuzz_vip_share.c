/* unit: node_vip */
/*
 * Bucket tables and reports, behind their seal. The input is a series of records: an operation, a
 * node, a length of two bytes, and a body. The table must stay valid whatever arrives.
 */
#include "node/base/byte_order.h"
#include "node/base/check.h"
#include "node/vip/steering/share.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { OP_MESSAGE, OP_TABLE, OP_REPORT, OP_HOLDER, OP_PROBE, OP_COUNT };

static void check_message(void *ctx UNUSED, uint64_t to UNUSED, const uint8_t *bytes, size_t len)
{
    ASSERT(len <= SHARE_MESSAGE_MAX && share_message_key(bytes, len) == 1);
}

/* Tables and reports also arrive directly, because no mutation would match a digest or version. */
static void feed(struct sharing *share, const uint8_t *record, size_t len, uint64_t now_ms)
{
    const uint8_t *body = record + 4;
    uint64_t node = record[1] + 2U;
    int op = record[0] % OP_COUNT;
    struct share_table table;
    struct share_report report;
    if (op == OP_MESSAGE) {
        (void)share_message_key(body, len);
        share_message(share, node, body, len, now_ms);
    } else if (op == OP_TABLE && share_table_decode(body, len, &table) == RC_OK) {
        share->local.holder = table.version.author;
        share_adopt(share, &table, now_ms);
    } else if (op == OP_REPORT && share_report_decode(body, len, &report) == RC_OK) {
        report.version = share->table.version;
        share_take_report(share, node, &report, now_ms);
        if (node % 8 == 7) {
            share->local.health = report.health;
        }
    } else if (op == OP_HOLDER) {
        share_take(share, node, (enum share_handover)(len % 3), now_ms);
        share->local.holder = share->self;
    } else if (op == OP_PROBE) {
        const struct steer_verdict verdict = {.path = (enum steer_path)((len + 3) % 4),
                                              .works = {len < 4}};
        share_probed(share, node, &verdict, now_ms);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct sharing share = {
        .self = 1,
        .key = 1,
        .send = check_message,
        .local = {.offer = {.is_shared = true,
                            .weight = 1,
                            .spread = {.port_count = 1, .ports = {{80, IPPROTO_TCP, 0}}}},
                  .holder = 2,
                  .has_rules = true}};
    for (uint64_t now_ms = 1000; size >= 4; now_ms += 100) {
        size_t len = MIN((size_t)get_be16(data + 2), size - 4);
        uint8_t bytes[SHARE_TABLE_BYTES_MAX];
        struct share_table back;
        feed(&share, data, len, now_ms);
        share_tick(&share, now_ms);
        share_flush(&share, now_ms);
        ASSERT(share.table.count == 0 ||
               share_table_decode(bytes, share_table_encode(&share.table, bytes), &back) == RC_OK);
        data += 4 + len;
        size -= 4 + len;
    }
    return 0;
}
