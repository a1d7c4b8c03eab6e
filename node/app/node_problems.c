/*
 * Collects the findings of the node's parts that are not modules.
 */
#include "node/app/node.h"

#include "node/control/module/findings.h"

void node_find_problems(struct control *control, struct findings *findings)
{
    struct node *node = CONTAINER_OF(control, struct node, control);
    member_problems(node, findings);
}
