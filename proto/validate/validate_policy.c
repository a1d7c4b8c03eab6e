/*
 * Validates a Policy. Thread: pure.
 */
#include "proto/fault.h"
#include "proto/validate/checks.h"

void validate_policy(const ProtobufCMessage *message UNUSED, struct faults *faults)
{
    fault_add(faults, "this kind is not supported yet");
}
