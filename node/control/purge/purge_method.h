/*
 * Submits the PURGE requests of the data plane like those of the API. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_PURGE_PURGE_METHOD_H
#define SKEIN_NODE_CONTROL_PURGE_PURGE_METHOD_H

#include "node/control/module/control.h"

struct purge_method;

/* The data plane has opened. */
struct purge_method *purge_method_start(struct control *control);
/* Fails the requests that have not been submitted, and frees the object. NULL is accepted. */
void purge_method_stop(struct purge_method *method);

#endif
