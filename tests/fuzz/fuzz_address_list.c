/* unit: node_control */
/*
 * Address lists and bans. Each input is tried as the packed form of a list, which must survive
 * normalization, as the row of a ban, and as the JSON of a request to ban.
 */
#include "admin/server/handlers/ban_request.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/control/bans/bans.h"
#include "node/control/cluster/list_parts.h"
#include "proto/address_list.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Every part exists, and has the input as its value. */
static const struct row *find_part(void *ctx, uint16_t kind UNUSED, const char *id UNUSED)
{
    return ctx;
}

static void check_packed(const uint8_t *data, size_t size)
{
    Skein__AddressListSpec spec = SKEIN__ADDRESS_LIST_SPEC__INIT;
    spec.has_packed = true;
    spec.packed = (ProtobufCBinaryData){size, unconst(data)};
    Skein__AddressList list = SKEIN__ADDRESS_LIST__INIT;
    list.spec = &spec;
    struct object_message *copy = (void *)message_copy(&list.base);
    struct row part = {.value = data, .value_len = (uint32_t)size};
    list_parts_join(copy, "a/b", find_part, &part);
    struct cidr *before = address_list_networks(&spec);
    address_list_normalise((void *)copy->spec);
    struct cidr *after = address_list_networks(address_list_spec(copy));
    size_t count = address_list_count(&spec);
    ASSERT(before == NULL ||
           (after != NULL && address_list_count(address_list_spec(copy)) == count &&
            memcmp(before, after, count * sizeof(*before)) == 0));
    cidr_set_free(address_list_compile(&spec));
    mem_free(before);
    mem_free(after);
    message_free(&copy->base);
}

static void check_request(const uint8_t *data, size_t size, bool is_ban)
{
    json_t *body = json_loadb((const char *)data, size, 0, NULL);
    struct ban_request request;
    struct err_info err = {0};
    int rc = ban_request_read(body, is_ban, &request, &err);
    ASSERT(rc == RC_OK ? request.count != 0 && (request.duration_ms != 0) == is_ban
                       : err.text[0] != '\0');
    for (size_t i = 0; rc == RC_OK && i < request.count; i++) {
        char text[ADDR_TEXT_MAX];
        struct cidr again;
        ASSERT(cidr_parse(cidr_format(&request.networks[i], text), &again, NULL) == RC_OK &&
               cidr_compare(&again, &request.networks[i]) == 0);
    }
    ban_request_deinit(&request);
    json_decref(body);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct cidr network;
    message_free((ProtobufCMessage *)ban_row_decode(data, size, &network));
    if (size != 0) {
        check_packed(data, size);
    }
    check_request(data, size, true);
    check_request(data, size, false);
    return 0;
}
