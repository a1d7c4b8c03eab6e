/*
 * Prints what limits the process of each member, and below the table the reason for each gap.
 */
#include "admin/cli/commands/cluster_confinement.h"

#include "admin/cli/table.h"
#include "proto/codec/json_path.h"

enum { CELL_BYTES_MAX = 256, NAMES_MAX = 5 };

static const struct {
    const char *title;
    const char *key;
} columns[] = {
    {"ROOT", "root"},
    {"NO-NEW-PRIVS", "noNewPrivileges"},
    {"FILTER", "systemCallFilter"},
    {"LANDLOCK", "landlock"},
    {"KEEPER", "keeper"},
};

static const struct {
    const char *key;
    const char *clause;
} reasons[] = {
    {"capabilitiesReason", "keeps surplus capabilities"},
    {"systemCallFilterReason", "has no system call filter"},
    {"landlockReason", "runs without Landlock"},
    {"refusedPath", "was refused a path by Landlock"},
};

static void add_capabilities(struct table *table, const json_t *confinement)
{
    size_t count = json_array_size(json_object_get(confinement, "capabilities"));
    char text[32];
    if (count > NAMES_MAX) {
        (void)snprintf(text, sizeof(text), "%zu capabilities", count);
        table_add(table, text);
    } else if (count > 0) {
        table_add_path(table, confinement, "capabilities", CELL_BYTES_MAX);
    } else {
        table_add(table, json_is_object(confinement) ? "none" : "unknown");
    }
}

static void print_reasons(struct cli *cli, const json_t *member)
{
    const json_t *confinement = json_object_get(member, "confinement");
    for (size_t i = 0; i < ARRAY_LEN(reasons); i++) {
        const char *text = json_string_value(json_object_get(confinement, reasons[i].key));
        if (text != NULL) {
            fprintf(cli->out, "%s %s: %s\n", text_at(member, "name"), reasons[i].clause, text);
        }
    }
}

void cluster_print_confinement(struct cli *cli, const json_t *members)
{
    struct table table;
    table_init(&table, 2 + ARRAY_LEN(columns));
    table_add(&table, "NAME");
    table_add(&table, "CAPABILITIES");
    for (size_t at = 0; at < ARRAY_LEN(columns); at++) {
        table_add(&table, columns[at].title);
    }
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *member = json_array_get(members, i);
        const json_t *confinement = json_object_get(member, "confinement");
        table_add(&table, text_at(member, "name"));
        add_capabilities(&table, confinement);
        for (size_t at = 0; at < ARRAY_LEN(columns); at++) {
            if (json_is_object(confinement)) {
                table_add_path(&table, confinement, columns[at].key, CELL_BYTES_MAX);
            } else {
                table_add(&table, "unknown");
            }
        }
    }
    cli_print_table(cli, &table);
    for (size_t i = 0; i < json_array_size(members); i++) {
        print_reasons(cli, json_array_get(members, i));
    }
}
