/*
 * Lists the problems that the agents for Docker report in the annotations of a Backend, and the
 * Kubernetes controller in those of a Route.
 */
#include "node/base/mem.h"
#include "node/control/cluster/objects.h"
#include "node/control/module/findings.h"
#include "node/control/module/module.h"
#include "proto/managed.h"
#include "proto/selector.h"

#include <stdio.h>
#include <string.h>

struct reported_problems {
    const struct control *control;
    json_t *backends, *routes; /* the sets of the ids of those objects */
};

static void reported_problems_object_changed(void *state, const struct objects_change *change)
{
    struct reported_problems *self = state;
    const struct object *object = change->now != NULL ? change->now : change->before;
    bool is_route = object != NULL && object->kind->descriptor == &skein__route__descriptor;
    if (!is_route && (object == NULL || object->kind->descriptor != &skein__backend__descriptor)) {
        return;
    }
    json_t *reports = is_route ? self->routes : self->backends;
    const Skein__Metadata *metadata = object->message->metadata;
    if (change->now != NULL && labels_find(metadata->annotations, metadata->n_annotations,
                                           PROBLEM_ANNOTATION "1") != NULL) {
        (void)json_object_set_new_nocheck(reports, object->id, json_true());
    } else {
        (void)json_object_del(reports, object->id);
    }
}

/* Any editor can write an annotation, so it can name only these codes, and only its namespace. */
static const char *subject_kind_of(enum problem_code code)
{
    if (code == PROBLEM_EngineUnreachable || code == PROBLEM_AgentConflict) {
        return "Agent";
    }
    if (code == PROBLEM_ContainerClosed || code == PROBLEM_ContainerLabelIgnored ||
        code == PROBLEM_ContainerExposed) {
        return "Container";
    }
    return code == PROBLEM_SourceDenied ? "Source" : NULL;
}

static void add_report(const struct object *report, const char *value, struct findings *findings)
{
    char text[2 * FINDING_MESSAGE_MAX], name[64], subject[200];
    (void)snprintf(text, sizeof(text), "%s", value);
    for (char *at = text; *at != '\0'; at++) {
        if (*at < ' ' || *at > '~') {
            *at = '?';
        }
    }
    int message = 0;
    if (sscanf(text, "%63s %199s %n", name, subject, &message) != 2 || message == 0) {
        return;
    }
    enum problem_code code = problem_code_named(name);
    const char *kind = subject_kind_of(code);
    if (kind != NULL) {
        char *id = mem_printf("%s/%s", report->message->metadata->namespace_, subject);
        const struct problem_finding finding = {.code = code, .kind = kind, .subject = id};
        findings_add(findings, &finding, "%s", text + message);
        mem_free(id);
    }
}

static void add_reports(const struct reported_problems *self, const char *kind, json_t *ids,
                        struct findings *findings)
{
    const char *id;
    json_t *unused;
    json_object_foreach(ids, id, unused)
    {
        const struct object *report = objects_find(self->control->objects, kind_by_name(kind), id);
        for (size_t i = 0; report != NULL && i < report->message->metadata->n_annotations; i++) {
            const Skein__Pair *pair = report->message->metadata->annotations[i];
            if (pair->key != NULL && pair->value != NULL &&
                strncmp(pair->key, PROBLEM_ANNOTATION, strlen(PROBLEM_ANNOTATION)) == 0) {
                add_report(report, pair->value, findings);
            }
        }
    }
}

static void reported_problems_find(void *state, struct findings *findings)
{
    struct reported_problems *self = state;
    add_reports(self, "Backend", self->backends, findings);
    add_reports(self, "Route", self->routes, findings);
}

static int reported_problems_start(struct control *control, struct err_info *err UNUSED)
{
    control->reported_problems = mem_new(sizeof(struct reported_problems));
    *control->reported_problems = (struct reported_problems){control, json_object(), json_object()};
    return RC_OK;
}

static void reported_problems_free(void *state)
{
    struct reported_problems *self = state;
    json_decref(self->backends);
    json_decref(self->routes);
    mem_free(self);
}

MODULE(reported_problems) = {
    .start = reported_problems_start,
    .stage = MODULE_BEFORE_LOAD,
    .object_changed = reported_problems_object_changed,
    .problems = reported_problems_find,
    .free = reported_problems_free,
};
