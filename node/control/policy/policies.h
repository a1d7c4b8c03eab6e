/*
 * The module that reports on Policies and repairs the marks of their namespaces.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_POLICY_POLICIES_H
#define SKEIN_NODE_CONTROL_POLICY_POLICIES_H

struct object;
struct policies;
struct row;

/* Call this for the rows of objects. Some of them change a mark but no object. */
void policies_row_applied(struct policies *policies, const struct row *row);

/* Adds `effective` to the new status of a Route that has Policies, and ignores other objects. */
void policies_show_effective(const struct object *object);

const struct policy_census *policies_census(const struct policies *policies);

#endif
