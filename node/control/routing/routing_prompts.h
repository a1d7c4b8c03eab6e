/*
 * Prompts DNS lookups for the names of endpoints that cannot be reached. Thread: the control
 * thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_PROMPTS_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_PROMPTS_H

struct routing;

/* Call it once a second. It examines only the Backends that have reported a failure. */
void routing_prompt_lookups(struct routing *routing);

#endif
