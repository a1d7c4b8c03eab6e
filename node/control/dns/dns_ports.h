/*
 * The sockets on which this node answers for the zones, and the thread that serves them.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_DNS_DNS_PORTS_H
#define SKEIN_NODE_CONTROL_DNS_DNS_PORTS_H

#include "node/control/config/settings.h"
#include "node/control/dns/dns_server.h"
#include "node/control/dns/dns_survey.h"

/* Starts zeroed. */
struct dns_ports {
    struct dns_socket open[SETTINGS_LIST_MAX];
    size_t count;
    struct dns_server *server; /* NULL while no socket is open */
    struct dns_counters counters;
    char error[512]; /* why a wanted socket is not open, with the remedy; "": all are */
};

/* Opens and closes sockets as listen.dns and the survey say, and serves the table, which it takes.
 * A socket that cannot be opened is tried again in the next call. */
void dns_ports_update(struct dns_ports *ports, const struct dns_survey *survey,
                      struct dns_table *table);

void dns_ports_close(struct dns_ports *ports);

#endif
