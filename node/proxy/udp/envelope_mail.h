/*
 * Passes datagrams to another worker of this process. Those of one loop turn travel in one message.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_UDP_ENVELOPE_MAIL_H
#define SKEIN_NODE_PROXY_UDP_ENVELOPE_MAIL_H

#include "node/proxy/udp/envelope.h"

struct worker;

enum { ENVELOPE_MAIL_BYTES_MAX = 4 << 20 }; /* that may wait for one worker */

/* Copies the envelope for the hub's handler on that worker. Returns false, and counts the drop, if
 * too much waits there already. */
bool envelope_mail_send(struct worker *worker, size_t to_idx, const struct envelope *envelope);

#endif
