/* unit: node_proxy */
/*
 * The value of Accept-Encoding. The chosen coding is one that the route offers and the client
 * names, and it is also chosen when it is the only offer.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/check.h"
#include "node/proxy/filter/compression.h"

#include <string.h>
#include <strings.h>

static bool mentions(const char *text, size_t len, const char *word)
{
    for (size_t i = 0; i + strlen(word) <= len; i++) {
        if (strncasecmp(text + i, word, strlen(word)) == 0) {
            return true;
        }
    }
    return false;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const enum proxy_coding offered[] = {PROXY_ZSTD, PROXY_BROTLI, PROXY_GZIP};
    const char *text = (const char *)data;
    enum proxy_coding coding = accept_encoding_choose(text, size, offered, ARRAY_LEN(offered));
    if (coding != PROXY_IDENTITY) {
        ASSERT(mentions(text, size, coding_name(coding)) || mentions(text, size, "*"));
        ASSERT(accept_encoding_choose(text, size, &coding, 1) == coding);
    }
    ASSERT(accept_encoding_choose(text, size, offered, 1) != PROXY_GZIP);
    return 0;
}
