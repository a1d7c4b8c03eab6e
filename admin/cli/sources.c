/*
 * Keeps the text of the manifests that a command has read, to give each error its field's line.
 */
#include "admin/cli/cli.h"

#include "admin/server/problem.h"
#include "node/base/mem.h"
#include "proto/codec/json_path.h"
#include "proto/codec/manifest.h"

struct cli_source {
    char *name;
    char *text;
    size_t len;
    struct manifest_lines *lines; /* made at the first error */
    struct cli_source *next;
};

struct cli_source *cli_add_source(struct cli *cli, const char *name, const char *text, size_t len)
{
    struct cli_source *source = mem_new(sizeof(*source));
    *source = (struct cli_source){.name = mem_strdup(name),
                                  .text = mem_dup(len > 0 ? text : "", MAX(len, (size_t)1)),
                                  .len = len,
                                  .next = cli->sources};
    cli->sources = source;
    return source;
}

void cli_free_sources(struct cli *cli)
{
    for (size_t i = 0; i < cli->place_count; i++) {
        mem_free(cli->places[i].text);
    }
    MEM_FREE(cli->places);
    cli->place_count = 0;
    json_decref(cli->referenced);
    cli->referenced = NULL;
    while (cli->sources != NULL) {
        struct cli_source *source = cli->sources;
        cli->sources = source->next;
        manifest_lines_free(source->lines);
        mem_free(source->text);
        mem_free(source->name);
        mem_free(source);
    }
}

size_t cli_error_line(const struct cli *cli, const json_t *error, const char **ret_file)
{
    struct cli_place place = {.source = cli->sources,
                              .document = (size_t)integer_at(error, "index")};
    size_t idx = place.document + cli->place_first;
    if (cli->places != NULL) {
        place = idx < cli->place_count ? cli->places[idx] : (struct cli_place){0};
    }
    struct cli_source *source = place.source;
    if (source == NULL ||
        (json_object_get(error, "index") == NULL && text_at(error, "path")[0] == '\0')) {
        return 0;
    }
    if (source->lines == NULL) {
        source->lines = manifest_lines_new(source->text, source->len);
    }
    *ret_file = source->name;
    size_t line = manifest_lines_find(source->lines, place.document, problem_field(error));
    return line > 0 ? line : (size_t)integer_at(error, "line");
}
