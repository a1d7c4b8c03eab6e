/*
 * Plays one client and every endpoint of the node in live_node.h. The endpoints listen on
 * PORT_ENDPOINT. Each function returns when the node has reacted and nothing else is in flight.
 */
#ifndef SKEIN_TESTS_FUZZ_SUPPORT_TRAFFIC_H
#define SKEIN_TESTS_FUZZ_SUPPORT_TRAFFIC_H

#include "tests/fuzz/support/live_node.h"

#include <openssl/ssl.h>

struct traffic_options {
    enum live_port port;
    SSL_CTX *client_tls;     /* NULL: the client sends its bytes as they are */
    const char *server_name; /* with client_tls */
    SSL_CTX *endpoint_tls;   /* if set, endpoints accept TLS as well as plaintext */
    const char *response;    /* if set, endpoints send it after their first read and close */
    /* If set, it turns the bytes of a script's step into the records that a TLS peer sends. */
    void (*encrypt)(SSL *tls, const struct buf *bytes, struct buf *out);
    int segment_bytes; /* small segments keep the node's send buffers small; 0: the default */
    bool reads_once;   /* endpoints stop reading after their first data */
};

/* Starts the endpoints. Call it once, after live_node_start. */
void traffic_init(void);

/* Sends one request, and returns the status of the response or 0. */
int traffic_request(const struct traffic_options *chosen, const char *request);

/*
 * Runs a script on one connection. Each marker starts a step, whose bytes end at the next marker:
 *
 *   <C>, <E>   the client sends the bytes; every open endpoint connection sends them
 *   <c>, <e>   the same, with the bytes repeated 256 times
 *   <X>, <R>   the endpoints close their connections; they reset them
 *
 * Bytes before the first marker are the client's. At the end both sides close, and so must the
 * node. Returns the status of the first response or 0.
 */
int traffic_script(enum live_port port, const uint8_t *script, size_t len);
int traffic_script_with(const struct traffic_options *chosen, const uint8_t *script, size_t len);

/* One step of a script. The first one has no marker: its action is that of the initial value. */
struct traffic_step {
    char action;
    const uint8_t *bytes;
    size_t len;
    size_t count; /* of the steps so far */
};

/* Advances to the next step, given the letters that make a marker. False: the script has ended. */
bool traffic_next_step(const uint8_t *script, size_t len, const char *actions,
                       struct traffic_step *step);

/* For a target with a client of its own. The first function runs a step of the endpoints, the
 * second only waits for the node, and the third closes the endpoints' connections. */
void traffic_act(char action, const uint8_t *bytes, size_t len);
void traffic_settle(void);
void traffic_end(void);

#endif
