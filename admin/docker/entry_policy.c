/*
 * Traefik runs the middlewares of an entry point and then those of the router. In Skein only one
 * value of a field applies, so a Route's own would replace that of the entry point's Policy.
 */
#include "admin/docker/translation.h"

#include "node/base/cidr.h"
#include "node/base/mem.h"
#include "proto/selector.h"

#include <string.h>
#include <strings.h>

static bool selects_by(const json_t *policy, const char *prefix)
{
    return strstr(text_at(policy, "selector"), prefix) != NULL;
}

json_t *entry_policies_find(json_t *stored)
{
    json_t *policies = json_array(), *object;
    const char *id;
    json_object_foreach(stored, id, object)
    {
        if (text_at_is(object, "kind", "Policy")) {
            json_array_append(policies, value_at(object, "spec"));
        }
    }
    return policies;
}

/* A wildcard counts for any number of labels, which errs toward the Policy's protection. */
static bool covers_host(const json_t *policy, const char *host)
{
    const json_t *hosts = value_at(policy, "hosts");
    for (size_t i = 0; i < json_array_size(hosts); i++) {
        const char *pattern = text_of(json_array_get(hosts, i));
        const char *suffix = pattern + strspn(pattern, "*");
        size_t skipped = strlen(host) - MIN(strlen(host), strlen(suffix));
        if (strcasecmp(host + (suffix != pattern ? skipped : 0), suffix) == 0) {
            return true;
        }
    }
    return json_array_size(hosts) == 0;
}

static bool selects(const json_t *policy, json_t *labels)
{
    size_t count = 0, size = json_object_size(labels) + 1;
    Skein__Pair *pairs = mem_array(size, sizeof(*pairs));
    Skein__Pair **list = mem_array(size, sizeof(*list));
    const char *key;
    json_t *value;
    json_object_foreach(labels, key, value)
    {
        pairs[count] = (Skein__Pair){.key = mem_strdup(key), .value = mem_strdup(text_of(value))};
        list[count] = &pairs[count];
        count++;
    }
    struct selector *selector = NULL;
    struct err_info err;
    bool matches = selector_parse(text_at(policy, "selector"), &selector, &err) != RC_OK ||
                   selector_matches(selector, list, count);
    selector_free(selector);
    for (size_t i = 0; i < count; i++) {
        mem_free(pairs[i].key);
        mem_free(pairs[i].value);
    }
    mem_free(list);
    mem_free(pairs);
    return matches;
}

bool docker_policy_selects(const json_t *policy, json_t *labels, const char *host)
{
    return covers_host(policy, host) && selects(policy, labels);
}

/* Returns the networks that are in both lists. NULL: there are none, or an entry is no network. */
static json_t *intersect(const json_t *left, const json_t *right)
{
    json_t *common = json_array();
    size_t rights = json_array_size(right);
    for (size_t i = 0; i < json_array_size(left) * rights; i++) {
        struct cidr a, b;
        struct err_info err;
        if (cidr_parse(text_of(json_array_get(left, i / rights)), &a, &err) != RC_OK ||
            cidr_parse(text_of(json_array_get(right, i % rights)), &b, &err) != RC_OK) {
            json_array_clear(common);
            break;
        }
        const struct cidr *narrow = a.bits > b.bits ? &a : &b, *wide = a.bits > b.bits ? &b : &a;
        char text[ADDR_TEXT_MAX];
        if (cidr_has(wide, narrow->addr, narrow->len)) {
            json_array_append_new(common, json_string(cidr_format(narrow, text)));
        }
    }
    if (json_array_size(common) == 0) {
        json_decref(common);
        return NULL;
    }
    return common;
}

const char *entry_policies_combine(const struct translation *translation, json_t *labels,
                                   json_t *spec)
{
    static const char *const fields[] = {"allowFrom",     "auth",           "waf",
                                         "clientAddress", "tls.clientAuth", "limits.bodyBytes"};
    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        const json_t *own = value_at(spec, fields[i]), *of_entry_point = NULL;
        size_t count = own != NULL;
        for (size_t j = 0; j < json_array_size(translation->policies); j++) {
            const json_t *policy = json_array_get(translation->policies, j);
            const json_t *value = value_at(value_at(policy, "route"), fields[i]);
            if (value != NULL &&
                (selects_by(policy, ENTRY_POINT_LABEL) || selects_by(policy, MIDDLEWARE_LABEL)) &&
                docker_policy_selects(policy, labels, text_at(spec, "host"))) {
                of_entry_point = selects_by(policy, ENTRY_POINT_LABEL) ? value : of_entry_point;
                count++;
            }
        }
        if (of_entry_point == NULL || count == 1) {
            continue;
        }
        json_t *common = count == 2 ? intersect(own, of_entry_point) : NULL; /* only of arrays */
        if (common == NULL) {
            return fields[i];
        }
        json_object_set_new(spec, fields[i], common);
    }
    return NULL;
}
