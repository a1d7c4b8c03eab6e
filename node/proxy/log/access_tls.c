/*
 * TLS with clients in the access log: what a connection came to, with each of its requests, and
 * handshakes that came to nothing.
 */
#include "node/proxy/log/access_log.h"
#include "node/proxy/log/tls_info.h"

void access_tls_items(struct access_items *items, const struct client_tls *tls)
{
    struct tls_facts facts;
    char subject[ACCESS_SUBJECT_MAX + 1];
    tls_engine_facts(tls->engine, &facts);
    struct access_tls told = {
        .version = facts.version,
        .cipher = facts.cipher,
        .handshake_us = (uint32_t)MIN(tls->took_ns / 1000, (uint64_t)UINT32_MAX),
        .resumed = facts.resumed,
    };
    memcpy(told.alpn, facts.alpn, sizeof(told.alpn));
    access_item_put(items, ACCESS_ITEM_TLS, (const char *)&told, sizeof(told), sizeof(told));
    access_item_put(items, ACCESS_ITEM_TLS_NAME, tls->server_name, strlen(tls->server_name),
                    ACCESS_HOST_MAX);
    if (tls_engine_peer_subject(tls->engine, subject, sizeof(subject))) {
        access_item_put(items, ACCESS_ITEM_TLS_SUBJECT, subject, strlen(subject),
                        ACCESS_SUBJECT_MAX);
    }
}

void access_tls_failed(struct worker *worker, const struct shake_end *end, enum exchange_end who)
{
    uint64_t now_ns = uv_hrtime();
    struct access_record record = {
        .kind = ACCESS_TLS,
        .wait_us = ACCESS_TIME_NONE,
        .queue_us = ACCESS_TIME_NONE,
        .connect_us = ACCESS_TIME_NONE,
        .first_us = ACCESS_TIME_NONE,
        .total_us = end->start_ns != 0 && now_ns > end->start_ns ? (now_ns - end->start_ns) / 1000
                                                                 : ACCESS_TIME_NONE,
        .client = *end->client,
        .reason = (uint16_t)end->failure,
        .end = (uint8_t)who,
        .phase = ACCESS_PHASE_HANDSHAKE,
    };
    union {
        struct access_item align;
        char bytes[ACCESS_HOST_MAX + ACCESS_CAUSE_MAX + ADDR_TEXT_MAX + 64];
    } room;
    struct access_items items = {.bytes = room.bytes, .size = sizeof(room.bytes)};
    access_item_put(&items, ACCESS_ITEM_LISTENER, end->acceptor->text, strlen(end->acceptor->text),
                    ADDR_TEXT_MAX);
    if (end->server_name != NULL) {
        access_item_put(&items, ACCESS_ITEM_TLS_NAME, end->server_name, strlen(end->server_name),
                        ACCESS_HOST_MAX);
    }
    if (end->why != NULL) {
        access_item_put(&items, ACCESS_ITEM_CAUSE, end->why, strlen(end->why), ACCESS_CAUSE_MAX);
    }
    access_log_put(worker, 0, &record, &items);
}
