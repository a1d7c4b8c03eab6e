/*
 * Resolves {fromEnv: NAME} and {fromFile: PATH} in the documents that skeinctl has read.
 *
 * The author of a manifest may be less trusted than its reader, as in the check of a pull request.
 * So no message quotes what was read, and a public field gets only public PEM blocks or networks.
 */
#include "admin/cli/cli.h"

#include "admin/cli/certificate_files.h"
#include "node/base/file_read.h"
#include "node/base/mem.h"
#include "node/base/user_text.h"
#include "proto/codec/block_list.h"
#include "proto/codec/json.h"
#include "proto/secrets.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

enum { VALUE_BYTES_MAX = 1 << 20, VARIABLE_BYTES_MAX = 128 };

struct reference_walk {
    struct cli *cli;
    const char *file;  /* the manifest; NULL or "-": paths are relative to the working directory */
    const char *place; /* for messages */
    struct faults where;
    size_t errors;
};

/* ---- contents ---- */

/* Editors and `echo` add a line end, which is never part of a secret. */
static int secret_of(const struct buf *raw, json_t **ret_value, struct err_info *err)
{
    const char *text = raw->data;
    size_t len = raw->len;
    int rc = user_text_begin(&text, &len, err);
    while (len > 0 && (text[len - 1] == '\n' || text[len - 1] == '\r')) {
        len--;
    }
    const char *inner = text;
    size_t inner_len = len;
    user_text_trim(&inner, &inner_len);
    if (rc != RC_OK || inner_len == 0) {
        return rc != RC_OK ? rc : err_set(err, RC_INVALID, "is empty");
    }
    *ret_value = memchr(text, '\0', len) == NULL ? json_stringn(text, len) : NULL;
    return *ret_value != NULL ? RC_OK : err_set(err, RC_INVALID, "is not UTF-8 text");
}

/* The kinds that a PEM field takes from its source. */
static unsigned kinds_of(const ProtobufCFieldDescriptor *field, enum field_content content,
                         bool skips_secrets)
{
    if (content != CONTENT_PUBLIC_PEM) {
        return content == CONTENT_PRIVATE_KEY ? CERT_ITEM_PRIVATE_KEY : 0;
    }
    if (strcmp(field->name, "chain") == 0) { /* a node moves the private key out of a chain */
        return CERT_ITEM_CERTIFICATE | (skips_secrets ? 0 : CERT_ITEM_PRIVATE_KEY);
    }
    if (strcmp(field->name, "crl") == 0) {
        return CERT_ITEM_CRL;
    }
    return CERT_ITEM_CERTIFICATE | CERT_ITEM_CRL | CERT_ITEM_PUBLIC_KEY;
}

static int pem_of(const char *source, const struct buf *raw, unsigned wanted, json_t **ret_value,
                  struct err_info *err)
{
    struct cert_files files = {.wanted = wanted};
    int rc = cli_read_certificates(&files, source, raw, err);
    if ((wanted & CERT_ITEM_CRL) == 0) {
        cert_files_sort_chain(&files);
    }
    if (rc == RC_OK && wanted == CERT_ITEM_PRIVATE_KEY && files.count == 0) {
        rc = err_set(err, RC_INVALID, "has no private key");
    } else if (rc == RC_OK && wanted == CERT_ITEM_PRIVATE_KEY) {
        char *text = cert_files_pem(&files, wanted);
        *ret_value = json_stringn(text, strlen(text) - 1); /* no secret has a final line end */
        cert_files_free_text(text);
    } else if (rc == RC_OK && cert_files_count(&files, CERT_ITEM_PRIVATE_KEY) == files.count) {
        rc = err_set(err, RC_INVALID, "has no %s in PEM, DER, PKCS #7 or PKCS #12",
                     wanted == CERT_ITEM_CRL ? "CRL" : "certificate or public key");
    } else if (rc == RC_OK) {
        *ret_value = cli_pem_value(&files, wanted);
    }
    cert_files_deinit(&files);
    return rc;
}

/* ---- sources ---- */

static int read_variable(const char *name, struct buf *out, struct err_info *err)
{
    const char *value = getenv(name);
    if (value == NULL) {
        return err_set(err, RC_NOT_FOUND, "is not set (for docker exec, pass it with -e)");
    }
    (void)buf_puts(out, value);
    return RC_OK;
}

static int read_source_file(const char *path, struct buf *out, struct err_info *err)
{
    FILE *file = fopen(path, "re");
    int error = file != NULL ? file_read_all(file, out) : errno;
    if (file != NULL) {
        (void)fclose(file); /* it was only read */
    }
    out->full |= error == EFBIG;
    return error == 0 ? RC_OK : err_set(err, RC_NOT_FOUND, "cannot be read: %s", strerror(error));
}

static int load_value(const char *source, bool is_file, enum field_content content, unsigned wanted,
                      json_t **ret_value, struct err_info *err)
{
    struct buf raw;
    buf_init(&raw, content == CONTENT_NETWORKS ? BLOCK_LIST_BYTES_MAX : VALUE_BYTES_MAX);
    raw.wipes = true;
    int rc = is_file ? read_source_file(source, &raw, err) : read_variable(source, &raw, err);
    if (raw.full) {
        rc = err_set(err, RC_TOO_BIG, "is larger than %zu MiB", raw.cap_bytes >> 20);
    } else if (rc == RC_OK && raw.len == 0) {
        rc = err_set(err, RC_INVALID, "is empty");
    } else if (rc == RC_OK && content == CONTENT_NETWORKS) {
        rc = block_list_parse(raw.data, raw.len, ret_value, err);
    } else if (rc == RC_OK) {
        rc = wanted != 0 ? pem_of(source, &raw, wanted, ret_value, err)
                         : secret_of(&raw, ret_value, err);
    }
    buf_deinit(&raw);
    return rc;
}

/* Returns the variable's name or the file's path, or NULL if the reference is malformed. */
static char *source_of(const struct reference_walk *walk, const json_t *reference)
{
    const char *name = json_string_value(json_object_get(reference, REFERENCE_FROM_ENV));
    const char *path = json_string_value(json_object_get(reference, REFERENCE_FROM_FILE));
    if (json_object_size(reference) != 1) {
        return NULL;
    }
    if (name != NULL) {
        size_t len =
            strspn(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_");
        return len > 0 && len <= VARIABLE_BYTES_MAX && name[len] == '\0' ? mem_strdup(name) : NULL;
    }
    if (path == NULL || path[0] == '\0' || strchr(path, '\n') != NULL) {
        return NULL;
    }
    const char *slash = path[0] != '/' && walk->file != NULL ? strrchr(walk->file, '/') : NULL;
    return slash != NULL ? mem_printf("%.*s/%s", (int)(slash - walk->file), walk->file, path)
                         : mem_strdup(path);
}

/* ---- documents ---- */

/* Returns a borrowed value, or NULL after printing the error. Each source is read once. */
static json_t *find_value(struct reference_walk *walk, const char *source, bool is_file,
                          enum field_content content, unsigned wanted)
{
    struct cli *cli = walk->cli;
    const char *noun = is_file ? "file" : "environment variable";
    char *key = mem_printf("%d %d %u %s", is_file, (int)content, wanted, source);
    json_t *value = json_object_get(cli->referenced, key);
    struct err_info err = {0};
    if (value == NULL && load_value(source, is_file, content, wanted, &value, &err) == RC_OK) {
        (void)json_object_set_new_nocheck(cli->referenced, key, value);
        fprintf(cli->err, "note: %s: %s: read the %s %s\n", walk->place, walk->where.path, noun,
                source);
    } else if (value == NULL) {
        bool can_skip = (cli->command->options & OPTION_WITHOUT_SECRETS) != 0 &&
                        (content == CONTENT_SECRET || content == CONTENT_PRIVATE_KEY);
        fprintf(cli->err, "%s: %s: the %s %s: %s%s\n", walk->place, walk->where.path, noun, source,
                err.text, can_skip ? "; --without-secrets skips it" : "");
        walk->errors++;
    }
    mem_free(key);
    return value;
}

/* Returns a new reference to what takes the place of a reference. */
static json_t *resolve(struct reference_walk *walk, const ProtobufCFieldDescriptor *field,
                       enum field_content content, const json_t *reference)
{
    bool skips = (walk->cli->args.given & OPTION_WITHOUT_SECRETS) != 0;
    char *source = source_of(walk, reference);
    json_t *value = NULL;
    if (source == NULL) {
        fprintf(walk->cli->err,
                "%s: %s: expected either {fromEnv: NAME}, with letters, digits and _, or "
                "{fromFile: PATH}\n",
                walk->place, walk->where.path);
        walk->errors++;
    } else if (skips && content == CONTENT_SECRET) {
        char *text = secret_stand_in(field);
        value = json_string(text);
        mem_free(text);
    } else if (!skips || content != CONTENT_PRIVATE_KEY) {
        value = json_incref(find_value(walk, source,
                                       json_object_get(reference, REFERENCE_FROM_FILE) != NULL,
                                       content, kinds_of(field, content, skips)));
    }
    mem_free(source);
    return value != NULL ? value : json_null();
}

static void resolve_list(struct reference_walk *walk, const ProtobufCFieldDescriptor *field,
                         json_t *list)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        if (json_is_reference(json_array_get(list, i))) {
            size_t mark = faults_enter_idx(&walk->where, i);
            (void)json_array_set_new(
                list, i, resolve(walk, field, CONTENT_PUBLIC_PEM, json_array_get(list, i)));
            faults_leave(&walk->where, mark);
        }
    }
}

/* What a header edit reads from a reference is a secret, so it must never stay in `value`. */
static void move_header_reference(struct reference_walk *walk, json_t *edit)
{
    json_t *value = json_object_get(edit, "value");
    if (!json_is_reference(value)) {
        return;
    }
    if (json_object_get(edit, "secretValue") != NULL) {
        fprintf(walk->cli->err, "%s: %s: has both value and secretValue; remove one\n", walk->place,
                walk->where.path);
        walk->errors++;
        return;
    }
    (void)json_object_set(edit, "secretValue", value);
    (void)json_object_del(edit, "value");
}

static void resolve_message(struct reference_walk *walk, const ProtobufCMessageDescriptor *type,
                            json_t *object)
{
    if (type == &skein__header_action__descriptor) {
        move_header_reference(walk, object);
    }
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        const char *key = json_object_iter_key(at);
        json_t *value = json_object_iter_value(at);
        const ProtobufCFieldDescriptor *field = json_is_object(value) || json_is_array(value)
                                                    ? json_find_field(type, key, strlen(key))
                                                    : NULL;
        if (field == NULL) {
            continue;
        }
        size_t mark = faults_enter(&walk->where, key);
        if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
            resolve_message(walk, field->descriptor, value);
            for (size_t i = 0; i < json_array_size(value); i++) {
                size_t item = faults_enter_idx(&walk->where, i);
                resolve_message(walk, field->descriptor, json_array_get(value, i));
                faults_leave(&walk->where, item);
            }
        } else if (field->label == PROTOBUF_C_LABEL_REPEATED &&
                   field_content(type, field) == CONTENT_PUBLIC_PEM) {
            resolve_list(walk, field, value);
        } else if (json_is_reference(value) && field_content(type, field) != CONTENT_LITERAL) {
            (void)json_object_iter_set_new(object, at,
                                           resolve(walk, field, field_content(type, field), value));
        }
        faults_leave(&walk->where, mark);
    }
}

bool cli_resolve_references(struct cli *cli, const struct kind *kind, json_t *document,
                            const char *file, const char *place)
{
    struct reference_walk walk = {.cli = cli, .file = file, .place = place};
    cli->referenced = cli->referenced != NULL ? cli->referenced : json_object();
    if (kind != NULL) {
        resolve_message(&walk, kind->descriptor, document);
    }
    return walk.errors == 0;
}

bool cli_may_have_references(const struct buf *text)
{
    return text->len > 0 &&
           (memmem(text->data, text->len, REFERENCE_FROM_ENV, strlen(REFERENCE_FROM_ENV)) != NULL ||
            memmem(text->data, text->len, REFERENCE_FROM_FILE, strlen(REFERENCE_FROM_FILE)) !=
                NULL);
}
