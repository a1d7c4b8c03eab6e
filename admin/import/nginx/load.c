/*
 * Joins the sources and the files that they include into one main context.
 */
#include "admin/import/nginx/syntax.h"

#include "admin/import/draft.h"
#include "node/base/user_text.h"

#include <fnmatch.h>

#define FAIL(loader, place, ...) import_note((loader)->import, IMPORT_ERROR, place, __VA_ARGS__)
#define NOTE(loader, place, ...) import_note((loader)->import, IMPORT_NOTE, place, __VA_ARGS__)

#define ALLOW_HINT "copy it to the configuration's folder, or allow its folder with --allow-dir"

static const char proxy_params[] = "proxy_set_header Host $http_host;"
                                   "proxy_set_header X-Real-IP $remote_addr;"
                                   "proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;"
                                   "proxy_set_header X-Forwarded-Proto $scheme;";

struct loader {
    struct import *import;
    struct draft *draft;
    struct envsubst subst;
    const struct nginx_source *main;                /* has the http block; or NULL */
    json_t *reads;                                  /* results of inputs.read, by source and path */
    json_t *included;                               /* keys: real paths */
    const char *stack[NGINX_INCLUDE_DEPTH_MAX + 1]; /* the files that are being included */
    size_t stack_count;
    size_t includes;
    size_t bytes_left;
    bool exhausted;
    size_t fragments_at; /* where the http block includes conf.d; SIZE_MAX: at its end */
};

static bool is_block(const struct nginx_directive *directive, const char *names)
{
    return directive->has_block && among(nginx_word(directive, 0), names);
}

static struct nginx_directive *find_child(const struct nginx_directive *block, const char *names)
{
    for (size_t i = 0; i < block->children.count; i++) {
        if (among(nginx_word(block->children.items[i], 0), names)) {
            return block->children.items[i];
        }
    }
    return NULL;
}

static struct nginx_directive *parse_file(struct loader *loader, const struct nginx_source *source,
                                          const char *file, const char *text, size_t len)
{
    struct import_place place = {file, 0};
    struct err_info err = {0};
    if (user_text_begin(&text, &len, &err) != RC_OK) {
        FAIL(loader, place, "%s", err.text);
        return NULL;
    }
    struct buf filled;
    buf_init(&filled, loader->bytes_left);
    struct nginx_directive *root = NULL;
    struct nginx_syntax_error error = {0};
    if (len <= loader->bytes_left &&
        envsubst_fill(&loader->subst, source->inputs.environment, file, text, len, &filled)) {
        loader->bytes_left -= MAX(len, filled.len);
        root = nginx_parse(loader->draft, source, file, filled.len > 0 ? filled.data : "",
                           filled.len, &error);
    } else {
        error.text = draft_printf(
            loader->draft, "with its includes and variables, the configuration exceeds %d bytes",
            IMPORT_BYTES_MAX);
        loader->exhausted = true;
    }
    buf_deinit(&filled);
    if (root == NULL) {
        FAIL(loader, ((struct import_place){file, error.line}), "%s", error.text);
    }
    return root;
}

static json_t *read_path(struct loader *loader, const struct nginx_source *source, const char *path)
{
    if (source == NULL || source->inputs.read == NULL) {
        return NULL;
    }
    const char *key = draft_printf(loader->draft, "%p %s", (const void *)source, path);
    if (json_object_get(loader->reads, key) == NULL) {
        json_t *files = source->inputs.read(source->inputs.ctx, path);
        put(loader->reads, key, files != NULL ? files : json_null());
    }
    json_t *files = json_object_get(loader->reads, key);
    return json_is_object(files) ? files : NULL;
}

static const char *last_folder(struct draft *draft, const char *path)
{
    const char *slash = strrchr(path, '/');
    return basename(draft_printf(draft, "%.*s", slash != NULL ? (int)(slash - path) : 0, path));
}

/* Whether a shortened path found the file, so that the user should know which one it is. */
static bool is_substitute(struct draft *draft, const char *path, const char *file)
{
    return fnmatch(path, file, 0) != 0 &&
           (*path == '/' || fnmatch(draft_printf(draft, "*/%s", path), file, 0) != 0);
}

/* The files of nginx's packages and of certbot that cannot hold a routing or access rule. */
static bool is_stock_file(const char *path)
{
    return among(basename(path), "mime.types fastcgi_params fastcgi.conf uwsgi_params scgi_params "
                                 "fastcgi-php.conf options-ssl-nginx.conf snakeoil.conf");
}

static void include_missing(struct loader *loader, const struct nginx_directive *include,
                            bool has_folder, struct list *out)
{
    const char *path = nginx_word(include, 1);
    if (strpbrk(path, "*?[") != NULL &&
        (has_folder || among(last_folder(loader->draft, path),
                             "conf.d http.d sites-enabled default.d modules-enabled modules"))) {
        NOTE(loader, include->place, "include %s matches no file%s", path,
             has_folder ? "" : "; if nginx has files there, name them with -f or --allow-dir");
    } else if (is_stock_file(path)) {
        NOTE(loader, include->place, "%s was not found; the stock file has no effect on routing",
             path);
    } else if (same(basename(path), "proxy_params")) {
        NOTE(loader, include->place,
             "%s was not found; Debian's is assumed, which sets Host, X-Real-IP, X-Forwarded-For "
             "and X-Forwarded-Proto",
             path);
        struct nginx_syntax_error error;
        struct nginx_directive *root = nginx_parse_snippet(loader->draft, proxy_params, &error);
        for (size_t i = 0; root != NULL && i < root->children.count; i++) {
            struct nginx_directive *header = root->children.items[i];
            header->place = include->place;
            header->source = include->source;
            draft_push(loader->draft, out, header);
        }
    } else {
        FAIL(loader, include->place, "include %s was not found and may hold an access rule; %s",
             path, ALLOW_HINT);
    }
}

static void expand(struct loader *loader, const struct nginx_directive *block, unsigned depth,
                   struct list *out);

/* Returns whether the file is being included already. */
static bool reports_cycle(struct loader *loader, const struct nginx_directive *include,
                          const char *file)
{
    const char *path = nginx_word(include, 1);
    for (size_t i = 0; i < loader->stack_count; i++) {
        if (!same(loader->stack[i], file)) {
            continue;
        }
        /* In a copy, the main file may lie in the folder that it includes. */
        if (i == 0 && *path == '/' && strpbrk(path, "*?[") != NULL && fnmatch(path, file, 0) != 0) {
            NOTE(loader, include->place, "include %s does not read %s again", path, file);
        } else {
            FAIL(loader, include->place, "include cycle: %s is %s, which leads to this include",
                 path, file);
        }
        return true;
    }
    return false;
}

static void include_file(struct loader *loader, const struct nginx_directive *include, void *entry,
                         unsigned depth, struct list *out)
{
    const char *file = json_object_iter_key(entry);
    const json_t *text = json_object_iter_value(entry);
    if (reports_cycle(loader, include, file)) {
        return;
    }
    if (loader->stack_count > NGINX_INCLUDE_DEPTH_MAX) {
        FAIL(loader, include->place, "includes are nested more than %d deep",
             NGINX_INCLUDE_DEPTH_MAX);
    } else if (++loader->includes > NGINX_INCLUDES_MAX) {
        FAIL(loader, include->place, "files are included more than %d times", NGINX_INCLUDES_MAX);
        loader->exhausted = true;
    } else if (!json_is_string(text) && depth == 0 &&
               same(last_folder(loader->draft, nginx_word(include, 1)), "modules-enabled")) {
        NOTE(loader, include->place, "%s is skipped: such a file only loads a module", file);
    } else if (!json_is_string(text)) {
        FAIL(loader, include->place, "%s cannot be included: %s", file,
             json_string_value(json_array_get(text, 0)));
    } else {
        if (json_string_length(text) == 0) {
            NOTE(loader, include->place, "%s is empty", file);
        }
        if (json_object_get(loader->included, file) == NULL) {
            (void)json_object_set_new_nocheck(loader->included, file, json_true());
            loader->draft->budget += json_string_length(text) * NGINX_WORK_PER_BYTE;
        }
        const struct nginx_directive *root = parse_file(
            loader, include->source, file, json_string_value(text), json_string_length(text));
        loader->stack[loader->stack_count++] = file;
        if (root != NULL) {
            expand(loader, root, depth, out);
        }
        loader->stack_count--;
    }
}

static void include_files(struct loader *loader, const struct nginx_directive *include,
                          unsigned depth, struct list *out)
{
    const char *path = nginx_word(include, 1);
    if (include->words.count != 2 || include->has_block) {
        FAIL(loader, include->place, "include takes one path");
        return;
    }
    json_t *files = read_path(loader, loader->main, path);
    files = files != NULL ? files : read_path(loader, include->source, path);
    size_t count = json_object_size(files);
    if (count == 0) {
        include_missing(loader, include, files != NULL, out);
        return;
    }
    const char *first = json_object_iter_key(json_object_iter(files));
    if (is_substitute(loader->draft, path, first)) {
        NOTE(loader, include->place, "%s is read from %s%s", path, first,
             count > 1 ? draft_printf(loader->draft, " and %zu more", count - 1) : "");
    }
    for (void *at = json_object_iter(files); at != NULL && !loader->exhausted;
         at = json_object_iter_next(files, at)) {
        include_file(loader, include, at, depth, out);
    }
}

/* Appends the block's directives to `out`, with each include replaced. */
static void expand(struct loader *loader, const struct nginx_directive *block, unsigned depth,
                   struct list *out)
{
    for (size_t i = 0; i < block->children.count && !loader->exhausted; i++) {
        struct nginx_directive *child = block->children.items[i];
        if (same(nginx_word(child, 0), "include")) {
            include_files(loader, child, depth, out);
            if (is_block(block, "http") && loader->fragments_at == SIZE_MAX &&
                among(last_folder(loader->draft, nginx_word(child, 1)),
                      "conf.d http.d sites-enabled")) {
                loader->fragments_at = out->count;
            }
        } else if (child->has_block && depth == NGINX_DEPTH_MAX) {
            FAIL(loader, child->place, "blocks are nested more than %d deep", NGINX_DEPTH_MAX);
        } else {
            struct list children = {0};
            expand(loader, child, depth + 1, &children);
            child->children = children;
            draft_push(loader->draft, out, child);
        }
    }
}

/* Returns the block of that name, which it adds if it is absent. */
static struct nginx_directive *ensure_block(struct draft *draft, struct nginx_directive *parent,
                                            const char *name, const struct nginx_directive *origin)
{
    struct nginx_directive *block = find_child(parent, name);
    if (block == NULL) {
        block = draft_new(draft, sizeof(*block));
        *block = (struct nginx_directive){
            .has_block = true, .place = origin->place, .source = origin->source};
        draft_push(draft, &block->words, draft_printf(draft, "%s", name));
        draft_push(draft, &parent->children, block);
    }
    return block;
}

static bool is_main_context(const struct nginx_directive *root)
{
    return find_child(root, "http stream events mail load_module worker_processes") != NULL;
}

/* Only a server of the stream block can have these directives. */
static bool is_stream_fragment(const struct nginx_directive *root)
{
    for (size_t i = 0; i < root->children.count; i++) {
        const struct nginx_directive *child = root->children.items[i];
        if (is_block(child, "server") && find_child(child, "proxy_pass ssl_preread") != NULL) {
            return true;
        }
    }
    return false;
}

/* What the sources contribute to each context. */
struct parts {
    struct nginx_directive main;
    struct nginx_directive http;
    struct nginx_directive stream;
    struct nginx_directive server; /* from files of bare locations */
};

static void add_source(struct loader *loader, struct parts *parts,
                       const struct nginx_directive *root)
{
    bool is_main = is_main_context(root);
    struct nginx_directive *target = is_main                    ? &parts->main
                                     : is_stream_fragment(root) ? &parts->stream
                                                                : &parts->http;
    bool has_locations = !is_main && find_child(root, "location") != NULL;
    if (!is_main && loader->main != NULL && root->children.count > 0) {
        NOTE(loader, root->place, "%s does not include this file; it is added to the %s block",
             loader->main->file, target == &parts->stream ? "stream" : "http");
    }
    for (size_t i = 0; i < root->children.count; i++) {
        struct nginx_directive *child = root->children.items[i];
        const char *name = nginx_word(child, 0);
        const struct nginx_directive *first =
            is_block(child, "http stream") ? find_child(&parts->main, name) : NULL;
        if (first != NULL) {
            FAIL(loader, child->place,
                 "%s:%zu has the %s block already; import one configuration at a time",
                 first->place.file, first->place.line, name);
            return;
        }
        bool in_server = has_locations && !among(name, "server upstream map geo split_clients "
                                                       "limit_req_zone limit_conn_zone log_format");
        draft_push(loader->draft, in_server ? &parts->server.children : &target->children, child);
    }
}

static void insert_fragments(struct loader *loader, struct nginx_directive *root, const char *name,
                             const struct list *fragments, size_t position)
{
    if (fragments->count == 0) {
        return;
    }
    struct nginx_directive *block = ensure_block(loader->draft, root, name, fragments->items[0]);
    struct list old = block->children;
    position = MIN(position, old.count);
    block->children = (struct list){0};
    for (size_t i = 0; i < old.count + fragments->count; i++) {
        draft_push(loader->draft, &block->children,
                   i < position                      ? old.items[i]
                   : i < position + fragments->count ? fragments->items[i - position]
                                                     : old.items[i - fragments->count]);
    }
}

static struct nginx_directive *join_parts(struct loader *loader, const struct parts *parts)
{
    struct nginx_directive *root = draft_new(loader->draft, sizeof(*root));
    *root = parts->main;
    insert_fragments(loader, root, "http", &parts->http.children, loader->fragments_at);
    insert_fragments(loader, root, "stream", &parts->stream.children, SIZE_MAX);
    const struct nginx_directive *location = find_child(&parts->server, "location");
    if (location != NULL) {
        struct nginx_directive *http = ensure_block(loader->draft, root, "http", location);
        if (find_child(http, "server") != NULL) {
            FAIL(loader, location->place, "no server includes this location; add an include");
        } else {
            NOTE(loader, location->place, "the locations are read as the contents of one server");
            ensure_block(loader->draft, http, "server", location)->children =
                parts->server.children;
        }
    }
    return root;
}

static const char *real_path(const struct nginx_source *source)
{
    return source->inputs.path != NULL ? source->inputs.path : source->file;
}

/* Returns the parsed sources. A file that is named twice counts once. */
static struct list parse_sources(struct loader *loader, const struct nginx_source *sources,
                                 size_t count)
{
    struct list roots = {0};
    json_t *named = draft_keep(loader->draft, json_object());
    for (const struct nginx_source *at = sources; at < sources + count && !loader->exhausted;
         at++) {
        if (json_object_get(named, real_path(at)) != NULL) {
            continue;
        }
        put(named, real_path(at), json_true());
        struct nginx_directive *root = parse_file(loader, at, at->file, at->text, at->len);
        if (root != NULL) {
            draft_push(loader->draft, &roots, root);
            loader->main = find_child(root, "http") != NULL ? at : loader->main;
        }
    }
    return roots;
}

struct nginx_directive *nginx_load(struct import *import, struct draft *draft,
                                   const struct nginx_source *sources, size_t count)
{
    struct loader loader = {
        .import = import,
        .draft = draft,
        .subst = {import, draft, draft_keep(draft, json_object()),
                  draft_keep(draft, json_object())},
        .reads = draft_keep(draft, json_object()),
        .included = draft_keep(draft, json_object()),
        .stack_count = 1,
        .bytes_left = IMPORT_BYTES_MAX,
        .fragments_at = SIZE_MAX,
    };
    size_t errors = import->errors;
    struct list roots = parse_sources(&loader, sources, count);
    for (size_t i = 0; i < roots.count; i++) {
        struct nginx_directive *root = roots.items[i];
        struct list children = {0};
        loader.stack[0] = real_path(root->source);
        expand(&loader, root, 0, &children);
        root->children = children;
    }
    struct parts parts = {.main = {.has_block = true, .source = sources}};
    parts.main.place.file = count > 0 ? sources->file : "";
    for (size_t i = 0; i < roots.count; i++) {
        const struct nginx_directive *root = roots.items[i];
        if (json_object_get(loader.included, real_path(root->source)) == NULL &&
            !(count > 1 && same(basename(root->place.file), "fastcgi.conf"))) {
            add_source(&loader, &parts, root);
        }
    }
    struct nginx_directive *root = join_parts(&loader, &parts);
    envsubst_check(&loader.subst, root);
    return import->errors == errors ? root : NULL;
}

const char *nginx_read_file(struct import *import, struct draft *draft,
                            const struct nginx_directive *directive, const char *path)
{
    const struct import_inputs *inputs =
        directive->source != NULL ? &directive->source->inputs : NULL;
    if (inputs == NULL || inputs->read == NULL || strpbrk(path, "*?[") != NULL) {
        return NULL;
    }
    void *entry = json_object_iter(draft_keep(draft, inputs->read(inputs->ctx, path)));
    const json_t *bytes = json_object_iter_value(entry);
    json_t *text = json_is_string(bytes)
                       ? import_file_text(json_string_value(bytes), json_string_length(bytes))
                       : NULL;
    if (entry == NULL) {
        import_note(import, IMPORT_NOTE, directive->place, "%s was not found; %s", path,
                    ALLOW_HINT);
    } else if (text == NULL) {
        import_note(import, IMPORT_NOTE, directive->place, "%s cannot be read: %s",
                    json_object_iter_key(entry),
                    json_is_string(bytes) ? "it is not UTF-8 text"
                                          : json_string_value(json_array_get(bytes, 0)));
    } else if (is_substitute(draft, path, json_object_iter_key(entry))) {
        import_note(import, IMPORT_NOTE, directive->place, "%s is read from %s", path,
                    json_object_iter_key(entry));
    }
    (void)draft_spend(draft, json_string_length(bytes));
    return json_string_value(draft_keep(draft, text));
}
