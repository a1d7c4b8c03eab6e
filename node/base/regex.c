/*
 * A wrapper of PCRE2; see regex.h.
 *
 * PCRE2's match limit counts steps, but one step can scan the whole subject. A match therefore
 * starts with so few steps that it is short in any case. If these are not enough, it runs again as
 * "timed" code, which has a callout before each item and stops when the budget is spent.
 */
#include "node/base/regex.h"

#include "node/base/hash.h"
#include "node/base/match_budget.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/base/shared_value.h"
#include "node/base/timesrc.h"
#include "node/base/work_count.h"

#define PCRE2_CODE_UNIT_WIDTH 8
#include <ctype.h>
#include <pcre2.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

enum {
    GROUPS = 10, /* the whole match and $1 to $9 */
    MATCH_LIMIT = 100000,
    MEMORY_KIB = 1024,
    KIB = 1024,
    SEARCH_HEAP_KIB = 16384,
    UNTIMED_WORK = 128 * KIB, /* steps times bytes, between two checks of the budget */
    JIT_CODE_MAX = 8 * KIB,   /* larger code is interpreted */
    TIMED_CODE_MAX = 32 * KIB,
    CODE_HEADER_MAX = 256,
    CODE_PER_BYTE = 12,   /* timed code for each byte of a pattern */
    MEMORY_PER_CODE = 24, /* both codes and their machine code, for each byte of timed code */
    CODE_PER_SCAN = 8,    /* the least code that scans the subject and then goes back */
    WORK_PER_STEP = 8,
    BYTES_PER_WORK = 2,
    CHECKED_SETS = 1024,
    CHECKED_WAYS = 4,
};

/* These optimizations take most of the time to compile, and affect neither validity nor size. */
#define UNOPTIMIZED (PCRE2_NO_AUTO_POSSESS | PCRE2_NO_START_OPTIMIZE)

#define COMMON_OPTIONS                                                                             \
    (PCRE2_ANCHORED | PCRE2_DOTALL | PCRE2_DOLLAR_ENDONLY | PCRE2_NEVER_UTF | PCRE2_NEVER_UCP)

struct regex {
    pcre2_code *code;
    _Atomic(pcre2_code *) timed; /* compiled when it is first needed */
    size_t code_size;
    size_t scan_max; /* see longest_uncounted_scan */
    uint32_t options;
    bool uses_jit;
    bool is_for_prefixes; /* then it is not shared */
    char pattern[];
};

struct checked_pattern {
    uint64_t hash;
    uint32_t groups;
};

/* The lock protects the checked patterns. It is not held while PCRE2 runs. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct checked_pattern checked[CHECKED_SETS][CHECKED_WAYS]; /* newest first */
static uint64_t checked_key;

struct regex_scratch {
    pcre2_match_data *data;
    pcre2_match_context *context;
    pcre2_jit_stack *stack;
    size_t groups; /* that the last match has set */
    uint32_t callouts_per_check;
    uint32_t callouts_left;
};

static pcre2_code *compile_code(const char *pattern, uint32_t options, struct err_info *err)
{
    size_t len = strlen(pattern);
    if (len > REGEX_BYTES_MAX) {
        (void)err_set(err, RC_TOO_BIG, "is %zu bytes long; at most %d are accepted", len,
                      REGEX_BYTES_MAX);
        return NULL;
    }
    options |= COMMON_OPTIONS | PCRE2_ENDANCHORED;
    int error = 0;
    size_t offset = 0;
    pcre2_code *code = pcre2_compile((PCRE2_SPTR)pattern, len, options, &error, &offset, NULL);
    if (code == NULL) {
        PCRE2_UCHAR text[256] = {0};
        (void)pcre2_get_error_message(error, text, sizeof(text));
        (void)err_set(err, RC_INVALID, "is not a regular expression: %s at offset %zu",
                      (const char *)text, offset);
    }
    return code;
}

static size_t size_of_code(const pcre2_code *code)
{
    size_t size = 0;
    (void)pcre2_pattern_info(code, PCRE2_INFO_SIZE, &size);
    return size;
}

/* ---- cost ---- */

/* PCRE2 copies a group for each counted repetition, but not a character or a class. This assumes
 * that each such count repeats the whole pattern. regex_fits_cost catches what it overlooks. */
static size_t estimate_timed_code(const char *pattern)
{
    size_t size = (strlen(pattern) + 4) * CODE_PER_BYTE;
    for (const char *at = pattern; *at != '\0' && size < TIMED_CODE_MAX; at++) {
        if (at[1] != '{' || (strchr(")>'", *at) == NULL && !isspace((unsigned char)*at))) {
            continue;
        }
        char *end = NULL;
        size_t least = strtoul(at + 2, &end, 10);
        size_t most = *end == ',' ? strtoul(end + 1, NULL, 10) : 0;
        size_t count = MAX(least, most);
        size *= MIN(count, (size_t)TIMED_CODE_MAX) + 1;
    }
    return MIN(size, (size_t)TIMED_CODE_MAX);
}

uint64_t regex_cost(const char *pattern)
{
    return (uint64_t)estimate_timed_code(pattern) * MEMORY_PER_CODE;
}

bool regex_fits_cost(const char *pattern)
{
    pcre2_code *code = compile_code(pattern, UNOPTIMIZED | PCRE2_AUTO_CALLOUT, NULL);
    bool fits =
        code != NULL && size_of_code(code) <= CODE_HEADER_MAX + estimate_timed_code(pattern);
    pcre2_code_free(code);
    return fits;
}

/* The JIT compiler copies each group that is called, so 700 bytes of nested ones take 1 MB. */
static bool may_call_group(const char *pattern)
{
    for (const char *at = pattern; (at = strstr(at, "(?")) != NULL; at++) {
        char next = at[at[2] == '-' || at[2] == '+' ? 3 : 2];
        if (isdigit((unsigned char)next) || next == 'R' || next == '&') {
            return true;
        }
    }
    return strstr(pattern, "(?P>") != NULL || strstr(pattern, "\\g<") != NULL ||
           strstr(pattern, "\\g'") != NULL;
}

/* A back reference, a script run and a failing a{9000} read many bytes without taking a step. */
static size_t longest_uncounted_scan(const char *pattern, const pcre2_code *code)
{
    uint32_t reference_max = 0;
    (void)pcre2_pattern_info(code, PCRE2_INFO_BACKREFMAX, &reference_max);
    if (reference_max != 0 || strstr(pattern, "sr:") != NULL ||
        strstr(pattern, "script_run:") != NULL) {
        return SIZE_MAX;
    }
    size_t longest = 0;
    for (const char *at = pattern; (at = strchr(at, '{')) != NULL; at++) {
        size_t count = strtoul(at + 1, NULL, 10);
        longest = MAX(longest, count);
    }
    return longest;
}

/* ---- compiling ---- */

/* Validation asks about one pattern many times, so recent results are kept. */
uint32_t regex_check(const char *pattern, bool ignore_case, struct err_info *err)
{
    struct checked_pattern result = {.groups = UINT32_MAX};
    bool is_known = false;
    pthread_mutex_lock(&lock);
    checked_key = checked_key != 0 ? checked_key : rng_secret_u64();
    result.hash = hash_sip64(checked_key, ignore_case, pattern, strlen(pattern));
    struct checked_pattern *set = checked[result.hash % CHECKED_SETS];
    for (size_t i = 0; i < CHECKED_WAYS; i++) {
        if (set[i].hash == result.hash) {
            result = set[i];
            is_known = true;
        }
    }
    pthread_mutex_unlock(&lock);
    if (is_known && (result.groups != UINT32_MAX || err == NULL)) {
        return result.groups;
    }
    pcre2_code *code = compile_code(pattern, UNOPTIMIZED | (ignore_case ? PCRE2_CASELESS : 0), err);
    if (code != NULL) {
        (void)pcre2_pattern_info(code, PCRE2_INFO_CAPTURECOUNT, &result.groups);
        pcre2_code_free(code);
    }
    pthread_mutex_lock(&lock);
    memmove(set + 1, set, (CHECKED_WAYS - 1) * sizeof(*set));
    set[0] = result;
    pthread_mutex_unlock(&lock);
    return result.groups;
}

static void regex_deinit(void *value)
{
    struct regex *regex = value;
    pcre2_code_free(atomic_load(&regex->timed));
    pcre2_code_free(regex->code);
}

/* By ignore_case. */
static struct shared_type compiled[] = {{.deinit = regex_deinit}, {.deinit = regex_deinit}};

struct regex *regex_new(const char *pattern, bool ignore_case, struct err_info *err)
{
    size_t len = strlen(pattern);
    struct regex *regex = shared_find(&compiled[ignore_case], pattern, len);
    uint32_t options = ignore_case ? PCRE2_CASELESS : 0;
    pcre2_code *code = regex == NULL ? compile_code(pattern, options, err) : NULL;
    if (code == NULL) {
        return regex;
    }
    regex = shared_new(&compiled[ignore_case], sizeof(*regex) + len + 1);
    memcpy(regex->pattern, pattern, len + 1);
    regex->code = code;
    regex->code_size = size_of_code(code);
    regex->scan_max = longest_uncounted_scan(pattern, code);
    regex->options = options;
    /* Where executable memory is forbidden, pcre2_match falls back to its interpreter. */
    regex->uses_jit = regex->code_size <= JIT_CODE_MAX && !may_call_group(pattern) &&
                      pcre2_jit_compile(code, PCRE2_JIT_COMPLETE) == 0;
    shared_publish(regex, pattern, len);
    return regex;
}

struct regex *regex_new_unanchored(const char *pattern, struct err_info *err)
{
    struct regex *regex = NULL;
    if (regex_check(pattern, false, err) != UINT32_MAX) { /* "a)|(b" must not close the group */
        char *whole = mem_printf(".*?(?:%s\\E).*", pattern);
        regex = regex_new(whole, false, err);
        mem_free(whole);
    }
    return regex;
}

/* Partial matching excludes PCRE2_ENDANCHORED, so \z takes its place. A verb or a recursion could
 * tell the two apart, and a lookbehind, \R or \X may reach the end without a partial result. */
struct regex *regex_new_for_prefixes(const char *pattern)
{
    static const char *const unsupported[] = {"(*", "(?<=", "(?<!", "(?<*", "\\R", "\\X"};
    bool is_supported = !may_call_group(pattern);
    for (size_t i = 0; i < ARRAY_LEN(unsupported); i++) {
        is_supported &= strstr(pattern, unsupported[i]) == NULL;
    }
    if (!is_supported) {
        return NULL;
    }
    work_count(regex_cost(pattern));
    char *whole = mem_printf("(?:%s\\E)\\z", pattern);
    int error = 0;
    size_t offset = 0;
    pcre2_code *code = pcre2_compile((PCRE2_SPTR)whole, PCRE2_ZERO_TERMINATED,
                                     COMMON_OPTIONS | UNOPTIMIZED, &error, &offset, NULL);
    mem_free(whole);
    if (code == NULL) {
        return NULL;
    }
    struct regex *regex = shared_new(&compiled[0], sizeof(*regex) + 1);
    regex->code = code;
    regex->code_size = size_of_code(code);
    regex->scan_max = longest_uncounted_scan(pattern, code);
    regex->is_for_prefixes = true;
    return regex;
}

void regex_free(struct regex *regex)
{
    shared_unref(regex);
}

uint32_t regex_group_count(const struct regex *regex)
{
    uint32_t count = 0;
    (void)pcre2_pattern_info(regex->code, PCRE2_INFO_CAPTURECOUNT, &count);
    return count;
}

/* ---- matching ---- */

static int check_budget(pcre2_callout_block *block UNUSED, void *arg)
{
    struct regex_scratch *scratch = arg;
    if (scratch->callouts_left-- != 0) {
        return 0;
    }
    scratch->callouts_left = scratch->callouts_per_check;
    return match_budget_is_spent() ? PCRE2_ERROR_CALLOUT : 0;
}

static struct regex_scratch *scratch_new(void)
{
    struct regex_scratch *scratch = mem_new(sizeof(*scratch));
    scratch->data = pcre2_match_data_create(GROUPS, NULL);
    scratch->context = pcre2_match_context_create(NULL);
    if (scratch->data == NULL || scratch->context == NULL) {
        regex_scratch_free(scratch);
        return NULL;
    }
    size_t stack_bytes = (size_t)MEMORY_KIB * KIB;
    scratch->stack = pcre2_jit_stack_create(stack_bytes, stack_bytes, NULL);
    pcre2_jit_stack_assign(scratch->context, NULL, scratch->stack);
    (void)pcre2_set_callout(scratch->context, check_budget, scratch);
    (void)pcre2_set_heap_limit(scratch->context, MEMORY_KIB);
    return scratch;
}

void regex_scratch_free(struct regex_scratch *scratch)
{
    if (scratch != NULL) {
        pcre2_match_data_free(scratch->data);
        pcre2_match_context_free(scratch->context);
        pcre2_jit_stack_free(scratch->stack);
        mem_free(scratch);
    }
}

/* Returns NULL if the code would be too large, which regex_fits_cost rules out. */
static const pcre2_code *timed_code(struct regex *regex)
{
    pcre2_code *present = atomic_load(&regex->timed);
    if (present != NULL) {
        return present;
    }
    pcre2_code *code = compile_code(regex->pattern, regex->options | PCRE2_AUTO_CALLOUT, NULL);
    if (code != NULL && regex->uses_jit) {
        (void)pcre2_jit_compile(code, PCRE2_JIT_COMPLETE);
    }
    if (atomic_compare_exchange_strong(&regex->timed, &present, code)) {
        return code;
    }
    pcre2_code_free(code);
    return present;
}

static int run_code(const pcre2_code *code, uint32_t steps, const char *subject, size_t len,
                    struct regex_scratch *scratch)
{
    (void)pcre2_set_match_limit(scratch->context, steps);
    return pcre2_match(code, (PCRE2_SPTR)subject, len, 0, 0, scratch->data, scratch->context);
}

/* The most bytes of subject and code that one step can read. */
static size_t step_work(const struct regex *regex, size_t code_size, size_t len)
{
    return len + code_size * (1 + MIN(regex->scan_max, len) / CODE_PER_SCAN);
}

/* The header of compiled code differs between versions of PCRE2. */
static size_t empty_code_size(void)
{
    static _Thread_local size_t size;
    if (size == 0) {
        pcre2_code *code = compile_code("", 0, NULL);
        size = size_of_code(code);
        pcre2_code_free(code);
    }
    return size;
}

/* PCRE2 does not report its steps, so each attempt pays for its limit, which then doubles. The
 * interpreter runs because JIT code counts differently, and not every machine allows it. */
static int run_counted(const struct regex *regex, const char *subject, size_t len,
                       struct regex_scratch *scratch)
{
    size_t work = WORK_PER_STEP +
                  step_work(regex, regex->code_size - empty_code_size(), len) / BYTES_PER_WORK;
    int rc = PCRE2_ERROR_MATCHLIMIT;
    for (uint32_t steps = 2; rc == PCRE2_ERROR_MATCHLIMIT && steps < 2 * MATCH_LIMIT; steps *= 2) {
        work_count(steps * work);
        if (*work_left <= 0) {
            break;
        }
        (void)pcre2_set_match_limit(scratch->context, steps);
        rc = pcre2_match(regex->code, (PCRE2_SPTR)subject, len, 0,
                         PCRE2_NO_JIT | (regex->is_for_prefixes ? PCRE2_PARTIAL_HARD : 0),
                         scratch->data, scratch->context);
    }
    return rc;
}

static int run_within_budget(const struct regex *regex, const char *subject, size_t len,
                             struct regex_scratch *scratch)
{
    if (work_left != NULL) {
        return run_counted(regex, subject, len, scratch);
    }
    if (match_budget_is_spent()) {
        return PCRE2_ERROR_CALLOUT;
    }
    uint32_t steps = (uint32_t)(UNTIMED_WORK / step_work(regex, regex->code_size, len));
    scratch->callouts_left = scratch->callouts_per_check =
        (uint32_t)(UNTIMED_WORK / (len + regex->code_size));
    int rc =
        steps != 0 ? run_code(regex->code, steps, subject, len, scratch) : PCRE2_ERROR_MATCHLIMIT;
    if (rc != PCRE2_ERROR_MATCHLIMIT || match_budget_is_spent()) {
        return rc;
    }
    const pcre2_code *code = timed_code(unconst(regex));
    if (code == NULL && match_budget_has_share()) {
        code = regex->code;
    }
    return code != NULL ? run_code(code, MATCH_LIMIT, subject, len, scratch) : rc;
}

enum match_result regex_match(const struct regex *regex, const char *subject, size_t len,
                              struct regex_scratch **scratch)
{
    if (*scratch == NULL) {
        *scratch = scratch_new();
    }
    struct regex_scratch *own = *scratch;
    if (regex == NULL || own == NULL) {
        return MATCH_UNDECIDED;
    }
    int rc = match_budget_is_active() ? run_within_budget(regex, subject, len, own)
                                      : run_code(regex->code, MATCH_LIMIT, subject, len, own);
    if (rc < 0) {
        return rc == PCRE2_ERROR_NOMATCH ? MATCH_NO : MATCH_UNDECIDED;
    }
    own->groups = rc == 0 ? GROUPS : (size_t)rc; /* 0: the pattern has more groups than fit */
    return MATCH_YES;
}

bool regex_may_start_with(const struct regex *regex, const char *prefix, size_t len,
                          struct regex_scratch **scratch)
{
    if (*scratch == NULL) {
        *scratch = scratch_new();
    }
    return regex == NULL || *scratch == NULL ||
           run_counted(regex, prefix, len, *scratch) != PCRE2_ERROR_NOMATCH;
}

void regex_expand(const struct regex_scratch *scratch, const char *subject, const char *replacement,
                  struct buf *out)
{
    const size_t *offsets = pcre2_get_ovector_pointer(scratch->data);
    for (const char *at = replacement; *at != '\0'; at++) {
        if (at[0] != '$' || at[1] < '1' || at[1] > '9') {
            (void)buf_putc(out, *at);
            at += at[0] == '$' && at[1] == '$';
            continue;
        }
        size_t group = (size_t)(*++at - '0');
        const size_t *span = offsets + 2 * group;
        if (group < scratch->groups && span[0] < span[1]) {
            (void)buf_put(out, subject + span[0], span[1] - span[0]);
        }
    }
}

/* ---- searches, with a callout before each item of the pattern ---- */

struct search_deadline {
    int64_t cpu_ns;
    uint64_t mono_ns; /* the earliest moment at which cpu_ns can have passed */
};

/* Time in which the thread is preempted does not count, but its clock costs a system call. */
static int on_callout(pcre2_callout_block *block, void *arg)
{
    (void)block;
    struct search_deadline *deadline = arg;
    uint64_t now_ns = time_mono_ns();
    if (now_ns < deadline->mono_ns) {
        return 0;
    }
    int64_t left_ns = deadline->cpu_ns - thread_cpu_ns();
    if (left_ns <= 0) {
        return PCRE2_ERROR_CALLOUT;
    }
    deadline->mono_ns = now_ns + (uint64_t)left_ns;
    return 0;
}

enum match_result regex_search(const char *pattern, const char *subject, size_t len,
                               int64_t *budget_ns)
{
    struct search_deadline deadline = {.cpu_ns = thread_cpu_ns() + *budget_ns};
    int error = 0;
    size_t offset = 0;
    pcre2_code *code = pcre2_compile((PCRE2_SPTR)pattern, PCRE2_ZERO_TERMINATED,
                                     PCRE2_AUTO_CALLOUT | PCRE2_NEVER_UTF | PCRE2_NEVER_UCP, &error,
                                     &offset, NULL);
    pcre2_match_data *data = pcre2_match_data_create(1, NULL);
    pcre2_match_context *context = pcre2_match_context_create(NULL);
    int rc = PCRE2_ERROR_NOMEMORY;
    if (code != NULL && data != NULL && context != NULL) {
        (void)pcre2_set_callout(context, on_callout, &deadline);
        (void)pcre2_set_heap_limit(context, SEARCH_HEAP_KIB);
        rc = pcre2_match(code, (PCRE2_SPTR)(len > 0 ? subject : ""), len, 0, 0, data, context);
    }
    pcre2_match_context_free(context);
    pcre2_match_data_free(data);
    pcre2_code_free(code);
    *budget_ns = deadline.cpu_ns - thread_cpu_ns();
    if (rc >= 0) {
        return MATCH_YES;
    }
    return rc == PCRE2_ERROR_NOMATCH ? MATCH_NO : MATCH_UNDECIDED;
}
