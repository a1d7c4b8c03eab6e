/*
 * Validates an AddressList, and the entries of fields that list networks. Thread: pure.
 */
#include "node/base/mem.h"
#include "proto/address_list.h"
#include "proto/compact.h"
#include "proto/fault.h"
#include "proto/validate/checks.h"

#include <string.h>

enum { DIGEST_LEN = 32 };

void validate_address_list(const ProtobufCMessage *message, struct faults *faults)
{
    const Skein__AddressListSpec *spec = address_list_spec(message);
    if (spec == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "spec");
    for (size_t i = 0; i < spec->n_networks; i++) {
        struct cidr network;
        struct err_info err;
        if (cidr_parse_masked(spec->networks[i], &network, &err) != RC_OK) {
            size_t item = faults_enter_item(faults, "networks", i);
            fault_add(faults, "%s", err.text);
            faults_leave(faults, item);
        }
    }
    if (spec->digest != NULL && strlen(spec->digest) > DIGEST_LEN) {
        fault_field(faults, "digest", "is longer than %d bytes", DIGEST_LEN);
    }
    if (spec->has_packed) {
        struct cidr *networks = address_list_networks(spec);
        if (networks == NULL) {
            fault_field(faults, "packed", "holds no networks; write the list with spec.networks");
        }
        mem_free(networks);
    }
    check_allow_namespaces(faults, spec->allow_namespaces, spec->n_allow_namespaces);
    faults_leave(faults, mark);
}

void check_allow_namespaces(struct faults *faults, char *const *names, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        size_t mark = faults_enter_item(faults, "allowNamespaces", i);
        if (strcmp(names[i], "*") != 0) {
            check_namespace_name(faults, NULL, names[i]);
        }
        faults_leave(faults, mark);
    }
}

static bool is_list_reference(const char *text)
{
    const char *name = text + strlen(CIDR_LIST_PREFIX);
    const char *slash = strchr(name, '/');
    return slash == NULL ? is_object_name(name)
                         : name_is_label(name, (size_t)(slash - name)) && is_object_name(slash + 1);
}

void check_cidrs(struct faults *faults, const char *field, char *const *texts, size_t count)
{
    if (is_validated_list(texts, count)) {
        return;
    }
    size_t lists = 0;
    const void *policy = NULL; /* a list that adds up has the elements of several sources */
    for (size_t i = 0; i < count; i++) {
        struct cidr network;
        struct err_info err;
        int rc = RC_OK;
        if (!cidr_is_list(texts[i])) {
            if (policy == NULL || !shared_contains(policy, texts[i])) {
                policy = shared_block_of(texts[i]);
            }
            if (policy == NULL) {
                rc = cidr_parse(texts[i], &network, &err);
            }
        } else if (!is_list_reference(texts[i])) {
            rc = err_set(&err, RC_INVALID, "\"%.80s\" is not list:NAME or list:NAMESPACE/NAME",
                         texts[i]);
        } else if (++lists > CIDR_SET_LISTS_MAX) {
            rc = err_set(&err, RC_INVALID, "one field can name at most %d lists",
                         CIDR_SET_LISTS_MAX);
        }
        if (rc != RC_OK) {
            size_t mark = faults_enter_item(faults, field, i);
            fault_add(faults, "%s", err.text);
            faults_leave(faults, mark);
        }
    }
}

static void require_namespace(void *faults, const struct list_reference *reference)
{
    if (strchr(reference->id, '/') == NULL) {
        fault_field(faults, reference->path,
                    "a cluster-wide object has no namespace; expected list:NAMESPACE/%.80s",
                    reference->id);
    }
}

void check_list_namespaces(struct faults *faults, const ProtobufCMessage *spec)
{
    list_references_each(spec, NULL, require_namespace, faults);
}
