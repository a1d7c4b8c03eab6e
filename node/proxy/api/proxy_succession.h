/*
 * Lets one Listener take over the address of another together with a commit. Thread: the control
 * thread.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_SUCCESSION_H
#define SKEIN_NODE_PROXY_API_PROXY_SUCCESSION_H

struct listener_port;

/* Announces, before a commit, that proxy_listener_close follows it. A port that opens in between on
 * an overlapping address takes clients only after that close. On the same address, it continues the
 * sockets of this port. */
void proxy_listener_retire(struct listener_port *port);

#endif
