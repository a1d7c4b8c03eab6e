/*
 * Which objects of a list are wanted: by their labels, by a text, by whether something is wrong.
 *
 * Fields are found by their names in the descriptors, so that a new kind needs no line here.
 * Thread: any, but with a view the control thread.
 */
#ifndef SKEIN_ADMIN_SERVER_SIFT_H
#define SKEIN_ADMIN_SERVER_SIFT_H

#include "admin/server/query.h"
#include "proto/object.h"

struct selector;
struct view;

/* All zero: every object. */
struct sift {
    struct selector *selector;
    char *search;         /* in lowercase */
    const char *backends; /* borrowed from the query; ids separated by commas */
    bool troubled, unadmitted;
    const struct view *view; /* for the cluster's problems; NULL: only the status counts */
};

/* From ?selector= the parameters of a list. RC_INVALID. Free with sift_deinit. */
MUST_CHECK int sift_read(const struct query *query, struct sift *ret_sift, struct err_info *err);
void sift_deinit(struct sift *sift);

/* The object's status is up to date. */
bool sift_matches(const struct sift *sift, const struct object *object);

/* These visit the texts that a search reads besides the id, and the Backends that the object is or
 * refers to. They stop and return true when `visit` does. */
typedef bool (*sift_text_fn)(void *arg, const char *text);
typedef bool (*sift_backend_fn)(void *arg, const char *namespace_, const char *name);
bool sift_any_text(const struct object *object, sift_text_fn visit, void *arg);
bool sift_any_backend(const struct object *object, sift_backend_fn visit, void *arg);

/* These read a field by its name. The message may be NULL, or lack the field. */
const char *const *sift_texts(const ProtobufCMessage *message, const char *name, size_t *ret_count);
uint32_t sift_number(const ProtobufCMessage *message, const char *name, uint32_t absent);

#endif
