/*
 * Rows of ticket keys; see the header.
 */
#include "node/control/keys/tickets_row.h"

#include "node/base/ascii.h"
#include "node/base/byte_order.h"

#include <string.h>

enum { FORM_VERSION = 1 };

void tickets_row_id(const uint8_t name[TICKET_NAME_BYTES], char ret_id[TICKETS_ID_LEN + 1])
{
    *hex_encode(name, TICKET_NAME_BYTES, ret_id) = '\0';
}

int tickets_row_name(const char *id, size_t len, uint8_t ret_name[TICKET_NAME_BYTES])
{
    uint8_t name[TICKET_NAME_BYTES];
    if (len != TICKETS_ID_LEN || !hex_decode(id, name, sizeof(name))) {
        return RC_INVALID;
    }
    memcpy(ret_name, name, TICKET_NAME_BYTES);
    return RC_OK;
}

void tickets_row_encode(const struct tickets_key *key, uint8_t ret_form[TICKETS_FORM_BYTES])
{
    ret_form[0] = FORM_VERSION;
    uint8_t *at = ret_form + 1;
    memcpy(at, key->name, TICKET_NAME_BYTES);
    at += TICKET_NAME_BYTES;
    memcpy(at, key->secret, TICKET_SECRET_BYTES);
    at += TICKET_SECRET_BYTES;
    put_be64(at, key->epoch);
    put_be64(at + 8, key->not_before_ms);
    put_be64(at + 16, key->creator);
    put_be32(at + 24, key->life_s);
    put_be32(at + 28, key->flags);
}

int tickets_row_decode(const uint8_t *form, size_t len, struct tickets_key *ret_key,
                       struct err_info *err)
{
    if (len < 1 || form[0] != FORM_VERSION) {
        return err_set(err, RC_CORRUPT, "a ticket key of a form that this version does not know");
    }
    if (len != TICKETS_FORM_BYTES) {
        return err_set(err, RC_CORRUPT, "a ticket key of %zu bytes; expected %d", len,
                       TICKETS_FORM_BYTES);
    }
    const uint8_t *at = form + 1;
    memcpy(ret_key->name, at, TICKET_NAME_BYTES);
    at += TICKET_NAME_BYTES;
    memcpy(ret_key->secret, at, TICKET_SECRET_BYTES);
    at += TICKET_SECRET_BYTES;
    ret_key->epoch = get_be64(at);
    ret_key->not_before_ms = get_be64(at + 8);
    ret_key->creator = get_be64(at + 16);
    ret_key->life_s = get_be32(at + 24);
    ret_key->flags = get_be32(at + 28);
    ret_key->hlc = 0;
    /* What is added to these must not wrap. */
    if (ret_key->epoch == 0 || ret_key->epoch > UINT32_MAX || ret_key->not_before_ms >> 48 != 0 ||
        ret_key->life_s == 0 || ret_key->life_s > TICKET_LIFE_MAX_S) {
        return err_set(err, RC_CORRUPT, "a ticket key with an epoch, time or life out of range");
    }
    return RC_OK;
}
