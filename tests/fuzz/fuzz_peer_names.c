/* unit: gossip_net node_tls */
/*
 * Two short texts from outside: the identity that a stranger offers for a stream, and a key file.
 * What is taken is written back to the same bytes, so there is one form of each.
 */
#include "gossip/net/channel.h"
#include "node/base/check.h"
#include "node/tls/key_file.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void identity(const uint8_t *data, size_t size)
{
    struct psk_identity identity;
    char text[PSK_IDENTITY_LEN + 1];
    if (psk_identity_parse(data, size, &identity) == RC_OK) {
        psk_identity_format(&identity, text);
        ASSERT(size == PSK_IDENTITY_LEN && memcmp(text, data, size) == 0);
    }
}

static void key_file(const uint8_t *data, size_t size)
{
    struct key_ring ring;
    struct key_ring again;
    struct err_info err = {.text = ""};
    char text[KEY_FILE_TEXT_MAX];
    if (key_file_parse("file", (const char *)data, size, &ring, &err) != RC_OK) {
        ASSERT(err.text[0] != '\0');
        return;
    }
    ASSERT(ring.count > 0 && ring.count <= KEY_FILE_KEYS_MAX);
    key_file_format(&ring, text, sizeof(text));
    ASSERT(key_file_parse("file", text, strlen(text), &again, &err) == RC_OK);
    ASSERT(memcmp(&ring, &again, sizeof(ring)) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    identity(data, size);
    key_file(data, size);
    return 0;
}
