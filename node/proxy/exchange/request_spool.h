/*
 * Keeps a request body that is too large for memory in a temporary file, and sends it from there.
 * libuv's thread pool does all file operations. See docs/design/filters.md. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_REQUEST_SPOOL_H
#define SKEIN_NODE_PROXY_EXCHANGE_REQUEST_SPOOL_H

#include "node/proxy/exchange/request_buffer.h"

/* Sets exchange->spool, which request_spool_close must release. The request must be suspended, and
 * filter_resume follows when the whole body is in the file. A failure ends the exchange. */
void request_spool_start(struct exchange *exchange, struct request_buffer *buffer);
/* More of the body, or its end, is in exchange->body. */
void request_spool_write(struct request_spool *spool);
uint64_t request_spool_size(const struct request_spool *spool);

/* Sends the body from its start to exchange->upstream, and then ends the request there. */
void request_spool_send(struct request_spool *spool);
void request_spool_pause(struct request_spool *spool, bool is_paused);

/* The exchange has ended. NULL is accepted. */
void request_spool_close(struct request_spool *spool);

#endif
