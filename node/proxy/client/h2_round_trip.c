/*
 * The round trip to an HTTP/2 client, by which the windows of its uploads grow.
 *
 * Behind a relaying node or another TCP proxy, the kernel knows only the way to that proxy. A late
 * acknowledgement of SETTINGS suggests such a case. The client may just have been busy, so PINGs
 * then repeat the measurement during uploads, and the shortest time counts.
 */
#include "node/proxy/client/h2_int.h"
#include "node/proxy/io/round_trip.h"

enum { US_PER_MS = 1000, TOLERANCE_US = 3000, ECHO_MAX_MS = 60000 };

static const uint8_t ping_payload[8] = "latency";

static uint32_t finish_echo_us(struct h2 *h2)
{
    uint64_t elapsed_ms = worker_now(h2->mux.worker) - h2->echo_sent_ms;
    h2->echo_sent_ms = 0;
    return (uint32_t)MIN(elapsed_ms, (uint64_t)ECHO_MAX_MS) * US_PER_MS;
}

void h2_round_trip_settings_ack(struct h2 *h2)
{
    h2->echo_us = finish_echo_us(h2); /* nghttp2 refuses a second acknowledgement */
    h2->mux.windows.measure_at_ns = 0;
}

bool h2_round_trip_ping_ack(struct h2 *h2, const nghttp2_ping *ping)
{
    if (memcmp(ping->opaque_data, ping_payload, sizeof(ping_payload)) != 0) {
        return false;
    }
    if (h2->echo_sent_ms != 0 && h2->echo_us != 0) {
        uint32_t echo_us = finish_echo_us(h2);
        h2->echo_us = MIN(h2->echo_us, echo_us);
        if (!h2->echo_confirmed) {
            h2->echo_confirmed = true;
            h2->mux.windows.measure_at_ns = 0;
        }
    }
    return true;
}

uint32_t h2_round_trip_us(const struct client_mux *mux)
{
    struct client *client = client_of_conn(mux->conn);
    struct h2 *h2 = client->h2;
    uint32_t kernel_us = io_round_trip_us(client->sock.fd);
    if (h2->echo_us <= (uint64_t)kernel_us * 3 / 2 + TOLERANCE_US) {
        return kernel_us;
    }
    if (h2->echo_sent_ms == 0 &&
        nghttp2_submit_ping(h2->session, NGHTTP2_FLAG_NONE, ping_payload) == 0) {
        h2->echo_sent_ms = worker_now(mux->worker);
        h2_flush_soon(client);
    }
    return h2->echo_confirmed ? h2->echo_us : kernel_us;
}
