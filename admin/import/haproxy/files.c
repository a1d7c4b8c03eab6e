/*
 * Interprets the files that a configuration refers to: pattern lists, maps and certificates.
 */
#include "admin/import/haproxy/frontend.h"

#include "node/tls/tls_cert.h"

static json_t *load(struct config *config, const struct line *line, const char *path)
{
    if (json_object_get(config->files, path) == NULL && config->inputs.read != NULL) {
        json_t *read = config->inputs.read(config->inputs.ctx, path);
        put(config->files, path, read != NULL ? read : json_object());
    }
    json_t *files = json_object_get(config->files, path);
    for (void *at = json_object_iter(files); at != NULL; at = json_object_iter_next(files, at)) {
        if (!hap_spend(config, 256 + json_string_length(json_object_iter_value(at)))) {
            return NULL;
        }
        if (!same(path, json_object_iter_key(at))) {
            NOTE(config, line, "%s is read from %s", path, json_object_iter_key(at));
        }
    }
    return files;
}

json_t *hap_file(struct config *config, const struct line *line, const char *path)
{
    json_t *files = load(config, line, path);
    return json_object_size(files) == 1 ? json_object_iter_value(json_object_iter(files)) : NULL;
}

struct list *hap_file_lines(struct config *config, const struct line *line, const char *path)
{
    const char *text = json_string_value(hap_file(config, line, path));
    if (text == NULL) {
        return NULL;
    }
    struct list *lines = hap_new(config, sizeof(*lines));
    for (char *rest = hap_printf(config, "%s", text); rest != NULL;) {
        char *entry = strsep(&rest, "\r\n");
        entry += strspn(entry, " \t");
        if (*entry != '\0' && *entry != '#') {
            hap_push(config, lines, entry);
        }
    }
    return lines;
}

/* config.certificates has the paths as keys, which start with a slash, and also "names NAME". */
struct list *hap_certificate_names(struct config *config, const char *name)
{
    return hap_group(config, config->certificates, hap_printf(config, "names %s", name));
}

/* Returns the name of the Certificate, or NULL if a node would refuse it. */
static const char *emit_certificate(struct config *config, const struct line *line,
                                    const char *file, struct tls_cert_source pair)
{
    struct tls_cert *certificate = NULL;
    struct err_info err = {0};
    if (tls_cert_read(&pair, 1, &certificate, &err) != RC_OK) {
        LOST(config, line, "the certificate %s is left out: %s", file, err.text);
        return NULL;
    }
    json_t *spec = hap_keep(config, json_pack("{ss ss}", "chain", pair.chain, "key", pair.key));
    const char *name = hap_emit(config, "Certificate", basename(file), line, spec);
    const struct tls_cert_info *info = tls_cert_info(certificate);
    for (size_t i = 0; name != NULL && i < info->name_count; i++) {
        hap_push(config, hap_certificate_names(config, name),
                 hap_printf(config, "%s", info->names[i]));
    }
    tls_cert_unref(certificate);
    import_note_private_key(config->import, hap_place(config, line));
    return name;
}

json_t *hap_certificates(struct config *config, const struct line *line, const char *path)
{
    json_t *names = hap_keep(config, json_array());
    json_t *files = load(config, line, path);
    for (void *at = json_object_iter(files); at != NULL; at = json_object_iter_next(files, at)) {
        const char *file = json_object_iter_key(at);
        const char *chain =
            draft_pem_blocks(&config->draft, text_of(json_object_get(files, file)), "CERTIFICATE-");
        const char *key =
            draft_pem_blocks(&config->draft, text_of(json_object_get(files, file)), "PRIVATE KEY-");
        if (*key == '\0') {
            const char *text =
                json_string_value(hap_file(config, line, hap_printf(config, "%s.key", file)));
            key = text != NULL ? text : "";
        }
        if (*chain != '\0' && *key == '\0') {
            REPORT(config, line, IMPORT_CERTIFICATE,
                   "%s is left out, because its key was not found", basename(file));
        }
        if (*chain != '\0' && *key != '\0' && json_object_get(config->certificates, file) == NULL) {
            const struct tls_cert_source pair = {.chain = chain, .key = key};
            put(config->certificates, file,
                json_string(emit_certificate(config, line, file, pair)));
        }
        (void)json_array_append(names, json_object_get(config->certificates, file));
    }
    return names;
}
