/* unit: proto */
/*
 * Block lists: any bytes are refused with a message, or become networks that read back unchanged.
 */
#include "node/base/buf.h"
#include "node/base/check.h"
#include "node/base/cidr.h"
#include "proto/codec/block_list.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct err_info err = {0};
    json_t *networks = NULL;
    if (block_list_parse((const char *)data, size, &networks, &err) != RC_OK) {
        ASSERT(err.text[0] != '\0');
        return 0;
    }
    ASSERT(json_array_size(networks) > 0 && json_array_size(networks) <= BLOCK_LIST_NETWORKS_MAX);
    struct buf text;
    buf_init(&text, BLOCK_LIST_BYTES_MAX);
    for (size_t i = 0; i < json_array_size(networks); i++) {
        const char *network = json_string_value(json_array_get(networks, i));
        struct cidr cidr;
        ASSERT(cidr_parse(network, &cidr, NULL) == RC_OK);
        (void)buf_printf(&text, "%s\n", network);
    }
    json_t *again = NULL;
    ASSERT(block_list_parse(text.data, text.len, &again, NULL) == RC_OK);
    ASSERT(json_equal(networks, again));
    json_decref(again);
    json_decref(networks);
    buf_deinit(&text);
    return 0;
}
