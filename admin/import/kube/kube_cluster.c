/*
 * The cluster-wide kinds of skein.dev. Their specs pass without validation, because a node that
 * refuses an object keeps its previous version, which the controller could not do after a restart.
 */
#include "admin/import/kube/gateway/gateway.h"

#include <inttypes.h>
#include <stdlib.h>

#define RESULT_KEY "written settings"
#define UNHELD_KEY "unheld addresses"

bool kube_is_cluster_kind(const char *kind)
{
    return among(kind, "Settings Shard NamespaceLimits AddressList VirtualAddress");
}

static json_t *add_document(struct kube *kube, const char *kind, const char *namespace_,
                            const char *name, const char *source_id)
{
    json_t *document = kube_document(kube, kind, namespace_, name, kube_keep(kube, json_object()));
    const json_t *source = kube_object(kube, source_id);
    if (source != NULL) {
        kube_set(document, "spec", json_incref(value_at(source, "spec")));
        kube_set(document, "metadata.annotations", json_pack("{ss}", SOURCE_ANNOTATION, source_id));
    }
    (void)json_array_append(kube->documents, document);
    return document;
}

/* An object that is about nodes cannot be right for the nodes of every router. */
static bool lacks_router_label(struct source *source)
{
    const struct kube_options *options = &source->kube->options;
    if (!options->is_named || kube_names_router(source->object)) {
        return false;
    }
    kube_set(kube_status_fact(source), "unused", json_true());
    kube_report_as(source, "NotUsed", KUBE_NOTE, NULL,
                   "the router %s uses this object only with the label " ROUTER_LABEL ": %s",
                   options->router_name, options->router_name);
    return true;
}

void kube_shard_task(struct kube *kube, const char *id)
{
    static const char known[] =
        "skein.dev/addresses skein.dev/canonical-hostname " SHARD_CERTIFICATE_ANNOTATION
        " skein.dev/publish-service skein.dev/router-name";
    struct source shard = kube_source(kube, id);
    if (lacks_router_label(&shard)) {
        return;
    }
    json_t *document = add_document(kube, "Shard", NULL, shard.name, id);
    kube_copy(value_at(document, "metadata.annotations"),
              value_at(shard.object, "metadata.annotations"), known);
    kube_check_own_annotations(&shard, shard.object, known);
    kube_note_class_selector(kube, value_at(shard.object, "spec"));
    if (kube_find(kube, KUBE_STORED_SHARD, "", shard.name) == NULL &&
        graph_value(kube->graph, kube_printf(kube, "refusal %s", id)) == NULL) {
        (void)graph_publish(kube->graph, "pending shards");
    }
}

void kube_model_set_unheld(struct kube *kube, const json_t *problems)
{
    graph_put(kube->graph, UNHELD_KEY, problems);
}

void kube_virtual_address_task(struct kube *kube, const char *id)
{
    struct source address = kube_source(kube, id);
    if (lacks_router_label(&address)) {
        return;
    }
    json_t *document = add_document(kube, "VirtualAddress", NULL, address.name, id);
    kube_copy(kube_child(value_at(document, "metadata"), "labels"),
              value_at(address.object, "metadata.labels"), PUBLISH_LABEL);
    const json_t *problem = json_object_get(graph_value(kube->graph, UNHELD_KEY), address.name);
    if (problem != NULL) {
        kube_fault(kube_status_fact(&address), "Degraded", "NotHeld", text_of(problem));
        kube_report_as(&address, "Warning", KUBE_NOTE, NULL, "%s", text_of(problem));
    }
}

/* Skein's lists have a namespace. This one exists in every cluster, and no tenant has it. */
void kube_address_list_task(struct kube *kube, const char *id)
{
    (void)add_document(kube, "AddressList", "kube-system", strrchr(id, '/') + 1, id);
}

void kube_limits_task(struct kube *kube, const char *id)
{
    (void)kube_publish(kube, "namespace %s", strrchr(id, '/') + 1);
}

void kube_namespace_task(struct kube *kube, const char *key)
{
    struct source source = {.kube = kube, .namespace_ = strchr(key, ' ') + 1};
    struct source limits =
        kube_source(kube, kube_printf(kube, "NamespaceLimits//%s", source.namespace_));
    json_t *document = add_document(kube, "Namespace", NULL, source.namespace_, limits.id);
    const char *error = NULL; /* the node reports it too */
    kube_set(document, "spec", json_incref(kube_cluster_fields(&limits, &error)));
    kube_set(document, "metadata.labels", json_incref(kube_namespace_labels(&source)));
}

static const char *spec_hash(struct kube *kube, const json_t *spec)
{
    return kube_printf(kube, "%" PRIx64, kube_hash(spec));
}

/* A router's own Settings replace those that are for all routers. */
static bool are_settings_used(struct source *source)
{
    const char *router = source->kube->options.router_name;
    if (text_is(source->name, "default")) {
        return text_is(router, "default") ||
               !kube_names_router(kube_find(source->kube, "Settings", "", router));
    }
    if (text_is(source->name, router) && kube_names_router(source->object)) {
        return true;
    }
    kube_report(source, KUBE_BLOCK, NULL,
                "the Settings object must be named default, or have a router's name both as its "
                "name and in the label " ROUTER_LABEL);
    return false;
}

void kube_settings_object_task(struct kube *kube, const char *id)
{
    struct source source = kube_source(kube, id);
    if (!are_settings_used(&source)) {
        kube_set(kube_status_fact(&source), "unused", source.blocked ? NULL : json_true());
        return;
    }
    const char *error = NULL;
    json_t *spec = kube_cluster_fields(&source, &error);
    if (error != NULL || !json_is_object(spec)) {
        kube_report(&source, KUBE_BLOCK, NULL, "%s", text_or(error, "spec must be a mapping"));
    }
    kube_set(graph_publish(kube->graph, KUBE_SETTINGS_KEY), "object",
             source.blocked ? json_null() : json_incref(spec));
    if (source.blocked) {
        return;
    }
    const json_t *result = graph_value(kube->graph, RESULT_KEY);
    if (!text_at_is(result, "hash", spec_hash(kube, spec))) {
        kube_set(kube_status_fact(&source), "pending", json_true());
    } else if (value_at(result, "refusal") != NULL) {
        kube_report(&source, KUBE_BLOCK, NULL, "%s", text_at(result, "refusal"));
    } else {
        const char *all = "";
        KUBE_EACH(warning, value_at(result, "warnings"))
        {
            all = kube_printf(kube, "%s%s%s", all, *all != '\0' ? "; " : "", text_of(warning));
            kube_report_as(&source, "Warning", KUBE_NOTE, NULL, "%s", text_of(warning));
        }
        if (*all != '\0') {
            kube_fault(kube_status_fact(&source), "Degraded", "Warning", all);
        }
    }
}

void kube_settings_task(struct kube *kube, const char *key)
{
    json_t *wanted = kube_merged_facts(kube, key);
    if (kube->sink->settings != NULL) {
        kube->sink->settings(kube->sink->arg, wanted);
    }
}

void kube_model_settings_written(struct kube *kube, const json_t *spec, const char *refusal,
                                 json_t *warnings)
{
    json_t *result = json_pack("{ss ss* sO*}", "hash", spec_hash(kube, spec), "refusal", refusal,
                               "warnings", warnings);
    graph_put(kube->graph, RESULT_KEY, kube_keep(kube, result));
    graph_release(kube->graph);
}

/* Routers that share an object may disagree about it. The first problem stays in its status. */
static bool has_problem_of_other_router(const struct report *report)
{
    KUBE_EACH(condition, value_at(report->old, "conditions"))
    {
        if (kube_signer(report->source.kube, condition) == KUBE_OTHER_ROUTER &&
            integer_at(condition, "observedGeneration") ==
                strtoll(text_at(report->source.object, "metadata.generation"), NULL, 10)) {
            return true;
        }
    }
    return false;
}

static void withdraw_problems(const struct report *report, json_t *status)
{
    kube_set(status, "conditions", json_array());
    KUBE_EACH(condition, value_at(report->old, "conditions"))
    {
        if (kube_signer(report->source.kube, condition) != KUBE_THIS_ROUTER) {
            kube_append(status, "conditions", json_incref(condition));
        }
    }
}

void kube_cluster_status(const struct report *report, json_t *status)
{
    if (value_at(report->facts, "unused") != NULL) {
        withdraw_problems(report, status);
        return;
    }
    bool is_shared = !kube_names_router(report->source.object);
    if (value_at(report->facts, "pending") != NULL ||
        (is_shared && has_problem_of_other_router(report))) {
        return;
    }
    KUBE_EACH_MEMBER(message, reason, value_at(report->facts, "problems"))
    {
        bool is_warning = among(text_of(reason), "Warning UnknownAnnotation");
        kube_fault(report->facts, is_warning ? "Degraded" : "Accepted", text_of(reason), message);
    }
    KUBE_EACH_MEMBER(type, fault, is_shared ? value_at(report->facts, "faults") : NULL)
    {
        kube_set_text(fault, "message", kube_sign(report->source.kube, text_at(fault, "message")));
    }
    kube_set_conditions(report, status, report->old, report->facts, "Accepted Degraded");
}
