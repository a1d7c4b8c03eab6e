/*
 * Validates an AddressList. Thread: pure.
 */
#include "proto/fault.h"
#include "proto/validate/checks.h"

void validate_address_list(const ProtobufCMessage *message UNUSED, struct faults *faults)
{
    fault_add(faults, "this kind is not supported yet");
}
