/*
 * Reads the Kubernetes objects of an import, with their lines.
 */
#include "admin/import/kube/kube_internal.h"

#include "admin/import/fields.h"
#include "node/base/mem.h"
#include "node/base/user_text.h"
#include "proto/codec/manifest.h"
#include "proto/codec/yaml_read.h"
#include "proto/fault.h"
#include "proto/validate/validate.h"

static const struct known_kind {
    const char *kind, *version_prefix;
} known_kinds[] = {
    {"Route", "route.openshift.io/"},
    {"Route", "v1"},
    {"Ingress", "networking.k8s.io/"},
    {"Ingress", "extensions/"},
    {"HTTPRoute", "gateway.networking.k8s.io/"},
    {"GRPCRoute", "gateway.networking.k8s.io/"},
    {"TLSRoute", "gateway.networking.k8s.io/"},
    {"TCPRoute", "gateway.networking.k8s.io/"},
    {"UDPRoute", "gateway.networking.k8s.io/"},
    {"Gateway", "gateway.networking.k8s.io/"},
    {"ListenerSet", "gateway.networking.k8s.io/"},
    {"ReferenceGrant", "gateway.networking.k8s.io/"},
    {"BackendTLSPolicy", "gateway.networking.k8s.io/"},
    {"Policy", "skein.dev/"},
    {"Service", "v1"},
    {"Secret", "v1"},
    {"ConfigMap", "v1"},
    {"Namespace", "v1"},
    {"EndpointSlice", "discovery.k8s.io/"},
    {"IngressClass", "networking.k8s.io/"},
    {"GatewayClass", "gateway.networking.k8s.io/"},
    {"FrontendConfig", "networking.gke.io/"},
    {"Middleware", "traefik.io/"},
    {"Middleware", "traefik.containo.us/"},
};

/* The objects of these API groups, and these kinds, do not configure a router. */
static const char harmless_groups[] =
    "v1 apps/* batch/* autoscaling*/* policy/* rbac.*/* storage.k8s.io/* scheduling.k8s.io/* "
    "coordination.k8s.io/* apiextensions.k8s.io/* admissionregistration.k8s.io/* "
    "kustomize.config.k8s.io/* *cert-manager.io/* certmanager.k8s.io/* monitoring.*/* "
    "externaldns.k8s.io/* external-secrets.io/* bitnami.com/* secrets-store.csi.x-k8s.io/* "
    "keda.sh/* metallb.io/* argoproj.io/* tekton.dev/* apps.openshift.io/* build.openshift.io/* "
    "image.openshift.io/* project.openshift.io/* security.openshift.io/* "
    "authorization.openshift.io/* console.openshift.io/* operators.coreos.com/*";
static const char harmless_kinds[] =
    "Deployment DaemonSet ReplicaSet NetworkPolicy ManagedCertificate";

struct kube *kube_new(struct import *import)
{
    struct kube *kube =
        kube_model_new(&(struct kube_options){.domain = import->domain,
                                              .waf_backend = import->waf_backend,
                                              .tcp_services = import->tcp_services,
                                              .udp_services = import->udp_services});
    kube->live = false;
    kube->import = import;
    kube->inputs = json_array();
    json_t **maps[] = {&kube->lines, &kube->objects, &kube->emitted, &kube->targets};
    for (size_t i = 0; i < ARRAY_LEN(maps); i++) {
        *maps[i] = json_object();
        (void)json_array_append_new(kube->inputs, *maps[i]);
    }
    return kube;
}

struct document_walk {
    struct kube *kube;
    json_t *lines;       /* by path, as the YAML reader records them */
    struct faults where; /* only its path is used */
};

static size_t line_of_key(struct document_walk *walk, const char *key, size_t fallback)
{
    size_t mark = faults_enter_key(&walk->where, key);
    json_int_t line = json_integer_value(json_object_get(walk->lines, walk->where.path));
    faults_leave(&walk->where, mark);
    return line > 0 ? (size_t)line : fallback;
}

static json_t *scalar_text(json_t *value)
{
    if (json_is_string(value)) {
        return json_copy(value);
    }
    if (json_is_real(value)) {
        return json_sprintf("%.15g", json_real_value(value));
    }
    char text[64];
    size_t len = json_dumpb(value, text, sizeof(text), JSON_ENCODE_ANY);
    return json_stringn(text, MIN(len, sizeof(text)));
}

json_t *kube_normalise(json_t *value)
{
    json_t *copy = json_is_object(value)  ? json_object()
                   : json_is_array(value) ? json_array()
                                          : scalar_text(value);
    KUBE_EACH_MEMBER(key, member, value)
    {
        if (!json_is_null(member) && !text_is(key, "managedFields")) {
            put(copy, key, kube_normalise(member));
        }
    }
    KUBE_EACH(member, value)
    {
        (void)json_array_append_new(copy, kube_normalise(member));
    }
    return copy;
}

static void record_lines(struct document_walk *walk, json_t *value, size_t line)
{
    kube_set_line(walk->kube, value, line);
    KUBE_EACH_MEMBER(key, member, value)
    {
        size_t member_line = line_of_key(walk, key, line);
        size_t mark = faults_enter_key(&walk->where, key);
        record_lines(walk, member, member_line);
        faults_leave(&walk->where, mark);
    }
    KUBE_EACH(member, value)
    {
        size_t mark = faults_enter_idx(&walk->where, member_at);
        const char *first = text_or(json_object_iter_key(json_object_iter(member)), "");
        record_lines(walk, member, line_of_key(walk, first, line));
        faults_leave(&walk->where, mark);
    }
}

static json_t *keep_document(struct document_walk *walk, json_t *value, size_t line)
{
    json_t *copy = kube_normalise(value);
    record_lines(walk, copy, line);
    (void)json_array_append_new(walk->kube->inputs, copy);
    return copy;
}

static const struct known_kind *find_kind(const struct source *source)
{
    const char *version = text_at(source->object, "apiVersion");
    for (size_t i = 0; i < ARRAY_LEN(known_kinds); i++) {
        const char *prefix = known_kinds[i].version_prefix;
        if (keyword_matches(source->kind, known_kinds[i].kind) && after(version, prefix) != NULL) {
            return &known_kinds[i];
        }
    }
    return NULL;
}

static void index_targets(struct source *policy, const json_t *target)
{
    KUBE_EACH(item, target)
    {
        index_targets(policy, item);
    }
    if (json_is_object(target)) {
        const char *key =
            kube_printf(policy->kube, "%s/%s", text_at(target, "kind"), text_at(target, "name"));
        put(policy->kube->targets, key, json_string(policy->kind));
    }
}

/* Returns false if the object may hide a Route or an Ingress. */
static bool report_unknown_kind(struct source *source)
{
    const char *kind = source->kind;
    if (text_is(kind, "Template")) {
        kube_report(source, KUBE_ERROR, NULL, "expand the template first with oc process --local");
        return false;
    }
    const json_t *rule = json_array_get(value_at(source->object, "spec.rules"), 0);
    if (text_is(kind, "Route") || text_is(kind, "Ingress") ||
        value_at(rule, "http.paths") != NULL || value_at(source->object, "spec.to.name") != NULL) {
        kube_report(source, KUBE_ERROR, NULL, "this kind with apiVersion \"%s\" is not supported",
                    text_at(source->object, "apiVersion"));
        return false;
    }
    if (kube_is_listed(harmless_kinds, kind, "") ||
        kube_is_listed(harmless_groups, text_at(source->object, "apiVersion"), "")) {
        kube_report(source, KUBE_NOTE, NULL, "this kind is not translated");
    } else if (text_is(kind, "IngressController")) {
        kube_report(source, KUBE_ERROR, NULL,
                    "this kind is not translated; give each router, including the default one, a "
                    "Shard with "
                    "mode: Refuse, its selectors, a nodeSelector and a VirtualAddress "
                    "(docs/migration/openshift.md), and remove it from the input");
    } else {
        kube_report(source, KUBE_ERROR, NULL,
                    "this kind is not translated; if it does not affect routing or access, remove "
                    "it from the input");
    }
    return true;
}

static void read_settings(struct source *source)
{
    const json_t *fault = kube_keep(source->kube, import_first_fault(source->object));
    if (fault != NULL) {
        kube_report(source, KUBE_ERROR, NULL, "%s", text_of(fault));
    } else {
        kube_model_set_timeouts(source->kube, value_at(source->object, "spec.timeouts"));
        struct import *import = source->kube->import;
        json_decref(import->settings);
        import->settings = json_incref(value_at(source->object, "spec"));
        import_note(import, IMPORT_SETTINGS, kube_place(source, NULL),
                    "Settings %s: the routes rely on these values; the output has no Settings, so "
                    "apply them separately",
                    source->name);
    }
}

static bool index_object(struct source *source)
{
    struct kube *kube = source->kube;
    const struct known_kind *known = find_kind(source);
    /* An import has no cluster to ask, so its input may have the Settings of Skein. */
    if (text_is(source->kind, "Settings") && value_at(source->object, "apiVersion") == NULL) {
        read_settings(source);
        return true;
    }
    if (known == NULL) {
        index_targets(source, value_at(source->object, "spec.targetRef"));
        index_targets(source, value_at(source->object, "spec.targetRefs"));
        index_targets(source, value_at(source->object, "spec.targetSelectors"));
        return report_unknown_kind(source);
    }
    source->kind = known->kind;
    if (*source->name == '\0' || !name_is_label(source->namespace_, strlen(source->namespace_))) {
        kube_report(source, KUBE_ERROR, value_at(source->object, "metadata"), "%s",
                    *source->name == '\0' ? "metadata.name is missing"
                                          : "the namespace is not a valid name");
        return false;
    }
    bool is_class = kube_is_listed("*Class", source->kind, "");
    const char *id = kube_printf(
        kube, "%s/%s/%s", source->kind,
        is_class || text_is(source->kind, "Namespace") ? "" : source->namespace_, source->name);
    if (json_object_get(kube->objects, id) != NULL) {
        kube_report(source, KUBE_NOTE, NULL, "replaces an earlier object of the same name");
    }
    put(kube->objects, id,
        json_pack("{sO so sI}", "object", source->object, "file", json_string_nocheck(source->file),
                  "order", (json_int_t)json_object_size(kube->objects)));
    if (text_is(kube_annotation_text(source, "ingressclass.kubernetes.io/is-default-class"),
                "true")) {
        /* An Ingress without a class finds it under the empty name. */
        (void)json_object_set(kube->objects, "IngressClass//", json_object_get(kube->objects, id));
    }
    if (!is_class) {
        graph_put(kube->graph, id, json_true());
    }
    return true;
}

/* The items of a typed list, such as IngressList, have no kind of their own. */
static void inherit_kind(json_t *item, const json_t *list)
{
    const char *kind = text_at(list, "kind");
    const char *suffix = strstr(kind, "List");
    if (value_at(item, "kind") == NULL && suffix != NULL) {
        kube_set(item, "kind", json_stringn(kind, (size_t)(suffix - kind)));
        kube_set_text(item, "apiVersion", text_at(list, "apiVersion"));
    }
}

static bool add_object(struct kube *kube, const char *file, json_t *object)
{
    json_t *items = json_is_array(object) ? object : value_at(object, "items");
    if (json_is_array(items)) {
        bool complete = true;
        KUBE_EACH(item, items)
        {
            inherit_kind(item, object);
            complete &= add_object(kube, file, item);
        }
        return complete;
    }
    struct source source = {
        .kube = kube,
        .file = file,
        .object = object,
        .kind = text_at(object, "kind"),
        .name = text_at(object, "metadata.name"),
        .namespace_ = text_or(text_at(object, "metadata.namespace"), kube->import->namespace_)};
    if (*source.kind == '\0') {
        import_note(kube->import, IMPORT_ERROR, kube_place(&source, NULL),
                    "expected an object with a kind");
        return false;
    }
    return index_object(&source);
}

bool kube_read(struct kube *kube, const char *file, const char *text, size_t len)
{
    struct err_info err = {0};
    struct document_walk walk = {.kube = kube, .lines = json_object()};
    int rc = user_text_begin(&text, &len, &err);
    struct yaml_reader *reader = yaml_reader_new(text, len, walk.lines);
    yaml_reader_allow_aliases(reader, MANIFEST_BYTES_MAX);
    struct yaml_document document;
    bool complete = true;
    while (rc == RC_OK && (rc = yaml_reader_next(reader, &document, &err)) == RC_OK) {
        if (!json_is_null(document.value)) {
            json_t *object = keep_document(&walk, document.value, document.line);
            complete &= add_object(kube, file, object);
        }
        json_decref(document.value);
        mem_free(document.item_lines);
    }
    yaml_reader_free(reader);
    struct err_info json_err = {0};
    if (rc == RC_INVALID && json_parse(text, len, &document.value, &json_err) == RC_OK) {
        /* libyaml refuses the surrogate pairs of JSON. Lines past that point are not known. */
        complete = add_object(kube, file, keep_document(&walk, document.value, 0));
        json_decref(document.value);
        rc = RC_NOT_FOUND;
    }
    json_decref(walk.lines);
    if (rc != RC_NOT_FOUND) {
        import_note(kube->import, IMPORT_ERROR, (struct import_place){file, 0}, "%s%s", err.text,
                    memmem(text, len, "{{", 2) != NULL ? "; render templates first" : "");
    }
    return complete && rc == RC_NOT_FOUND;
}

void kube_translate(struct kube *kube)
{
    graph_run(kube->graph);
}
