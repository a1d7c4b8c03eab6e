/*
 * What an export contains. The API and `skeinctl export --backup` share these rules.
 */
#ifndef SKEIN_ADMIN_SERVER_EXPORT_H
#define SKEIN_ADMIN_SERVER_EXPORT_H

#include "admin/server/show.h"
#include "node/base/buf.h"

/* Starts zeroed, and lasts for one export. */
struct export_filter {
    /* The Backend of the previous Endpoint. A lookup computes its status, which is O(endpoints). */
    char backend[OBJECT_ID_MAX + 1];
    Skein__Metadata__WrittenBy backend_writer;
    bool backend_exists;
};

bool export_includes_kind(const struct kind *kind, bool is_one_namespace);
bool export_includes(const struct view *view, struct export_filter *filter,
                     const struct object *object);

/* The object without its secrets, in the form that apply accepts. A new reference. */
json_t *export_document(const struct view *view, const struct object *object);

/* Appends one document of an export or a list, and takes its reference. indent is for JSON. */
void export_put(json_t *document, bool as_yaml, size_t indent, bool is_first, struct buf *out);

#endif
