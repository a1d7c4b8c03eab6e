/* unit: node_proxy */
/*
 * The response of a WAF's Backend. A verdict has an error status or none, and its rules are a list
 * that the access log can write as JSON without escaping it.
 */
#include "tests/fuzz/support/target.h"

#include "node/proxy/filter/waf_check.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct waf_result result;
    if (size > WAF_VERDICT_BYTES_MAX || !waf_result_read((const char *)data, size, &result)) {
        return 0;
    }
    size_t len = strlen(result.rules);
    ASSERT(result.status == 0 || (result.status >= 400 && result.status <= 599));
    ASSERT(strspn(result.rules, "0123456789,") == len && strstr(result.rules, ",,") == NULL);
    ASSERT(len == 0 || (result.rules[0] != ',' && result.rules[len - 1] != ','));
    return 0;
}
