/*
 * The command problems, in its forms for people, cron and Nagios.
 */
#include "admin/cli/commands/commands.h"

#include "admin/cli/table.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "proto/codec/json_path.h"
#include "proto/codec/scalar.h"
#include "proto/problem_code.h"

#include <stdlib.h>
#include <string.h>

enum { REMEDIES_PER_CODE = 3 }; /* they differ only in the name of their subject */

enum nagios_status { NAGIOS_OK, NAGIOS_WARNING, NAGIOS_CRITICAL, NAGIOS_UNKNOWN };

static bool has_option(const struct cli *cli, option_set option)
{
    return (cli->args.given & option) != 0;
}

int cli_call_problems(struct cli *cli, const struct request *request, json_t **ret_json)
{
    json_t *index = NULL;
    *ret_json = NULL;
    int code = cli_get(cli, "/v1", &index);
    const json_t *operations = json_object_get(index, "endpoints");
    bool is_offered = false;
    for (size_t i = 0; i < json_array_size(operations); i++) {
        is_offered |= text_at_is(json_array_get(operations, i), "path", "/v1/problems");
    }
    if (code == CLI_OK && !is_offered) {
        code = cli_fail(cli, CLI_REFUSED,
                        "this node has version %s, and \"%s\" needs 0.6 or later; ask an upgraded "
                        "node, or use skeinctl get --troubled -A",
                        text_at(index, "version"), cli->command->name);
    }
    json_decref(index);
    return code != CLI_OK ? code : cli_call(cli, request, ret_json, NULL);
}

char *cli_problem_subject(const json_t *record)
{
    const char *namespace_ = text_at(record, "subject.namespace");
    const char *backend = text_at(record, "subject.backend");
    return mem_printf("%s %s%s%s%s%s", text_at(record, "subject.kind"), namespace_,
                      namespace_[0] != '\0' ? "/" : "", backend, backend[0] != '\0' ? "/" : "",
                      text_at(record, "subject.name"));
}

/* ---- for people ---- */

static void print_table(struct cli *cli, json_t *items)
{
    static const char *const titles[] = {"SEVERITY", "CODE", "SUBJECT", "AGE", "NODES", "MESSAGE"};
    struct table table;
    table_init(&table, ARRAY_LEN(titles));
    for (size_t i = 0; i < ARRAY_LEN(titles); i++) {
        table_add(&table, titles[i]);
    }
    cell_shorten_nodes(items, "nodes");
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *item = json_array_get(items, i);
        char *subject = cli_problem_subject(item);
        struct buf age;
        buf_init(&age, CLI_CELL_BYTES_MAX);
        cell_age(text_at(item, "since"), time_wall_ms(), &age);
        table_add(&table, text_at(item, "severity"));
        table_add(&table, text_at(item, "code"));
        table_add(&table, subject);
        table_add(&table, age.data);
        table_add_path(&table, item, "nodes", CLI_CELL_BYTES_MAX);
        table_add(&table, text_at(item, "message"));
        buf_deinit(&age);
        mem_free(subject);
    }
    cli_print_table(cli, &table);
}

static void print_problems(struct cli *cli, const json_t *response)
{
    json_t *items = json_object_get(response, "items");
    if (json_array_size(items) == 0) {
        (void)fputs("no problems\n", cli->err);
        return;
    }
    print_table(cli, items);
    json_int_t omitted = integer_at(response, "total") - (json_int_t)json_array_size(items);
    if (omitted > 0) {
        (void)fprintf(cli->out, "and %lld more; -n and --code narrow the list\n", omitted);
    }
    (void)fputc('\n', cli->out);
    json_t *seen = json_object();
    for (size_t i = 0; i < json_array_size(items); i++) {
        const char *code = text_at(json_array_get(items, i), "code");
        char *line = mem_printf("%s: %s\n", code, text_at(json_array_get(items, i), "remedy"));
        json_int_t shown = json_integer_value(json_object_get(seen, code));
        if (json_object_get(seen, line) == NULL && shown < REMEDIES_PER_CODE) {
            (void)json_object_set_new(seen, code, json_integer(shown + 1));
            (void)json_object_set_new(seen, line, json_true());
            (void)fputs(line, cli->out);
        }
        mem_free(line);
    }
    json_decref(seen);
}

static void print_codes(struct cli *cli, const json_t *response)
{
    const json_t *items = json_object_get(response, "items");
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *item = json_array_get(items, i);
        (void)fprintf(cli->out, "%s (%s)\n  %s\n  %s\n", text_at(item, "code"),
                      text_at(item, "severity"), text_at(item, "meaning"), text_at(item, "remedy"));
    }
}

static int show_codes(struct cli *cli)
{
    if (has_option(cli, cli->command->options & ~(OPTION_CODES | OPTION_OUTPUT))) {
        return cli_fail(cli, CLI_USAGE, "--codes can be combined only with --output");
    }
    json_t *items = json_array();
    for (enum problem_code code = PROBLEM_NONE + 1; code < PROBLEM_CODES; code++) {
        const struct problem_definition *definition = problem_definition(code);
        (void)json_array_append_new(
            items, json_pack("{s:s,s:s,s:s,s:s}", "code", definition->name, "severity",
                             problem_severity_name(definition->severity), "meaning",
                             definition->meaning, "remedy", definition->remedy));
    }
    json_t *response = json_pack("{s:o}", "items", items);
    cli_show(cli, response, print_codes);
    json_decref(response);
    return CLI_OK;
}

/* ---- for Nagios ---- */

/* Nagios takes whatever follows a '|' for performance data. */
static void put_without_bars(FILE *out, const char *text)
{
    for (; *text != '\0' && *text != '\n'; text++) {
        (void)fputc(*text == '|' ? '/' : *text, out);
    }
}

static void put_record(FILE *out, const json_t *record)
{
    char *subject = cli_problem_subject(record);
    char *text =
        mem_printf("%s, %s: %s", text_at(record, "code"), subject, text_at(record, "message"));
    put_without_bars(out, text);
    mem_free(text);
    mem_free(subject);
}

static void print_nagios(struct cli *cli, const json_t *response)
{
    const json_t *items = json_object_get(response, "items");
    json_int_t total = integer_at(response, "total");
    json_int_t critical = integer_at(response, "counts.Critical");
    if (total == 0) {
        (void)fputs("SKEIN OK - no problems", cli->out);
    } else {
        (void)fprintf(cli->out, "SKEIN %s - ", critical > 0 ? "CRITICAL" : "WARNING");
        put_record(cli->out, json_array_get(items, 0));
    }
    if (total > 1) {
        (void)fprintf(cli->out, " (+%lld more)", total - 1);
    }
    (void)fprintf(cli->out, " | problems=%lld;;;0 critical=%lld;;;0\n", total, critical);
    for (size_t i = 1; i < json_array_size(items); i++) {
        put_record(cli->out, json_array_get(items, i));
        (void)fputc('\n', cli->out);
    }
}

int cli_run_nagios(int argc, char **argv, FILE *out, FILE *err,
                   int (*run)(int argc, char **argv, FILE *out, FILE *err))
{
    char *errors = NULL;
    size_t len = 0;
    FILE *memory = open_memstream(&errors, &len);
    if (memory == NULL) {
        return NAGIOS_UNKNOWN;
    }
    int code = run(argc, argv, out, memory);
    (void)fclose(memory);
    enum nagios_status status = NAGIOS_UNKNOWN;
    if (code == CLI_OK) {
        status = NAGIOS_OK;
    } else if (code == CLI_PROBLEMS) {
        status = NAGIOS_WARNING;
    } else if (code == CLI_NAGIOS_CRITICAL) {
        status = NAGIOS_CRITICAL;
    } else {
        (void)fputs("SKEIN UNKNOWN - ", out);
        put_without_bars(out, errors);
        (void)fputc('\n', out);
    }
    (void)fputs(errors, err);
    free(errors); /* the stream's own memory */
    return (int)status;
}

/* ---- the command ---- */

static int check_options(struct cli *cli, enum problem_severity least)
{
    const struct args *args = &cli->args;
    struct err_info err;
    uint64_t age_ms = 0;
    if (least == SEVERITY_NONE) {
        return cli_fail(cli, CLI_USAGE, "--severity: expected notice, warning or critical");
    }
    if (args->duration != NULL && duration_parse(args->duration, &age_ms, &err) != RC_OK) {
        return cli_fail(cli, CLI_USAGE, "--for: expected a duration such as 5m");
    }
    if (has_option(cli, OPTION_NAGIOS) && has_option(cli, OPTION_OUTPUT | OPTION_QUIET)) {
        return cli_fail(cli, CLI_USAGE, "--nagios cannot be combined with --output or --quiet");
    }
    return CLI_OK;
}

static int report(struct cli *cli, const json_t *response, enum problem_severity least)
{
    json_int_t count = integer_at(response, "total");
    if (least > SEVERITY_NOTICE) {
        count -= integer_at(response, "counts.Notice");
    }
    if (count == 0 && json_is_true(json_object_get(response, "joining"))) {
        return cli_fail(cli, CLI_REFUSED,
                        "this node is still joining its cluster, so it cannot tell whether all is "
                        "well; skeinctl cluster shows what it waits for");
    }
    if (cli->args.namespace_ != NULL && json_is_true(json_object_get(response, "emptyNamespace"))) {
        return cli_fail(cli, CLI_REFUSED, "the namespace \"%s\" has no objects; check its name",
                        cli->args.namespace_);
    }
    if (has_option(cli, OPTION_NAGIOS)) {
        print_nagios(cli, response);
        if (integer_at(response, "counts.Critical") > 0) {
            return CLI_NAGIOS_CRITICAL;
        }
    } else if (count > 0 || !has_option(cli, OPTION_QUIET)) {
        cli_show(cli, response, print_problems);
    }
    return count > 0 ? CLI_PROBLEMS : CLI_OK;
}

int cmd_problems(struct cli *cli)
{
    const struct args *args = &cli->args;
    if (has_option(cli, OPTION_CODES)) {
        return show_codes(cli);
    }
    /* Notices are shown by default, but only the severities from `least` on count. */
    enum problem_severity least =
        args->severity != NULL ? problem_severity_named(args->severity) : SEVERITY_WARNING;
    int code = check_options(cli, least);
    if (code != CLI_OK) {
        return code;
    }
    struct buf path = cli_path("/v1/problems");
    if (has_option(cli, OPTION_SEVERITY | OPTION_QUIET | OPTION_NAGIOS)) {
        cli_put_parameter(&path, "severity", problem_severity_name(least));
    }
    cli_put_parameter(&path, "namespace", args->namespace_);
    cli_put_parameter(&path, "code", args->code);
    cli_put_parameter(&path, "minAge", args->duration);
    cli_put_parameter(&path, "limit", args->limit);
    json_t *response = NULL;
    code = cli_call_problems(cli, &(struct request){.method = "GET", .path = path.data}, &response);
    if (code == CLI_OK) {
        code = report(cli, response, least);
    }
    json_decref(response);
    buf_deinit(&path);
    return code;
}
