/*
 * The shown form of objects; see the header.
 */
#include "admin/server/show.h"

#include "admin/server/endpoint_order.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/socket_path.h"
#include "node/base/timesrc.h"
#include "proto/address_list.h"
#include "proto/check_secrets.h"
#include "proto/codec/diff.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"
#include "proto/header_secrets.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

bool kind_is_backend(const struct kind *kind)
{
    return kind->descriptor == &skein__backend__descriptor;
}

bool kind_is_endpoint(const struct kind *kind)
{
    return kind->descriptor == &skein__endpoint__descriptor;
}

bool kind_is_token(const struct kind *kind)
{
    return kind->descriptor == &skein__token__descriptor;
}

const char *endpoint_backend_id(const char *id, char out[OBJECT_ID_MAX + 1])
{
    const char *slash = endpoint_address_slash(id);
    (void)snprintf(out, OBJECT_ID_MAX + 1, "%.*s", slash != NULL ? (int)(slash - id) : 0, id);
    return out;
}

const struct object *view_find(const struct view *view, const struct kind *kind, const char *id)
{
    return view->ops->find(view->ctx, kind, id);
}

const struct object *view_find_brief(const struct view *view, const struct kind *kind,
                                     const char *id)
{
    return view->ops->find_brief != NULL ? view->ops->find_brief(view->ctx, kind, id)
                                         : view_find(view, kind, id);
}

void view_each(const struct view *view, const struct kind *kind, const char *from,
               bool (*visit)(void *arg, const struct object *object), void *arg)
{
    view->ops->each_from(view->ctx, kind, from != NULL ? from : "", visit, arg);
}

struct prefix {
    const char *text;
    size_t len;
    bool (*visit)(void *arg, const struct object *object);
    void *arg;
};

static bool prefix_visit(void *arg, const struct object *object)
{
    struct prefix *prefix = arg;
    return strncmp(object->id, prefix->text, prefix->len) == 0 &&
           prefix->visit(prefix->arg, object);
}

void view_endpoints(const struct view *view, const char *backend_id,
                    bool (*visit)(void *arg, const struct object *object), void *arg)
{
    char text[OBJECT_ID_MAX + 2];
    int len = snprintf(text, sizeof(text), "%s/", backend_id);
    struct prefix prefix = {.text = text, .len = (size_t)len, .visit = visit, .arg = arg};
    view_each(view, kind_by_name("Endpoint"), text, prefix_visit, &prefix);
}

struct admin_member *view_members(const struct view *view, size_t *ret_count)
{
    *ret_count = view->ops->members(view->ctx, NULL, 0);
    struct admin_member *members = mem_array(*ret_count + 1, sizeof(*members));
    (void)view->ops->members(view->ctx, members, *ret_count);
    return members;
}

bool admin_member_is_running(const struct admin_member *member)
{
    return strcmp(member->state, "alive") == 0 || strcmp(member->state, "suspect") == 0;
}

uint64_t view_revision(const struct view *view)
{
    struct admin_member self = {0};
    size_t count = view->ops->members(view->ctx, &self, 1); /* self comes first */
    return count > 0 ? self.revision : 0;
}

json_t *show_endpoint(const Skein__EndpointSpec *spec)
{
    json_t *entry = message_to_json(&spec->base);
    (void)json_object_del(entry, "backend"); /* absent is fine */
    return entry;
}

static bool append_endpoint(void *arg, const struct object *object)
{
    const Skein__Endpoint *endpoint = (const void *)object->message;
    if (endpoint->spec != NULL) {
        (void)json_array_append_new(arg, show_endpoint(endpoint->spec));
    }
    return true;
}

static void set_time(json_t *metadata, const char *name, uint64_t hlc)
{
    char text[TIME_TEXT_MAX];
    (void)json_object_set_new(metadata, name, json_string(time_format_wall(hlc >> 16, text)));
}

/* path: "spec.key", "spec.also[].key". */
static void hide_path(json_t *object, const char *path, size_t len)
{
    const char *dot = memchr(path, '.', len);
    size_t step = dot != NULL ? (size_t)(dot - path) : len;
    bool is_list = step > 2 && memcmp(path + step - 2, "[]", 2) == 0;
    size_t name_len = is_list ? step - 2 : step;
    if (strncmp(path, "secretValue", len) == 0 && json_object_get(object, "secretValue") != NULL) {
        (void)json_object_set_new(object, "secretValue", json_string(HEADER_SECRET_HIDDEN));
        return;
    }
    if (dot == NULL) {
        (void)json_object_deln(object, path, name_len); /* absent is fine */
        return;
    }
    json_t *next = json_object_getn(object, path, name_len);
    if (!is_list) {
        hide_path(next, dot + 1, len - step - 1);
        return;
    }
    size_t i;
    json_t *item;
    json_array_foreach(next, i, item)
    {
        hide_path(item, dot + 1, len - step - 1);
    }
}

void show_hide(const struct kind *kind, json_t *shown)
{
    (void)json_object_del(json_object_get(shown, "metadata"), "claims"); /* only export has it */
    (void)json_object_del(json_object_get(shown, "spec"), "packed");     /* of an AddressList */
    check_secrets_hide(json_object_get(shown, "spec"));
    const char *path = kind->secrets != NULL ? kind->secrets : "";
    while (*path != '\0') {
        size_t len = strcspn(path, " ");
        hide_path(shown, path, len);
        path += len + strspn(path + len, " ");
    }
}

/* Saves the encoding of an AddressList's packed networks, which show_hide would remove. */
static json_t *document_of(const struct object *object)
{
    struct object_message message = *object->message;
    if (address_list_spec(&message) == NULL) {
        return object_to_json(object->kind, &object->message->base);
    }
    Skein__AddressListSpec spec = *address_list_spec(&message);
    spec.has_packed = false;
    message.spec = &spec.base;
    return object_to_json(object->kind, &message.base);
}

json_t *show_object(const struct view *view, const struct object *object)
{
    json_t *shown = document_of(object);
    show_hide(object->kind, shown);
    json_t *metadata = value_child(shown, "metadata");
    char etag[SHOW_ETAG_MAX];
    (void)json_object_set_new(metadata, "resourceVersion",
                              json_string(show_etag(view, object, etag)));
    set_time(metadata, "created", object->created_hlc);
    set_time(metadata, "modified", object->modified_hlc);
    (void)json_object_set_new(metadata, "origin", json_sprintf("%016" PRIx64, object->writer));
    if (kind_is_backend(object->kind)) {
        json_t *endpoints = json_array();
        view_endpoints(view, object->id, append_endpoint, endpoints);
        endpoint_order_show(shown, endpoints);
    }
    return shown;
}

json_t *show_bare(const struct view *view, const struct object *object)
{
    json_t *shown = show_object(view, object);
    object_strip_computed(shown);
    return shown;
}

json_t *show_stored(const struct kind *kind, const struct object_message *message)
{
    json_t *document = object_to_json(kind, &message->base);
    object_strip_computed(document);
    (void)json_object_del(json_object_get(document, "metadata"), "claims");
    return document;
}

json_t *show_concerns(const struct object *object)
{
    const ProtobufCMessage *status = object->message->status;
    if (status == NULL) {
        return NULL;
    }
    json_t *shown = message_to_json(status);
    json_t *lines = json_array();
    /* A port opens a moment after the write. */
    bool opens = text_at_is(shown, "reason", "PortNotAvailable");
    if (json_is_false(json_object_get(shown, "admitted")) && !opens) {
        (void)json_array_append(lines, json_object_get(shown, "message"));
    }
    size_t i;
    json_t *name;
    json_array_foreach(json_object_get(shown, "missingBackends"), i, name)
    {
        (void)json_array_append_new(
            lines, json_sprintf("there is no Backend \"%s\" %s", json_string_value(name),
                                strchr(json_string_value(name), '/') != NULL
                                    ? "whose allowNamespaces includes the route's namespace"
                                    : "in its namespace"));
    }
    (void)json_array_extend(lines, json_object_get(shown, "warnings"));
    json_t *problem;
    json_array_foreach(json_object_get(shown, "problems"), i, problem)
    {
        if (strstr(text_of(problem), SHOW_POLICY_HINT) != NULL) {
            (void)json_array_append(lines, problem);
        }
    }
    json_decref(shown);
    if (json_array_size(lines) == 0) {
        json_decref(lines);
        lines = NULL;
    }
    return lines;
}

struct digest {
    uint64_t key0;
    uint64_t key1;
};

static bool digest_endpoint(void *arg, const struct object *object)
{
    /* Chained, so that the order counts and nothing cancels out. */
    struct digest *digest = arg;
    digest->key0 = hash_sip64(digest->key0, digest->key1, object->id, strlen(object->id));
    char etag[OBJECT_ETAG_MAX];
    (void)object_etag(object, etag);
    digest->key1 = hash_sip64(digest->key0, digest->key1, etag, strlen(etag));
    return true;
}

const char *show_etag(const struct view *view, const struct object *object, char out[SHOW_ETAG_MAX])
{
    if (!kind_is_backend(object->kind)) {
        return object_etag(object, out);
    }
    struct digest digest = {0};
    (void)object_etag(object, out);
    digest.key0 = hash_sip64(0, 0, out, strlen(out));
    view_endpoints(view, object->id, digest_endpoint, &digest);
    (void)snprintf(out, SHOW_ETAG_MAX, "%016" PRIx64 "%016" PRIx64, digest.key0, digest.key1);
    return out;
}
