/*
 * lock_out KIND VERSION exact|path|host
 *
 * Reads a packed object and writes the stored form that it would have if it used a protective
 * feature of VERSION. The last argument is the extent of the match that the feature changes.
 */
#include "node/base/mem.h"
#include "proto/compat/lockout.h"

#include <stdio.h>
#include <string.h>

int main(int argc, char **argv)
{
    static uint8_t packed[OBJECT_PACKED_MAX];
    size_t len = fread(packed, 1, sizeof(packed), stdin);
    const struct kind *kind = argc == 4 ? kind_by_name(argv[1]) : NULL;
    struct object_message *object = NULL;
    if (kind == NULL || object_unpack(kind, packed, len, &object, NULL) != RC_OK) {
        return 1;
    }
    struct requirement requirement = {.version = argv[2], .locks_out = true};
    if (strcmp(argv[3], "exact") != 0) {
        requirement.extent = strcmp(argv[3], "path") == 0 ? EXTENT_PATH : EXTENT_HOST;
    }
    ProtobufCBinaryData stored = lockout_pack(kind, object, &requirement);
    bool is_written = fwrite(stored.data, 1, stored.len, stdout) == stored.len;
    mem_free(stored.data);
    message_free(&object->base);
    return is_written ? 0 : 1;
}
