/* unit: node_net */
/*
 * The input is read as the target of a redirect, as the proxy settings, and as a URL that may use
 * the proxy.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/url.h"
#include "node/net/outbound_proxy.h"

#include <string.h>

/* The last exception is the input, if the settings would accept it. */
static void choose_proxy(char *text, bool is_valid)
{
    char *exceptions[] = {unconst(".a.test"), unconst("10.0.0.0/8"), unconst("::1"), text};
    struct outbound_proxy proxy = {"http://proxy.test:3128", exceptions, ARRAY_LEN(exceptions)};
    proxy.exception_count -= outbound_proxy_check(&proxy, NULL) != RC_OK;
    outbound_proxy_set(proxy);
    const char *chosen = outbound_proxy_for(text);
    ASSERT(chosen == proxy.url || (is_valid && chosen[0] == '\0'));
    ASSERT(outbound_proxy_for("https://b.a.test/")[0] == '\0');
    ASSERT(outbound_proxy_for("https://b.test/") != NULL);
    ASSERT(outbound_proxy_for("https://192.0.2.1/") != NULL);
    outbound_proxy_set((struct outbound_proxy){.url = ""});
}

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
    choose_proxy(text, valid);
    mem_free(text);
    return 0;
}
