/*
 * Source objects: their age, and the documents that they emit.
 */
#include "admin/import/fields.h"
#include "admin/import/kube/kube_internal.h"

#include "node/base/mem.h"

#include <stdlib.h>

struct source kube_source(struct kube *kube, const char *id)
{
    const char *first = strchr(id, '/');
    const char *second = strchr(first + 1, '/');
    const json_t *origin = json_object_get(kube->objects, id);
    struct source source = {.kube = kube,
                            .id = id,
                            .kind = kube_prefix(kube, id, first - id),
                            .namespace_ = kube_prefix(kube, first + 1, second - first - 1),
                            .name = second + 1,
                            .object = kube_object(kube, id),
                            .file = text_at(origin, "file"),
                            .order = (size_t)integer_at(origin, "order")};
    json_t *annotations = value_at(source.object, "metadata.annotations");
    if (annotations != NULL && !json_is_object(annotations)) {
        kube_report(&source, KUBE_BLOCK, annotations, "annotations must be a mapping");
    }
    source.unread = kube_keep(kube, json_copy(annotations));
    return source;
}

/* Timestamps sort as text. An object that has none counts as the newest. */
static const char *created(const struct source *source)
{
    return text_or(text_at(source->object, "metadata.creationTimestamp"), "~");
}

/* OpenShift breaks ties by UID, and the Gateway API by "namespace/name". */
static const char *tie_breaker(const struct source *source)
{
    return text_is(source->kind, "Route") ? text_at(source->object, "metadata.uid")
                                          : strchr(source->id, '/');
}

static int compare_age(const void *left, const void *right)
{
    const struct source *a = left;
    const struct source *b = right;
    int order = strcmp(created(a), created(b));
    order = order != 0 ? order : (a->order > b->order) - (a->order < b->order);
    order = order != 0 ? order : strcmp(tie_breaker(a), tie_breaker(b));
    return order != 0 ? order : strcmp(a->id, b->id);
}

struct source *kube_sources(struct kube *kube, const char *key, size_t *ret_count)
{
    json_t *facts = graph_facts(kube->graph, key);
    struct source *sources = mem_array(json_object_size(facts) + 1, sizeof(*sources));
    size_t count = 0;
    KUBE_EACH_MEMBER(id, fact, facts)
    {
        if (strchr(id, '/') != NULL) {
            sources[count] = kube_source(kube, id);
            sources[count].fact = fact;
            sources[count++].blocked |= value_at(fact, "blocked") != NULL;
        }
    }
    qsort(sources, count, sizeof(*sources), compare_age);
    *ret_count = count;
    return sources;
}

json_t *kube_merged_facts(struct kube *kube, const char *key)
{
    json_t *merged = kube_keep(kube, json_object());
    json_t *facts = graph_facts(kube->graph, key);
    KUBE_EACH_MEMBER(id, fact, facts)
    {
        (void)json_object_update_recursive(merged, fact);
    }
    return merged;
}

json_t *kube_status_fact(const struct source *source)
{
    struct kube *kube = source->kube;
    return kube->live && !source->quiet ? kube_publish(kube, "status %s", source->id)
                                        : kube_keep(kube, json_object());
}

json_t *kube_namespace_labels(const struct source *source)
{
    json_t *labels = json_pack("{ss}", "kubernetes.io/metadata.name", source->namespace_);
    (void)json_object_update(
        labels,
        value_at(kube_find(source->kube, "Namespace", "", source->namespace_), "metadata.labels"));
    return kube_keep(source->kube, labels);
}

json_t *kube_document(struct kube *kube, const char *kind, const char *namespace_, const char *name,
                      json_t *spec)
{
    return kube_keep(kube, import_object(kind, namespace_, name, json_incref(spec)));
}

bool kube_validate(struct source *source, json_t *document)
{
    struct import trial;
    import_init(&trial, NULL, NULL, NULL);
    bool valid = import_emit(&trial, (struct import_place){"", 0}, json_incref(document));
    KUBE_EACH_MEMBER(note, unused, trial.notes)
    {
        kube_report_as(source, "Invalid", KUBE_ERROR, NULL, "Skein %s", note + strlen(": error: "));
    }
    import_deinit(&trial);
    return valid;
}

bool kube_try(struct source *source, const char *kind, const char *name, json_t *spec)
{
    return kube_validate(source, kube_document(source->kube, kind, source->namespace_, name, spec));
}

bool kube_emit(struct source *source, const json_t *at, json_t *document)
{
    struct kube *kube = source->kube;
    if (!kube->live) {
        return import_emit(kube->import, kube_place(source, at), json_incref(document));
    }
    kube_set(document, "metadata.annotations",
             json_pack("{ss ss*}", SOURCE_ANNOTATION, source->id, KUBE_POLICY_ANNOTATION,
                       source->policy_hash));
    /* A tenant chooses these addresses, so the nodes must keep them away from their own. */
    bool names_server = value_at(document, "spec.auth.oidc") != NULL ||
                        value_at(document, "spec.tls.clientAuth.crlUrls") != NULL;
    kube_set_text(document, "metadata.writtenBy", names_server ? "Tenant" : "");
    import_state_meaning(document);
    if (!kube_validate(source, document)) {
        return false;
    }
    if (*source->namespace_ != '\0') {
        (void)kube_publish(kube, "namespace %s", source->namespace_);
    }
    (void)json_array_append(kube->documents, document);
    return true;
}
