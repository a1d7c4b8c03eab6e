/* unit: admin_import */
/*
 * A modsecurity-snippet. If it is accepted, its exclusions have only text that skein-waf accepts.
 */
#include "tests/fuzz/support/target.h"

#include "admin/import/kube/ingress/ingress.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "proto/codec/json_path.h"
#include "proto/validate/waf_exclusion.h"

static void check_list(const json_t *list, enum waf_exclusion_part part)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        ASSERT(waf_exclusion_check(part, text_of(json_array_get(list, i)), NULL) == RC_OK);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = mem_strndup(size != 0 ? (const char *)data : "", size);
    json_t *config = json_object();
    if (modsecurity_read(text, config) == 0) {
        const json_t *exclusions = value_at(config, "waf.exclusions");
        for (size_t i = 0; i < json_array_size(exclusions); i++) {
            const json_t *exclusion = json_array_get(exclusions, i);
            ASSERT(value_at(exclusion, "rules") != NULL || value_at(exclusion, "tags") != NULL);
            check_list(value_at(exclusion, "rules"), WAF_EXCLUSION_RULE);
            check_list(value_at(exclusion, "tags"), WAF_EXCLUSION_TAG);
            check_list(value_at(exclusion, "variables"), WAF_EXCLUSION_VARIABLE);
        }
    }
    json_decref(config);
    mem_free(text);
    return 0;
}
