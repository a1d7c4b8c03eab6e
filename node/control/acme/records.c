/*
 * The replicated state of ACME.
 */
#include "node/control/acme/acme.h"

#include "gossip/net/gossip_net.h"
#include "node/base/host_address.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/row_seal.h"
#include "node/control/dns/dns_zones.h"
#include "node/control/writes/writes.h"
#include "node/proxy/worker/proxy_challenges.h"

/* TLS-ALPN-01 asks for an IP address by its name in reverse DNS (RFC 8738 section 6). */
static void set_server_name(struct proxy_challenge *item)
{
    struct addr address;
    if (!host_address_parse(item->host, &address)) {
        return;
    }
    const struct cidr ip = cidr_of_addr(&address);
    char *end = item->host;
    for (size_t i = ip.len; i-- > 0;) {
        end += ip.len == 4 ? snprintf(end, 5, "%u.", ip.addr[i])
                           : snprintf(end, 5, "%x.%x.", ip.addr[i] & 15U, ip.addr[i] / 16U);
    }
    (void)snprintf(end, 16, "%s.arpa", ip.len == 4 ? "in-addr" : "ip6");
}

void records_publish(const struct acme_records *records)
{
    if (records->proxy == NULL) {
        return;
    }
    struct proxy_challenge *items =
        mem_array(json_object_size(records->subsets[RECORDS_CHALLENGED]) + 1, sizeof(*items));
    size_t count = 0;
    const char *id;
    json_t *record;
    json_object_foreach(records->subsets[RECORDS_CHALLENGED], id, record)
    {
        const json_t *challenge = json_object_get(record, "challenge");
        const struct tls_cert_source source = {.chain = text_at(challenge, "chain"),
                                               .key = text_at(challenge, "key")};
        struct proxy_challenge item = {0};
        struct err_info err = {0};
        (void)snprintf(item.host, sizeof(item.host), "%s", text_at(record, "host"));
        (void)snprintf(item.key_authorization, sizeof(item.key_authorization), "%s",
                       text_at(challenge, "keyAuthorization"));
        if (source.chain[0] != '\0') {
            set_server_name(&item);
        }
        if (source.chain[0] == '\0' || tls_cert_load(&source, 1, &item.cert, &err) == RC_OK) {
            items[count++] = item;
        }
    }
    if (records->check_response[0] != '\0') {
        items[count] = (struct proxy_challenge){.host = "*"};
        memcpy(items[count++].key_authorization, records->check_response,
               sizeof(records->check_response));
    }
    proxy_set_challenges(records->proxy, items, count);
    mem_free(items);
}

static json_t *unseal(struct row_seal *seal, const struct row *row)
{
    const struct seal_row owner = {ACME_ROW_KIND, row->id, row->id_len};
    struct opened_value plain = row_seal_read(seal, &owner, row->value, row->value_len, NULL);
    json_t *record = plain.rc == RC_OK ? json_loads((const char *)plain.bytes, 0, NULL) : NULL;
    secret_free(plain.bytes, plain.len);
    return record;
}

static void set_member(json_t *set, const char *id, json_t *record)
{
    if (json_is_object(record)) {
        (void)json_object_set(set, id, record);
    } else {
        (void)json_object_del(set, id);
    }
}

void records_apply(struct acme_records *records, const char *id, const struct row *row)
{
    json_t *record = row_is_live(row) ? unseal(records->control->seal, row) : NULL;
    bool had_challenge = field_exists(records->subsets[RECORDS_CHALLENGED], id);
    const bool belongs[RECORD_SUBSETS] = {
        [RECORDS_CHALLENGED] = field_exists(record, "challenge"),
        [RECORDS_CACHED] = (uint64_t)integer_at(record, "cached.until") > time_wall_ms(),
        [RECORDS_COMMAND_OUTPUT] = field_exists(record, "commandOutput"),
        [RECORDS_WILDCARDS] = text_at(record, "host")[0] == '*',
        [RECORDS_TXT] = record_key(id, ACME_TXT_PREFIX) != NULL,
        [RECORDS_LIMITS] =
            record_key(id, ACME_QUOTA_PREFIX) != NULL || record_key(id, ACME_LIMIT_PREFIX) != NULL,
        [RECORDS_ROOTS] = record_key(id, ACME_ROOT_PREFIX) != NULL,
    };
    set_member(records->by_id, id, record);
    for (size_t i = 0; i < RECORD_SUBSETS; i++) {
        set_member(records->subsets[i], id, belongs[i] ? record : NULL);
    }
    if (belongs[RECORDS_TXT]) {
        bool is_own = value_at(record, "destination.dnsZone") != NULL;
        dns_zones_set_text(records->control->dns_zones, id, is_own ? text_at(record, "name") : NULL,
                           text_at(record, "value"));
    }
    json_decref(record);
    if (had_challenge || belongs[RECORDS_CHALLENGED]) {
        records_publish(records); /* before this node acknowledges the row */
    }
}

static struct gossip_change seal_record(struct row_seal *seal, const char *id, const json_t *record)
{
    struct gossip_change change = {
        .kind = ACME_ROW_KIND, .flags = ROW_TOMBSTONE, .id = id, .id_len = strlen(id)};
    if (json_is_null(record)) {
        return change;
    }
    const struct seal_row owner = {ACME_ROW_KIND, id, change.id_len};
    size_t len = json_dumpb(record, NULL, 0, JSON_COMPACT);
    char *plain = mem_new(len);
    change.value_len = json_dumpb(record, plain, len, JSON_COMPACT);
    change.value = row_seal_take(seal, &owner, plain, &change.value_len);
    change.flags = ROW_SECRET;
    return change;
}

int records_write(const struct acme_records *records, json_t *changes, admin_done done, void *arg)
{
    struct control *control = records->control;
    struct gossip_change *rows = mem_array(json_object_size(changes), sizeof(*rows));
    size_t count = 0;
    const char *id;
    json_t *record;
    json_object_foreach(changes, id, record)
    {
        rows[count++] = seal_record(control->seal, id, record);
    }
    struct err_info err = {0};
    uint64_t token = 0;
    int rc = gossip_write(control->core, rows, count, gossip_net_now(), &token, &err);
    if (rc == RC_OK) {
        write_track(control, token, ADMIN_ACK_RUNNING, done, arg);
    }
    for (size_t i = 0; i < count; i++) {
        mem_free(unconst(rows[i].value));
    }
    mem_free(rows);
    json_decref(changes);
    return rc;
}
