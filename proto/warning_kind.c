/*
 * The names of the kinds of impact warnings.
 */
#include "proto/warning_kind.h"

#include "proto/codec/near.h"

#include <stdio.h>
#include <string.h>

static const char *const names[] = {
    [WARNING_BLOCK_LIST] = "block-list",
    [WARNING_ALLOW_LIST] = "allow-list",
    [WARNING_ADDRESS_RULE] = "address-rule",
    [WARNING_AUTH] = "auth",
    [WARNING_CLIENT_CERTIFICATE] = "client-certificate",
    [WARNING_METHODS] = "methods",
    [WARNING_REFUSAL] = "refusal",
    [WARNING_WAF] = "waf",
    [WARNING_LIMITS] = "limits",
    [WARNING_TLS] = "tls",
    [WARNING_HEADERS] = "headers",
    [WARNING_CACHE] = "cache",
    [WARNING_TRUSTED_PROXIES] = "trusted-proxies",
    [WARNING_LISTENERS] = "listeners",
    [WARNING_EXPOSURE] = "exposure",
    [WARNING_POLICY] = "policy",
    [WARNING_TENANCY] = "tenancy",
    [WARNING_TOKEN] = "token",
    [WARNING_HARDENING] = "hardening",
    [WARNING_MOVED_REQUESTS] = "moved-requests",
    [WARNING_SECOND_HOST] = "second-host",
    [WARNING_TRAFFIC] = "traffic",
    [WARNING_IMPORT] = "import",
    [WARNING_INEFFECTIVE] = "ineffective",
    [WARNING_SECRET] = "secret",
    [WARNING_UNCHECKED] = "unchecked",
};

_Static_assert(WARNING_UNCHECKED < 32, "a set of kinds is a uint32_t");

const char *warning_kind_name(enum warning_kind kind)
{
    return names[kind];
}

const char *warning_kind_cure(enum warning_kind kind)
{
    static const char *const cures[] = {
        [WARNING_EXPOSURE] = "keep the route in its Shard, and that Shard on its nodes",
        [WARNING_MOVED_REQUESTS] = ("give the route that takes the requests the same protection, "
                                    "or put it into a Policy for the whole host"),
        [WARNING_SECOND_HOST] = "give the further host or port the same protection",
        [WARNING_TRAFFIC] =
            "correct the cause first, or change or delete those routes in this write",
        [WARNING_SECRET] =
            "move the header from Settings to a Policy of each namespace that needs it",
        [WARNING_UNCHECKED] = "split the write, or keep the fields that this version does not know",
    };
    if (kind == WARNING_IMPORT || kind == WARNING_INEFFECTIVE) {
        return NULL;
    }
    return cures[kind] != NULL
               ? cures[kind]
               : "keep the field or its Policy, or set the field to null in a patch";
}

enum warning_kind warning_kind_named(const char *name)
{
    enum warning_kind kind = 0;
    while (kind < WARNING_UNCHECKED && strcmp(name, names[kind]) != 0) {
        kind++;
    }
    return kind;
}

static int refuse_name(const char *name, struct err_info *err)
{
    if (strcmp(name, names[WARNING_UNCHECKED]) == 0) {
        return err_set(err, RC_INVALID,
                       "\"%s\" cannot be accepted alone, because it may hide any other warning",
                       name);
    }
    struct near near = {.word = name};
    for (size_t i = 0; i < WARNING_UNCHECKED; i++) {
        near_try(&near, names[i]);
    }
    return near_refuse(&near, "kind of warning", "a refusal names its kinds, such as auth", err);
}

int warning_kinds_parse(const char *text, uint32_t *mask, struct err_info *err)
{
    do {
        char name[2 * NEAR_WORD_MAX];
        text += strspn(text, " ");
        size_t len = strcspn(text, ",");
        (void)snprintf(name, sizeof(name), "%.*s", (int)MIN(len, sizeof(name) - 1), text);
        enum warning_kind kind = warning_kind_named(name);
        if (kind == WARNING_UNCHECKED) {
            return refuse_name(name, err);
        }
        *mask |= 1U << kind;
        text += len;
    } while (*text++ == ',');
    return RC_OK;
}

void warning_kinds_print(uint32_t mask, char out[WARNING_KINDS_SIZE])
{
    out[0] = '\0';
    for (enum warning_kind kind = 0; kind < WARNING_UNCHECKED; kind++) {
        size_t len = strlen(out);
        if ((mask >> kind & 1) != 0) {
            snprintf(out + len, WARNING_KINDS_SIZE - len, "%s%s", len > 0 ? "," : "", names[kind]);
        }
    }
}
