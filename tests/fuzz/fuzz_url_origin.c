/* unit: node_net */
/*
 * The input is read as the target of a redirect, and as the proxy settings.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/url.h"
#include "node/net/outbound_proxy.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = mem_strndup((const char *)data, size);
    struct url_origin origin;
    bool valid = url_origin_parse(text, &origin);
    ASSERT(valid == url_is_same_origin(text, text));
    ASSERT(!valid || (origin.port != 0 && strpbrk(origin.host, "@/\\% ") == NULL));
    ASSERT(url_host_is_within(text, text));
    ASSERT(outbound_proxy_check(&(struct outbound_proxy){.url = text}, NULL) != RC_OK ||
           strpbrk(text, " \r\n") == NULL);
    mem_free(text);
    return 0;
}
