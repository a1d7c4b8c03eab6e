/*
 * Encodes tables and reports, in network byte order. One function describes each layout for both
 * directions.
 */
#include "node/vip/steering/share_table.h"

#include "node/base/byte_order.h"
#include "node/base/check.h"

#include <string.h>

struct codec {
    uint8_t *bytes;
    size_t len;
    size_t at;
    bool writes;
    bool is_invalid;
};

static void code_bytes(struct codec *codec, void *value, size_t len)
{
    if (len > codec->len - codec->at) {
        codec->is_invalid = true;
        return;
    }
    uint8_t *wire = codec->bytes + codec->at;
    memcpy(codec->writes ? wire : value, codec->writes ? value : wire, len);
    codec->at += len;
}

/* The field has as many bytes as `max` needs. The result never exceeds `max`. */
static uint64_t code_number(struct codec *codec, uint64_t value, uint64_t max)
{
    uint8_t bytes[8];
    size_t len = sizeof(bytes) - (size_t)__builtin_clzll(max) / 8;
    put_be(bytes, value, len);
    code_bytes(codec, bytes, len);
    value = get_be(bytes, len);
    codec->is_invalid |= value > max;
    return MIN(value, max);
}

static void code_version(struct codec *codec, struct share_version *version)
{
    version->author = code_number(codec, version->author, UINT64_MAX);
    version->term = code_number(codec, version->term, UINT64_MAX);
    version->counter = code_number(codec, version->counter, UINT64_MAX);
}

static void code_address(struct codec *codec, struct addr *addr)
{
    if (code_number(codec, addr->sa.sa_family == AF_INET, 1) != 0) {
        addr->sa.sa_family = AF_INET;
        code_bytes(codec, &addr->in4.sin_addr, sizeof(addr->in4.sin_addr));
    } else if (code_number(codec, addr->sa.sa_family == AF_INET6, 1) != 0) {
        addr->sa.sa_family = AF_INET6;
        code_bytes(codec, &addr->in6.sin6_addr, sizeof(addr->in6.sin6_addr));
    }
}

static void code_port(struct codec *codec, struct steer_port *port)
{
    port->number = (uint16_t)code_number(codec, port->number, UINT16_MAX);
    enum { IS_UDP = 1, IS_RANGE = 2 };
    uint64_t flags =
        (port->protocol == IPPROTO_UDP ? IS_UDP : 0U) | (port->more != 0 ? IS_RANGE : 0U);
    flags = code_number(codec, flags, IS_UDP | IS_RANGE);
    port->protocol = (flags & IS_UDP) != 0 ? IPPROTO_UDP : IPPROTO_TCP;
    if ((flags & IS_RANGE) != 0) {
        port->more = (uint16_t)code_number(codec, port->more, UINT16_MAX);
        codec->is_invalid |= port->more == 0 || port->number + port->more > UINT16_MAX;
    }
}

static void code_buckets(struct codec *codec, struct bucket_set *set)
{
    code_bytes(codec, set->bytes, sizeof(set->bytes));
    codec->is_invalid |= set->bytes[STEER_REST / 8] > 1;
}

static void code_flag(struct codec *codec, bool *flag)
{
    *flag = code_number(codec, *flag, 1) != 0;
}

/* Release 0.5 ends its messages here, and ignores what follows. */
static bool has_more(const struct codec *codec)
{
    return codec->writes || codec->at < codec->len;
}

static void code_table_extension(struct codec *codec, struct share_table *table)
{
    code_flag(codec, &table->spread.is_by_client);
    code_flag(codec, &table->is_multipath);
    for (size_t i = 0; i < table->count; i++) {
        struct share_row *row = &table->rows[i];
        struct share_diagnosis *diagnosis = &row->diagnosis;
        code_flag(codec, &row->is_absent);
        code_flag(codec, &row->is_filtered);
        row->mtu = (uint16_t)code_number(codec, row->mtu, UINT16_MAX);
        diagnosis->symptom =
            (enum symptom)code_number(codec, diagnosis->symptom, SYMPTOM_COUNT - 1);
        diagnosis->percent = (uint8_t)code_number(codec, diagnosis->percent, 100);
        diagnosis->reduction = (uint8_t)code_number(codec, diagnosis->reduction, SHARE_STEPS);
        diagnosis->restraint = (enum share_restraint)code_number(codec, diagnosis->restraint,
                                                                 SHARE_RESTRAINT_COUNT - 1);
    }
}

static void code_table(struct codec *codec, struct share_table *table)
{
    struct steer_spread *spread = &table->spread;
    code_version(codec, &table->version);
    table->epoch = (uint32_t)code_number(codec, table->epoch, UINT32_MAX);
    spread->seed = (uint32_t)code_number(codec, spread->seed, UINT32_MAX);
    spread->port_count = (uint32_t)code_number(codec, spread->port_count, STEER_PORTS_MAX);
    for (size_t i = 0; i < spread->port_count; i++) {
        code_port(codec, &spread->ports[i]);
    }
    table->port_count = code_number(codec, table->port_count, STEER_PORTS_MAX);
    for (size_t i = 0; i < table->port_count; i++) {
        struct share_port *port = &table->ports[i];
        code_port(codec, &port->port);
        port->state = (enum share_state)code_number(codec, port->state, SHARE_STATE_COUNT - 1);
        port->node = code_number(codec, port->node, UINT64_MAX);
    }
    table->count = code_number(codec, table->count, SHARE_ROWS_MAX);
    for (size_t i = 0; i < table->count; i++) {
        struct share_row *row = &table->rows[i];
        row->id = code_number(codec, row->id, UINT64_MAX);
        code_address(codec, &row->addr);
        row->state = (enum share_state)code_number(codec, row->state, SHARE_STATE_COUNT - 1);
        code_port(codec, &row->port);
        row->weight = (uint32_t)code_number(codec, row->weight, UINT32_MAX);
        code_buckets(codec, &row->owns);
        code_buckets(codec, &row->keeps);
    }
    if (has_more(codec)) {
        code_table_extension(codec, table);
    }
}

static void code_rate(struct codec *codec, struct symptom_rate *rate)
{
    rate->trials = (uint16_t)code_number(codec, rate->trials, STEER_BUCKETS);
    rate->percent = (uint8_t)code_number(codec, rate->percent, 100);
}

static void code_health(struct codec *codec, struct share_health *health)
{
    health->mtu = (uint16_t)code_number(codec, health->mtu, UINT16_MAX);
    code_flag(codec, &health->is_filtered);
    code_flag(codec, &health->reaches_holder);
    code_port(codec, &health->holder_port);
    health->evidence.load = (uint8_t)code_number(codec, health->evidence.load, 100);
    for (size_t i = SYMPTOM_NONE + 1; i < SYMPTOM_COUNT; i++) {
        code_rate(codec, &health->evidence.measures[i].recent);
        code_rate(codec, &health->evidence.measures[i].longer);
    }
}

static void code_report(struct codec *codec, struct share_report *report)
{
    code_version(codec, &report->version);
    code_address(codec, &report->addr);
    report->weight = (uint32_t)code_number(codec, report->weight, UINT32_MAX);
    report->ports = code_number(codec, report->ports, UINT64_MAX);
    report->shards = code_number(codec, report->shards, UINT64_MAX);
    code_flag(codec, &report->has_address);
    code_flag(codec, &report->has_rules);
    code_flag(codec, &report->is_pausing);
    code_buckets(codec, &report->used);
    code_buckets(codec, &report->open);
    if (has_more(codec)) {
        code_health(codec, &report->health);
    }
}

/* The rows ascend, the author has one, and each bucket has exactly one owner, which keeps it. */
static bool is_consistent(const struct share_table *table)
{
    struct bucket_set owned = {0};
    size_t count = 0;
    uint64_t previous = 0;
    for (size_t i = 0; i < table->count; i++) {
        const struct share_row *row = &table->rows[i];
        struct bucket_set both = row->keeps;
        bucket_set_merge(&both, &row->owns);
        if (row->id <= previous || memcmp(&both, &row->keeps, sizeof(both)) != 0) {
            return false;
        }
        previous = row->id;
        bucket_set_merge(&owned, &row->owns);
        count += bucket_set_count(&row->owns);
    }
    return count == STEER_BUCKETS + 1 && bucket_set_count(&owned) == count &&
           share_table_find(table, table->version.author) != NULL;
}

size_t share_table_encode(const struct share_table *table, uint8_t out[SHARE_TABLE_BYTES_MAX])
{
    struct codec codec = {.len = SHARE_TABLE_BYTES_MAX, .writes = true};
    struct share_table copy = *table;
    codec.bytes = out;
    code_table(&codec, &copy);
    ASSERT(!codec.is_invalid);
    return codec.at;
}

int share_table_decode(const uint8_t *bytes, size_t len, struct share_table *ret_table)
{
    struct codec codec = {.bytes = unconst(bytes), .len = len};
    memset(ret_table, 0, sizeof(*ret_table));
    code_table(&codec, ret_table);
    return !codec.is_invalid && is_consistent(ret_table) ? RC_OK : RC_INVALID;
}

size_t share_report_encode(const struct share_report *report, uint8_t out[SHARE_REPORT_BYTES_MAX])
{
    struct codec codec = {.len = SHARE_REPORT_BYTES_MAX, .writes = true};
    struct share_report copy = *report;
    codec.bytes = out;
    code_report(&codec, &copy);
    ASSERT(!codec.is_invalid);
    return codec.at;
}

int share_report_decode(const uint8_t *bytes, size_t len, struct share_report *ret_report)
{
    struct codec codec = {.bytes = unconst(bytes), .len = len};
    memset(ret_report, 0, sizeof(*ret_report));
    code_report(&codec, ret_report);
    return codec.is_invalid ? RC_INVALID : RC_OK;
}
