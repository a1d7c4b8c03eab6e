/*
 * Readers for the scalars that people type: keywords, booleans, counts, sizes and durations.
 * Objects, node settings, query parameters and command-line flags all use them; see scalar.h.
 */
#include "proto/codec/scalar.h"

#include "node/base/user_text.h"

#include <ctype.h>
#include <stdckdint.h>
#include <string.h>
#include <strings.h>

/* The part of a text that is not read yet. */
struct scalar_input {
    const char *at;
    size_t len;
};

static struct scalar_input trimmed(const char *text)
{
    struct scalar_input input = {text, strlen(text)};
    user_text_trim(&input.at, &input.len);
    return input;
}

static struct scalar_input take_while(struct scalar_input *input, int (*accepts)(int))
{
    struct scalar_input taken = {input->at, 0};
    while (taken.len < input->len && accepts((unsigned char)input->at[taken.len]) != 0) {
        taken.len++;
    }
    input->at += taken.len;
    input->len -= taken.len;
    return taken;
}

/* The words are separated by spaces. Case is ignored. */
static bool is_one_of(struct scalar_input word, const char *words)
{
    while (*words != '\0') {
        size_t len = strcspn(words, " ");
        if (len == word.len && strncasecmp(words, word.at, len) == 0) {
            return true;
        }
        words += len + strspn(words + len, " ");
    }
    return false;
}

bool keyword_matches(const char *text, const char *keyword)
{
    struct scalar_input input = trimmed(text);
    for (size_t i = 0; i < input.len; i++) {
        if (tolower((unsigned char)input.at[i]) == tolower((unsigned char)*keyword)) {
            keyword++;
        } else if (i == 0 || i + 1 == input.len || strchr("-_ ", input.at[i]) == NULL) {
            return false;
        }
    }
    return *keyword == '\0';
}

bool bool_parse(const char *text, bool *ret_value)
{
    struct scalar_input input = trimmed(text);
    bool value = is_one_of(input, "true yes on 1");
    if (!value && !is_one_of(input, "false no off 0")) {
        return false;
    }
    *ret_value = value;
    return true;
}

bool count_parse(const char *text, uint64_t *ret_value)
{
    struct scalar_input input = trimmed(text);
    size_t sign = input.len != 0 && input.at[0] == '+' ? 1 : 0;
    return u64_parse(input.at + sign, input.len - sign, ret_value);
}

/* ---- numbers with units ---- */

enum { FRACTION_DIGITS_MAX = 6 }; /* times the largest unit, this still fits 64 bits */

struct scalar_unit {
    const char *names;
    uint64_t factor;
};

struct scalar_quantity {
    uint64_t whole;
    uint64_t numerator; /* of the fraction */
    uint64_t denominator;
    struct scalar_input unit; /* may be empty */
};

static bool take_quantity(struct scalar_input *input, struct scalar_quantity *quantity)
{
    *quantity = (struct scalar_quantity){.denominator = 1};
    struct scalar_input digits = take_while(input, isdigit);
    bool has_point = input->len != 0 && input->at[0] == '.';
    if ((digits.len != 0 || !has_point) && !u64_parse(digits.at, digits.len, &quantity->whole)) {
        return false;
    }
    if (has_point) {
        input->at++;
        input->len--;
        digits = take_while(input, isdigit);
        if (digits.len > FRACTION_DIGITS_MAX ||
            !u64_parse(digits.at, digits.len, &quantity->numerator)) {
            return false;
        }
        for (size_t i = 0; i < digits.len; i++) {
            quantity->denominator *= 10;
        }
    }
    user_text_trim(&input->at, &input->len);
    quantity->unit = take_while(input, isalpha);
    user_text_trim(&input->at, &input->len);
    return true;
}

/* Returns 0 for an unknown unit. */
static uint64_t unit_factor(struct scalar_input name, const struct scalar_unit *units, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (is_one_of(name, units[i].names)) {
            return units[i].factor;
        }
    }
    return 0;
}

/* Rounds down. Returns false on overflow. */
static bool add_quantity(const struct scalar_quantity *quantity, uint64_t factor, uint64_t *total)
{
    uint64_t whole = 0;
    uint64_t fraction = quantity->numerator * factor / quantity->denominator;
    return !ckd_mul(&whole, quantity->whole, factor) && !ckd_add(total, *total, whole) &&
           !ckd_add(total, *total, fraction);
}

static int refuse(const char *text, const char *reason, struct err_info *err)
{
    if (strchr(text, ',') != NULL) {
        reason = "has a comma; write a decimal point, and no thousands separator";
    }
    return err_set(err, RC_INVALID, "\"%.40s\" %s", text, reason);
}

int duration_parse(const char *text, uint64_t *ret_ms, struct err_info *err)
{
    static const struct scalar_unit units[] = {
        {"d day days", 86400000},
        {"h hr hrs hour hours", 3600000},
        {"m min mins minute minutes", 60000},
        {"s sec secs second seconds", 1000},
        {"ms msec millisecond milliseconds", 1},
    };
    static const char malformed[] = "is not a duration such as 500ms, 1.5s, 1h30m or 2d";
    struct scalar_input input = trimmed(text);
    uint64_t total = 0;
    uint64_t previous = UINT64_MAX;
    do {
        struct scalar_quantity part;
        if (!take_quantity(&input, &part)) {
            return refuse(text, malformed, err);
        }
        if (part.unit.len == 0 && input.len == 0) {
            return refuse(text, "has no unit; a duration ends in ms, s, m, h or d", err);
        }
        if (part.unit.len == 1 && part.unit.at[0] == 'M') {
            return refuse(text, "could mean minutes or months; write m for minutes", err);
        }
        uint64_t factor = unit_factor(part.unit, units, ARRAY_LEN(units));
        if (factor == 0 || factor >= previous) {
            return refuse(text, malformed, err);
        }
        if (part.numerator * factor % part.denominator != 0) {
            return refuse(text, "is not a whole number of milliseconds", err);
        }
        if (!add_quantity(&part, factor, &total)) {
            return refuse(text, "is too long", err);
        }
        previous = factor;
    } while (input.len != 0);
    *ret_ms = total;
    return RC_OK;
}

int size_parse(const char *text, uint64_t *ret_bytes, struct err_info *err)
{
    static const struct scalar_unit units[] = {
        {"B byte bytes", 1},    {"kB", 1000},           {"MB", 1000000},
        {"GB", 1000000000},     {"TB", 1000000000000},  {"KiB Ki", 1ULL << 10},
        {"MiB Mi", 1ULL << 20}, {"GiB Gi", 1ULL << 30}, {"TiB Ti", 1ULL << 40},
    };
    static const char malformed[] = "is not a size such as 4096, 64KiB or 10MB";
    struct scalar_input input = trimmed(text);
    struct scalar_quantity size;
    if (!take_quantity(&input, &size) || input.len != 0) {
        return refuse(text, malformed, err);
    }
    if (is_one_of(size.unit, "k m g t")) {
        /* NGINX and HAProxy read 10M as binary, Kubernetes as decimal. */
        int letter = toupper((unsigned char)size.unit.at[0]);
        return err_set(err, RC_INVALID,
                       "\"%.40s\" has an ambiguous unit; write %ciB (powers of 1024, as in NGINX "
                       "and HAProxy) or %cB (powers of 1000)",
                       text, letter, letter);
    }
    uint64_t factor = size.unit.len == 0 ? 1 : unit_factor(size.unit, units, ARRAY_LEN(units));
    uint64_t total = 0;
    if (factor == 0) {
        return refuse(text, malformed, err);
    }
    if (!add_quantity(&size, factor, &total)) {
        return refuse(text, "is too large", err);
    }
    if ((factor == 1 && size.denominator != 1) || (total == 0 && size.numerator != 0)) {
        return refuse(text, "is not a whole number of bytes", err);
    }
    *ret_bytes = total;
    return RC_OK;
}
