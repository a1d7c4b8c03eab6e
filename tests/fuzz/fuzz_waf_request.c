/* unit: node_waf */
/*
 * A WafRequest through validation and libmodsecurity, with Debian's Core Rule Set.
 */
#include "node/base/check.h"
#include "node/waf/request.h"
#include "node/waf/rules.h"

#include <dlfcn.h>
#include <string.h>
#include <valgrind/valgrind.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int pcre2_jit_compile_8(void *code, uint32_t options);

/* Compiled expressions read whole vectors past the end of a string, which valgrind reports. This
 * function replaces PCRE2's, so that libmodsecurity uses the interpreter there. */
int pcre2_jit_compile_8(void *code, uint32_t options)
{
    union {
        void *symbol;
        int (*call)(void *code, uint32_t options);
    } real = {dlsym(RTLD_NEXT, "pcre2_jit_compile_8")};
    return RUNNING_ON_VALGRIND ? -1 : real.call(code, options);
}

static void assert_printable(const char *text, size_t size)
{
    ASSERT(memchr(text, '\0', size) != NULL);
    for (; *text != '\0'; text++) {
        ASSERT(*text >= ' ' && *text <= '~');
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct waf_engine *engine;
    static struct waf_result result;
    struct err_info err = {0};
    ASSERT(engine != NULL || waf_rules_load(NULL, &engine, &err) == RC_OK);
    Skein__Waf__WafRequest *request = waf_request_unpack(data, size, &err);
    if (request == NULL) {
        ASSERT(err.text[0] != '\0');
        return 0;
    }
    ASSERT(waf_engine_check(engine, request, &result));
    ASSERT(result.status == 0 || (result.status >= 400 && result.status <= 599));
    ASSERT(result.count <= WAF_MATCHES_MAX);
    for (const struct waf_match *match = result.matches; match < result.matches + result.count;
         match++) {
        assert_printable(match->message, sizeof(match->message));
        assert_printable(match->variable, sizeof(match->variable));
        assert_printable(match->data, sizeof(match->data));
    }
    waf_request_free(request);
    return 0;
}
