/*
 * HTTP/2 from clients (RFC 9113), over nghttp2: a client whose connection speaks it is in CLIENT_H2
 * and has a session; each of its streams has an exchange like a request of HTTP/1.
 *
 *   session   event                                      next
 *   OPEN      drain, idle time over                      PARTING: GOAWAY that refuses nothing, PING
 *   OPEN      the flood budget runs out                  PARTED
 *   PARTING   the PING came back, or its time is over    PARTED: GOAWAY with the last stream served
 *   PARTED    no stream is left                          the client lingers (client.h)
 *   any       a connection error, the end                streams and connection end
 *
 * Requests are validated by the same rules as in HTTP/1 (h2_block.h). What a
 * stream holds is bounded: of a request by the window that the client was given, which is opened
 * again only for what the exchange took; of a response by back-pressure as on any socket.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_CLIENT_H2_H
#define SKEIN_NODE_PROXY_CLIENT_H2_H

#include "node/proxy/client/client.h"

/* What came first is the preface of HTTP/2 (RFC 9113 3.4), as far as it is there. */
bool h2_is_preface(const char *bytes, size_t len);

/* The client speaks HTTP/2 from here on: its socket's bytes are for the session. */
void h2_begin(struct client *client);
void h2_input(struct client *client, const char *bytes, size_t len);

/* Let it end without loss: no new requests, and what is under way is served. Idempotent. */
void h2_part(struct client *client);
/* The client is gone: cancel what is under way. */
void h2_cancel(struct client *client);
/* Counts acknowledgements as progress of the streams whose data was undelivered. */
void h2_note_delivery(struct client *client, const struct delivery *delivery);
void h2_timeout(struct client *client);
/* With the client's memory. */
void h2_free(struct client *client);

#endif
