/*
 * Text forms of scalars. Pure.
 */
#include "proto/codec/scalar.h"

#include "node/base/mem.h"
#include "node/base/user_text.h"

#include <ctype.h>
#include <stdckdint.h>
#include <stdio.h>
#include <string.h>

static const struct {
    const char *name;
    uint64_t ms;
} units[] = {
    {"d", 86400000}, {"h", 3600000}, {"m", 60000}, {"s", 1000}, {"ms", 1},
};

bool u64_parse(const char *text, size_t len, uint64_t *ret_value)
{
    uint64_t value = 0;
    if (len == 0) {
        return false;
    }
    for (size_t i = 0; i < len; i++) {
        if (!isdigit((unsigned char)text[i]) || ckd_mul(&value, value, 10) ||
            ckd_add(&value, value, (uint64_t)(text[i] - '0'))) {
            return false;
        }
    }
    *ret_value = value;
    return true;
}

const char *duration_format(uint64_t ms, char out[DURATION_TEXT_MAX])
{
    size_t used = 0;
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        uint64_t number = ms / units[i].ms;
        ms %= units[i].ms;
        if (number != 0) {
            used += (size_t)snprintf(out + used, DURATION_TEXT_MAX - used, "%llu%s",
                                     (unsigned long long)number, units[i].name);
        }
    }
    if (used == 0) {
        (void)snprintf(out, DURATION_TEXT_MAX, "0s");
    }
    return out;
}

/* Days since 1970-01-01 of a Gregorian date (Hinnant, "days_from_civil"). */
static int64_t days_from_civil(int64_t year, int64_t month, int64_t day)
{
    year -= month <= 2;
    int64_t era = year / 400;
    int64_t year_of_era = year - era * 400;
    int64_t day_of_year = (153 * (month + (month > 2 ? -3 : 9)) + 2) / 5 + day - 1;
    int64_t day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    return era * 146097 + day_of_era - 719468;
}

static bool take_number(const char **at, size_t digits, int64_t low, int64_t high,
                        int64_t *ret_value)
{
    uint64_t value = 0;
    if (strnlen(*at, digits) < digits || !u64_parse(*at, digits, &value) || (int64_t)value < low ||
        (int64_t)value > high) {
        return false;
    }
    *at += digits;
    *ret_value = (int64_t)value;
    return true;
}

static bool take_char(const char **at, char wanted, char or_else)
{
    if (**at == '\0' || (**at != wanted && **at != or_else)) {
        return false;
    }
    (*at)++;
    return true;
}

/* Digits beyond milliseconds are cut. */
static bool take_fraction(const char **at, int64_t *ret_ms)
{
    *ret_ms = 0;
    if (**at != '.') {
        return true;
    }
    (*at)++;
    size_t digits = strspn(*at, "0123456789");
    int64_t scale = 100;
    for (size_t i = 0; i < digits; i++) {
        *ret_ms += ((*at)[i] - '0') * scale;
        scale /= 10;
    }
    *at += digits;
    return digits != 0;
}

static bool take_offset(const char **at, int64_t *ret_minutes)
{
    *ret_minutes = 0;
    if (**at == 'Z' || **at == 'z') {
        (*at)++;
        return true;
    }
    int64_t sign = **at == '-' ? -1 : 1;
    int64_t hours = 0;
    int64_t minutes = 0;
    if (!take_char(at, '+', '-') || !take_number(at, 2, 0, 23, &hours) ||
        !take_char(at, ':', ':') || !take_number(at, 2, 0, 59, &minutes)) {
        return false;
    }
    *ret_minutes = sign * (hours * 60 + minutes);
    return true;
}

static int64_t days_of_month(int64_t year, int64_t month)
{
    int64_t next =
        month == 12 ? days_from_civil(year + 1, 1, 1) : days_from_civil(year, month + 1, 1);
    return next - days_from_civil(year, month, 1);
}

int wall_parse(const char *text, uint64_t *ret_wall_ms, struct err_info *err)
{
    const char *at = text;
    size_t len = strlen(text);
    user_text_trim(&at, &len);
    const char *end = at + len;
    int64_t year = 0;
    int64_t month = 0;
    int64_t day = 0;
    int64_t hour = 0;
    int64_t minute = 0;
    int64_t second = 0; /* 60 is a leap second, taken as the one after */
    int64_t ms = 0;
    int64_t offset = 0;
    bool good = take_number(&at, 4, 1970, 9999, &year) && take_char(&at, '-', '-') &&
                take_number(&at, 2, 1, 12, &month) && take_char(&at, '-', '-') &&
                take_number(&at, 2, 1, 31, &day) && day <= days_of_month(year, month) &&
                (take_char(&at, 'T', 't') || take_char(&at, ' ', ' ')) &&
                take_number(&at, 2, 0, 23, &hour) && take_char(&at, ':', ':') &&
                take_number(&at, 2, 0, 59, &minute) && take_char(&at, ':', ':') &&
                take_number(&at, 2, 0, 60, &second) && take_fraction(&at, &ms) &&
                take_offset(&at, &offset) && at == end;
    int64_t seconds =
        days_from_civil(year, month, day) * 86400 + hour * 3600 + (minute - offset) * 60 + second;
    if (!good || seconds < 0) {
        return err_set(err, RC_INVALID, "\"%.40s\" is not a time such as 2026-01-31T10:00:00Z",
                       text);
    }
    *ret_wall_ms = (uint64_t)seconds * 1000 + (uint64_t)ms;
    return RC_OK;
}
