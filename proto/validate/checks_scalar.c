/*
 * Checks of single values. See checks.h.
 */
#include "proto/validate/checks.h"

#include "node/base/ascii.h"
#include "proto/validate/validate.h"

#include <ctype.h>
#include <string.h>

void check_people_text(struct faults *faults, const char *field, const char *text, size_t max)
{
    if (text == NULL) {
        return;
    }
    if (strlen(text) > max) {
        fault_field(faults, field, "is %zu bytes long; at most %zu are accepted", strlen(text),
                    max);
        return;
    }
    for (const char *c = text; *c != '\0'; c++) {
        if (iscntrl((unsigned char)*c) && *c != '\n' && *c != '\t' && *c != '\r') {
            fault_field(faults, field, "has the control byte 0x%02X", (unsigned char)*c);
            return;
        }
    }
}

bool is_token(const char *text)
{
    return ascii_is_token(text, strlen(text));
}

void check_token(struct faults *faults, const char *field, const char *text, const char *what)
{
    if (text != NULL && (!is_token(text) || strlen(text) > 256)) {
        /* The value in a pasted "Name: value" may be a secret. */
        enum { SHOWN_MAX = 60, VALUE_BYTES_MIN = 8 };
        size_t name_len = strcspn(text, ":= ");
        bool has_value = strlen(text + name_len) > VALUE_BYTES_MIN;
        fault_field(faults, field, "\"%.*s%s\" is not a valid %s: use letters, digits and - _ .",
                    (int)MIN(has_value ? name_len + 1 : SHOWN_MAX, (size_t)SHOWN_MAX), text,
                    has_value ? "***" : "", what);
    }
}

void check_pem(struct faults *faults, const char *field, const char *text, const char *label)
{
    if (text == NULL) {
        return;
    }
    /* A list grows with each revocation. The rest of its object must still fit into a row. */
    size_t max = strcmp(label, "X509 CRL") == 0 ? 3 * PEM_MAX_BYTES : PEM_MAX_BYTES;
    if (strlen(text) > max) {
        fault_field(faults, field, "is %zu bytes long; at most %zu are accepted", strlen(text),
                    max);
        return;
    }
    const char *begin = strstr(text, "-----BEGIN ");
    if (begin == NULL || strstr(begin, "-----END ") == NULL ||
        strncmp(begin + strlen("-----BEGIN "), label, strlen(label)) != 0) {
        fault_field(faults, field, "is not PEM text that starts with -----BEGIN %s-----", label);
    }
}

bool is_object_name(const char *text)
{
    for (const char *part = text;; part++) {
        size_t len = strspn(part, "abcdefghijklmnopqrstuvwxyz0123456789-");
        if (len == 0 || part[0] == '-' || part[len - 1] == '-') {
            return false;
        }
        part += len;
        if (*part != '.') {
            return *part == '\0' && part - text <= NAME_LONG_MAX_BYTES;
        }
    }
}

void check_name(struct faults *faults, const char *field, const char *text, size_t max)
{
    if (text == NULL) {
        return;
    }
    if (strlen(text) > max) {
        fault_field(faults, field, "is %zu bytes long; at most %zu are accepted", strlen(text),
                    max);
    } else if (!is_object_name(text)) {
        fault_field(faults, field,
                    "\"%.80s\" is not a valid name: lower-case letters, digits, '-' and '.', "
                    "starting and ending with a letter or digit",
                    text);
    }
}

void check_server_name(struct faults *faults, const char *field, const char *text)
{
    char canonical[NAME_LONG_MAX_BYTES + 1];
    struct err_info err;
    if (text == NULL) {
        return;
    }
    if (host_canonical(text, canonical, &err) != RC_OK) {
        fault_field(faults, field, "%s", err.text);
    } else if (canonical[0] == '*') {
        fault_field(faults, field, "\"%.80s\" is a wildcard; expected one name", text);
    }
}

void check_path(struct faults *faults, const char *field, const char *text)
{
    char canonical[PATH_MAX_BYTES + 1];
    struct err_info err;
    if (text == NULL) {
        return;
    }
    if (text[0] == '\0') {
        fault_field(faults, field, "is empty; expected a path such as /healthz");
    } else if (path_canonical(text, true, canonical, &err) != RC_OK) {
        fault_field(faults, field, "%s", err.text);
    }
}

/* The name part of a label's key, or a label's value: as Kubernetes has them. */
static bool is_label_text(const char *text, size_t len)
{
    if (len == 0 || len > 63 || !isalnum((unsigned char)text[0]) ||
        !isalnum((unsigned char)text[len - 1])) {
        return false;
    }
    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)text[i];
        if (c >= 0x80 || (!isalnum(c) && c != '-' && c != '_' && c != '.')) {
            return false;
        }
    }
    return true;
}

bool zone_is_valid(const char *zone)
{
    return is_label_text(zone, strlen(zone));
}

static bool is_label_key(const char *key)
{
    const char *slash = strchr(key, '/');
    if (slash == NULL) {
        return is_label_text(key, strlen(key));
    }
    return name_is_dns(key, (size_t)(slash - key)) && is_label_text(slash + 1, strlen(slash + 1));
}

void check_labels(struct faults *faults, const char *field, Skein__Pair *const *pairs, size_t count,
                  bool annotations)
{
    size_t mark = faults_enter(faults, field);
    for (size_t i = 0; i < count; i++) {
        const char *key = pairs[i]->key != NULL ? pairs[i]->key : "";
        const char *value = pairs[i]->value != NULL ? pairs[i]->value : "";
        size_t item = faults_enter_key(faults, key);
        if (!is_label_key(key)) {
            fault_add(faults,
                      "\"%.80s\" is not a valid key: up to 63 letters, digits, '-', '_' and '.', "
                      "with or without example.com/ before it",
                      key);
        }
        for (size_t j = 0; j < i; j++) {
            if (pairs[j]->key != NULL && strcmp(pairs[j]->key, key) == 0) {
                fault_add(faults, "appears twice");
                break;
            }
        }
        if (annotations && strlen(value) > HEADER_VALUE_MAX) {
            fault_add(faults, "is %zu bytes long; at most %d are accepted", strlen(value),
                      HEADER_VALUE_MAX);
        } else if (!annotations && value[0] != '\0' && !is_label_text(value, strlen(value))) {
            fault_add(faults,
                      "\"%.80s\" is not a valid label value: up to 63 letters, digits, '-', '_' "
                      "and '.', starting and ending with a letter or digit",
                      value);
        }
        faults_leave(faults, item);
    }
    faults_leave(faults, mark);
}

void check_absent(struct faults *faults, const char *field, bool present, const char *why)
{
    if (present) {
        fault_field(faults, field, "is not allowed %s", why);
    }
}
