/* unit: node_app */
/*
 * The file cluster.key.peers: only the node's own file counts, and it yields only usable addresses.
 */
#include "node/app/node.h"
#include "node/base/check.h"
#include "node/base/mem.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = mem_new(size + 1);
    if (size > 0) {
        memcpy(text, data, size);
    }
    const char *name = text + strspn(text, "\r\n");
    bool is_own = strcspn(name, "\r\n") == 2 && strncmp(name, "r1", 2) == 0;
    struct join_list list = {0};
    join_list_parse_peers(&list, "r1", text);
    ASSERT(list.former_count <= (is_own ? ARRAY_LEN(list.former) : 0));
    ASSERT(list.must_listen == (is_own && list.former_count == 0));
    for (size_t i = 0; i < list.former_count; i++) {
        char formatted[ADDR_TEXT_MAX];
        struct addr again;
        ASSERT(addr_port(&list.former[i]) != 0 && addr_non_unicast(&list.former[i]) == NULL);
        ASSERT(addr_parse(addr_format(&list.former[i], formatted), &again, NULL) == RC_OK);
        ASSERT(addr_compare(&again, &list.former[i]) == 0);
    }
    mem_free(text);
    return 0;
}
