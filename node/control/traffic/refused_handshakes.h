/*
 * Finds the hosts whose certificate clients refuse, and says what is wrong with it.
 *
 * Anyone can abort a handshake. The problem is therefore severe only if this node also finds fault
 * with the certificate, and several clients have refused it while none has accepted it.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_REFUSED_HANDSHAKES_H
#define SKEIN_NODE_CONTROL_TRAFFIC_REFUSED_HANDSHAKES_H

#include "node/control/module/findings.h"
#include "node/proxy/api/proxy_flows.h"

struct control;
struct refused_handshakes;

struct refused_handshakes *refused_handshakes_new(const struct control *control);
void refused_handshakes_free(struct refused_handshakes *refused);

/* As `handshakes` of struct proxy_flow_visitor. */
void refused_handshakes_add(struct refused_handshakes *refused,
                            const struct proxy_handshakes *handshakes);
/* Call once a second. */
void refused_handshakes_find(struct refused_handshakes *refused, struct findings *findings);

#endif
