/* unit: admin_docker */
/*
 * The responses and events of a container engine, with the labels in them. Input that is not JSON
 * is a rule. An element with a kind is an object of the cluster, such as a Policy. Every object
 * that the translation yields must be valid, and every router must keep one.
 */
#include "tests/fuzz/support/target.h"

#include "admin/docker/engine.h"
#include "admin/docker/ownership.h"
#include "admin/docker/rule.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "proto/codec/json.h"
#include "proto/fault.h"
#include "proto/managed.h"

static void check_valid(const json_t *document)
{
    struct faults faults;
    faults_init(&faults);
    const struct kind *kind;
    bool inherits = false;
    struct object_message *object =
        object_from_json_within(document, NULL, &kind, NULL, &inherits, &faults);
    ASSERT(object != NULL);
    message_free(&object->base);
    faults_deinit(&faults);
}

static void add_object(json_t *stored, json_t *object)
{
    char *id = mem_printf("%s/%s", text_at(object, "kind"), text_at(object, "metadata.name"));
    json_object_set(stored, id, object);
    mem_free(id);
}

/* As the agent would store the winners, so that the next round meets its own objects. */
static void store(struct translation *translation, const struct definition *definition)
{
    for (size_t i = 0; i < json_array_size(definition->documents); i++) {
        json_t *object = json_deep_copy(json_array_get(definition->documents, i));
        json_t *metadata = value_at(object, "metadata");
        json_object_set_new(value_child(metadata, "labels"), OWNER_LABEL,
                            json_string(DOCKER_OWNER));
        json_object_set_new(metadata, "annotations",
                            json_pack("{s:s,s:s,s:s}", SOURCE_ANNOTATION, definition->id,
                                      RANK_ANNOTATION, definition->rank, APPLICATION_ANNOTATION,
                                      definition->application));
        add_object(translation->stored, object);
        json_decref(object);
    }
}

static void run_round(struct translation *translation, struct shared_claims *claims)
{
    translation_run(translation);
    claims_decide(claims, translation, 1);
    for (size_t i = 0; i < translation->count; i++) {
        const json_t *documents = translation->definitions[i].documents;
        ASSERT(json_array_size(documents) > 0);
        for (size_t j = 0; j < json_array_size(documents); j++) {
            check_valid(json_array_get(documents, j));
        }
    }
    ASSERT((json_object_size(claims->written) > 0) == (translation->count > 0));
    const char *id;
    json_t *index;
    json_object_foreach(claims->written, id, index)
    {
        store(translation, &translation->definitions[json_integer_value(index)]);
    }
    translation_deinit(translation);
}

static void translate(struct container *containers, json_t *stored)
{
    static const char *const mappings[] = {"web=http", "websecure=https", "old=redirect",
                                           "db=tcp:5432"};
    struct docker_options options = {.namespace_ = "apps", .agent = "m1"};
    struct err_info err;
    for (size_t i = 0; i < ARRAY_LEN(mappings); i++) {
        ASSERT(entry_point_add(&options, mappings[i], &err) == RC_OK);
    }
    struct translation translation = {
        .options = &options, .containers = containers, .stored = stored, .may_use_local = true};
    struct shared_claims claims = {0};
    run_round(&translation, &claims);
    run_round(&translation, &claims);
    claims_deinit(&claims);
}

/* A node has validated what it shows. The first round expects no objects of agents. */
static void read_object(json_t *stored, json_t *object)
{
    struct err_info err;
    if (label_is_among(text_at(object, "kind"), "Policy Route") &&
        docker_document_is_valid(object, &err)) {
        json_object_del(value_at(object, "metadata.labels"), OWNER_LABEL);
        add_object(stored, object);
    }
}

static void read_container(struct docker_engine *engine, const json_t *all, const json_t *item)
{
    const char *id = text_at(item, "Id"), *name = engine_network_owner(item);
    if (name == NULL) {
        if (!engine_read_container(engine, id, item)) {
            engine_fail_container(engine, id);
        }
        return;
    }
    const json_t *owner = NULL;
    for (size_t i = 0; i < json_array_size(all); i++) {
        if (text_at_is(json_array_get(all, i), "Id", name)) {
            owner = json_array_get(all, i);
        }
    }
    json_t *joined = json_deep_copy(item);
    (void)engine_read_joined(engine, id, joined, owner);
    json_decref(joined);
}

static void read_rule(const char *text, bool is_tcp)
{
    json_t *alternatives;
    struct err_info err;
    int rc = rule_translate(text, is_tcp, &alternatives, &err);
    ASSERT(rc != RC_OK || json_array_size(alternatives) > 0);
    ASSERT(json_array_size(alternatives) <= RULE_ALTERNATIVES_MAX + 1);
    json_decref(alternatives);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    json_t *value = json_loadb((const char *)data, size, 0, NULL);
    if (value == NULL) {
        char *text = mem_strndup((const char *)data, size);
        read_rule(text, false);
        read_rule(text, true);
        mem_free(text);
        return 0;
    }
    struct docker_engine engine = {0};
    (void)engine_read_version(&engine, value);
    json_t *stored = json_object();
    for (size_t i = 0; i < json_array_size(value); i++) {
        json_t *item = json_array_get(value, i);
        if (value_at(item, "kind") != NULL) {
            read_object(stored, item);
        } else {
            read_container(&engine, value, item);
            engine_read_event(&engine, item, 1);
        }
    }
    (void)engine_read_list(&engine, value);
    translate(engine.containers, stored);
    json_decref(stored);
    engine_deinit(&engine);
    json_decref(value);
    return 0;
}
