/*
 * Messages of the claims as bytes.
 *
 * Fixed layouts in network byte order, every length checked before it is used. The type of a
 * message travels in the authenticated head (beat_seal.h). Pure.
 */
#ifndef SKEIN_NODE_VIP_CLAIMS_CLAIM_WIRE_H
#define SKEIN_NODE_VIP_CLAIMS_CLAIM_WIRE_H

#include "node/vip/claims/claim.h"

enum {
    CLAIM_WIRE_MAX = 1024,  /* bytes of a message */
    CLAIM_ENTRY_BYTES = 17, /* of one entry in it */
};

/* Returns its bytes, at most CLAIM_WIRE_MAX. */
size_t claim_wire_encode(const struct claim_msg *msg, uint8_t ret_bytes[CLAIM_WIRE_MAX]);

/* RC_INVALID: not such a message. */
MUST_CHECK int claim_wire_decode(uint8_t type, const uint8_t *bytes, size_t len,
                                 struct claim_msg *ret_msg);

#endif
