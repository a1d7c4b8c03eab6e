/*
 * What the commands of skeinctl share: the command line, where to print, the server.
 *
 * Exit codes: 0 done; 1 refused by the server, or an error on this side that is not one of these;
 * 2 wrong use; 3 no connection. `diff` has those of diff(1): 0 no difference, 1 differences,
 * 2 trouble; 3 no connection. `problems` adds 4: there are problems. For `deploy`, 4 means that
 * the old endpoints may still be in use.
 * Thread: one.
 */
#ifndef SKEIN_ADMIN_CLI_CLI_H
#define SKEIN_ADMIN_CLI_CLI_H

#include "admin/cli/args.h"
#include "admin/cli/client.h"
#include "proto/object.h"
#include "proto/warning_kind.h"

#include <jansson.h>
#include <stdio.h>

enum cli_exit {
    CLI_OK = 0,
    CLI_REFUSED = 1,
    CLI_USAGE = 2,
    CLI_NO_CONNECTION = 3,
    CLI_PROBLEMS = 4,
    CLI_NAGIOS_CRITICAL = 5, /* only for cli_run_nagios, which translates it */
};

enum { CLI_TEXT_BYTES_MAX = 256 << 20, CLI_CELL_BYTES_MAX = 4096, TOP_SERVERS_MAX = 64 };

enum { CLI_MANIFEST_BYTES_MAX = 1 << 30 }; /* of an export, and of one file of -f */

/* Where an object of the manifests stands. */
struct cli_place {
    char *text; /* "file.yaml:12" */
    struct cli_source *source;
    size_t document; /* its index in the source */
};

struct cli {
    struct args args;
    const struct command *command; /* that runs */
    FILE *out;                     /* filtered (terminal.h), as is err */
    FILE *err;
    FILE *raw_out;         /* the stream behind out */
    struct client *client; /* made at first use */
    json_t *context;       /* the saved context in use, or NULL */
    char *context_error;   /* why the selected context cannot be used, or NULL */
    json_t *problem;       /* the last error response, or NULL */
    bool has_written;      /* change_write has changed the cluster */
    bool has_reported_single_disk;
    bool skips_bad_files; /* cli_read_documents prints a syntax error, counts it and goes on */
    size_t bad_files;     /* also documents with a reference that cannot be resolved */
    json_t *referenced;   /* what fromEnv and fromFile have read, or NULL */
    struct cli_source *sources; /* the manifests that were read, newest first */
    /* By index of the objects of an apply. NULL: they all come from the newest source. */
    struct cli_place *places;
    size_t place_count;
    size_t place_first; /* of the object that the last request began with */
    bool is_export;     /* every file of -f is an export */
    bool can_split;     /* a 413 response is not printed, and sets too_large */
    bool too_large;
    bool can_confirm;    /* a refusal for impact warnings is not printed, but sets `problem` */
    bool defers_refusal; /* cli_write leaves such a refusal to its caller, and sets is_deferred */
    bool is_deferred;
    bool sends_parts; /* no request has the whole manifest */
};

/* The sections of `skeinctl --help`, in order. */
enum help_group {
    HELP_CORE,
    HELP_SETUP,
    HELP_TRAFFIC,
    HELP_CHANGES,
    HELP_CLUSTER,
    HELP_SECURITY,
    HELP_IMPORT,
};

struct command {
    const char *name;
    enum help_group group;
    /* Behind the name: "KIND [NAME...]", "list | move NAME NODE". What begins an alternative in
     * small letters is a word of the command's own (command_verb). */
    const char *usage;
    const char *doc;               /* one line */
    option_set options;            /* OPTION_*, besides server and help */
    unsigned words_min, words_max; /* behind the command */
    int (*run)(struct cli *cli);   /* returns an exit code */
    const char *details;           /* a further paragraph of help, or NULL */
};

extern const struct command commands[]; /* ends with a row whose name is NULL */

/* NULL after printing which one is like it. */
const struct command *command_find(struct cli *cli, const char *name);

/* The words of its own that a command takes first, by index; false: there are no more. */
enum { VERB_MAX = 16 };
bool command_verb(const struct command *command, size_t idx, char ret_verb[VERB_MAX]);

/* Everything but the process: parse, dispatch, print. Returns the exit code. */
int cli_run(int argc, char **argv, FILE *out, FILE *err);

/* "skeinctl: text" and a newline on standard error; returns code. */
int cli_fail(struct cli *cli, int code, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* The first ones of a list in that order (of json_t *const *), as a new one; the old one goes. */
json_t *cli_sorted(json_t *list, int (*compare)(const void *left, const void *right), size_t max);

/* The command wants other words: how it is used. Returns CLI_USAGE. */
int cli_fail_usage(struct cli *cli);

/*
 * One request, its answer parsed. *ret_json (a new reference) is set when the answer is JSON and
 * its status below 400; else what was wrong has been printed and the exit code says so. A 404 with
 * ret_missing not NULL is no error: *ret_missing is set, *ret_json is NULL.
 */
int cli_call(struct cli *cli, const struct request *request, json_t **ret_json, bool *ret_missing);
int cli_get(struct cli *cli, const char *path, json_t **ret_json);
int cli_post(struct cli *cli, const char *path, const json_t *body, json_t **ret_json);

/* As cli_call, for a write of objects: handles --strict, confirmation and impact warnings. */
int cli_write(struct cli *cli, const struct request *request, bool dry_run, json_t **ret_json);
/* Whether --accept or --yes passes a warning that skeinctl itself has found. */
bool cli_accepts(const struct cli *cli, enum warning_kind kind);

/* Appends a query parameter, unless the value is NULL. */
void cli_put_parameter(struct buf *path, const char *name, const char *value);

/* The client, or NULL after printing why there is none. */
struct client *cli_client(struct cli *cli);

/* Print an answer that is an error; returns the exit code. */
int cli_print_problem(struct cli *cli, const struct answer *answer);
int cli_print_failure(struct cli *cli, int rc, const struct err_info *err);

/* A kind by the word that a user gave; NULL after printing what would be accepted. */
const struct kind *cli_kind(struct cli *cli, const char *word);

/* -n, else the namespace of the context, else "default". */
const char *cli_namespace(const struct cli *cli);

/* These start the path of a request. Release the result with buf_deinit. They escape `name` and
 * `namespace_`, and a NULL namespace means all. */
struct buf cli_path(const char *text);
struct buf cli_named_path(const char *before, const char *name, const char *after);
struct buf cli_list_path(const struct kind *kind, const char *namespace_);

/* The path of one object: "/v1/namespaces/shop/routes/checkout". name may be "namespace/name" for
 * kinds in a namespace when no -n was given and the name has no other use for the slash. */
struct buf cli_object_path(const struct cli *cli, const struct kind *kind, const char *name);

/* Whether the name has the form NAMESPACE/NAME, with the namespace of -n if that is given. */
bool cli_names_namespace(const struct cli *cli, const char *name);

/* Print a value as JSON or YAML. */
void cli_print(struct cli *cli, const json_t *value, enum output_form form);

/* Prints a response in the form of -o, by default with print_text. NULL prints nothing. */
void cli_show(struct cli *cli, const json_t *response,
              void (*print_text)(struct cli *cli, const json_t *response));

/* Prints each string of a list as one line, after the prefix. */
void cli_print_texts(FILE *out, const char *prefix, const json_t *list);

/* Print text that may hold anything. */
void cli_puts(struct cli *cli, const struct buf *text);

/* No -o json or yaml: for people. */
bool cli_is_text(const struct cli *cli);

/* Print a table, and end it. */
struct table;
void cli_print_table(struct cli *cli, struct table *table);

/* A table with one line for each element of a list: what it has at each path. */
void cli_print_list(struct cli *cli, const json_t *list, const char *const *titles,
                    const char *const *paths, size_t columns);

/* Documents of all files (-f), with cli->places filled. NULL after printing what was wrong
 * (*ret_code is the exit code). text: the result of cli_read_text, or NULL to read the files. */
json_t *cli_read_documents(struct cli *cli, const struct buf *text, int *ret_code);

/* Replaces the document's {fromEnv: NAME} and {fromFile: PATH} by their values. Paths are relative
 * to `file`. `kind` and `file` may be NULL. Returns false after printing the errors. */
bool cli_resolve_references(struct cli *cli, const struct kind *kind, json_t *document,
                            const char *file, const char *place);
bool cli_may_have_references(const struct buf *text);

/* Keeps a copy of a manifest's text for cli_error_line. */
struct cli_source *cli_add_source(struct cli *cli, const char *name, const char *text, size_t len);
void cli_free_sources(struct cli *cli);

/* The line and file of an element of a problem's "errors". Returns 0 if they are not known. */
size_t cli_error_line(const struct cli *cli, const json_t *error, const char **ret_file);

/* Returns the cause in "line 3, column 5: cause". Without a position, the line is 0. */
const char *cli_split_position(const char *error, size_t *ret_line, size_t *ret_column);

/* Checks the number of words, and runs cli->command on them (operands.c). */
int cli_run_operands(struct cli *cli);

/* The raw text when there is exactly one file, no folder; false: use cli_read_documents. */
bool cli_is_single_file(const struct cli *cli);
int cli_read_text(struct cli *cli, struct buf *ret_text);

struct dirent;
int cli_is_visible(const struct dirent *entry); /* a filter for scandir */
bool cli_is_folder(const char *path);

/* Reads a file, or standard input for "-". Returns an exit code; ret_text always needs buf_deinit.
 */
int cli_read_file(struct cli *cli, const char *path, size_t max, struct buf *ret_text);

/* Writes a file that must not exist yet, and removes it on failure. Returns an exit code. */
int cli_write_new_file(struct cli *cli, const char *path, const char *text, unsigned mode);

/* Prints the help of a command, or the overview for NULL. */
void cli_print_help(const struct command *command, FILE *out);
int cli_print_reference(struct cli *cli);

/* Whether the command deletes the objects of its manifests. */
bool cli_is_deletion(const struct cli *cli);

/* Apply or delete documents in one request, or in as many as needed. Both return an exit code. */
int cli_send_documents(struct cli *cli, const json_t *documents, bool dry_run, json_t **ret_answer);
int cli_apply_parts(struct cli *cli, const json_t *documents, bool dry_run, json_t **ret_answer);

/* Drains or undrains BACKEND/ADDRESS. Prints the result, or for -o adds it to `responses`. */
int cli_drain_endpoint(struct cli *cli, const char *name, bool drain, json_t *responses);

/* Commands, by file. */
int cmd_expose(struct cli *cli); /* cmd_create.c */
int cmd_create(struct cli *cli);
int cmd_init(struct cli *cli); /* cmd_init.c; also join */
int cmd_get(struct cli *cli);  /* cmd_get.c */
int cmd_describe(struct cli *cli);
int cmd_apply(struct cli *cli); /* cmd_apply.c */
int cmd_diff(struct cli *cli);
int cmd_delete(struct cli *cli); /* cmd_delete.c */
int cmd_edit(struct cli *cli);   /* change/ */
int cmd_patch(struct cli *cli);
int cmd_endpoint(struct cli *cli);
int cmd_deploy(struct cli *cli);
int cmd_register(struct cli *cli);
int cmd_context(struct cli *cli);  /* context/ */
int cmd_validate(struct cli *cli); /* cmd_validate.c */
int cmd_schema(struct cli *cli);
int cmd_import(struct cli *cli); /* cmd_import.c */
int cmd_export(struct cli *cli); /* cmd_cluster.c */
int cmd_cluster(struct cli *cli);
int cmd_forget(struct cli *cli);
int cmd_watch(struct cli *cli);
int cmd_history(struct cli *cli); /* cmd_history.c */
int cmd_rollback(struct cli *cli);
int cmd_guard(struct cli *cli); /* cmd_guard.c */
/* Follows the guard that the response to a write names. Returns an exit code. */
int cli_follow_guard(struct cli *cli, const json_t *answer);
int cmd_problems(struct cli *cli); /* cmd_problems.c */
/* Calls `run`, and turns its result, also any error, into that of a monitoring plugin. */
int cli_run_nagios(int argc, char **argv, FILE *out, FILE *err,
                   int (*run)(int argc, char **argv, FILE *out, FILE *err));
int cmd_incidents(struct cli *cli); /* cmd_incidents.c */
int cmd_alerts(struct cli *cli);
int cmd_grant(struct cli *cli); /* cmd_grant.c */
int cmd_token(struct cli *cli); /* cmd_token.c */
int cmd_admin_cert(struct cli *cli);
int cmd_audit(struct cli *cli);
int cmd_shards(struct cli *cli); /* cmd_shard.c */
int cmd_shard(struct cli *cli);
int cmd_hosts(struct cli *cli);
int cmd_explain(struct cli *cli);
/* What a dry run of Shards would move; NULL is accepted. */
void cli_print_moves(struct cli *cli, const json_t *moves);
int cmd_conflicts(struct cli *cli); /* cmd_conflicts.c */
int cmd_renew(struct cli *cli);     /* cmd_renew.c */
int cmd_ca(struct cli *cli);        /* cmd_ca.c */
int cmd_tickets(struct cli *cli);   /* cmd_tickets.c */
int cmd_vip(struct cli *cli);       /* cmd_vip.c */
int cmd_dns(struct cli *cli);       /* cmd_dns.c */
/* Waits, for a limited time, until no DNS answer with this drained node can be in a cache. */
void cli_await_dns_expiry(struct cli *cli, const char *node);
/* After a node is forgotten: prints what is left to do if a DnsZone exists. */
void cli_remind_of_delegation(struct cli *cli);
int cmd_drain(struct cli *cli);      /* cmd_drain.c */
int cmd_key(struct cli *cli);        /* cmd_key.c */
int cmd_quarantine(struct cli *cli); /* cmd_quarantine.c */
int cmd_undrain(struct cli *cli);
int cmd_backup(struct cli *cli); /* cmd_backup.c */
int cmd_restore(struct cli *cli);
int cmd_top(struct cli *cli);                       /* cmd_top.c */
int cmd_top_by(struct cli *cli, uint64_t every_ms); /* cmd_top_by.c */
int cmd_tail(struct cli *cli);                      /* cmd_tail.c */
int cmd_purge(struct cli *cli);                     /* cache/ */
int cmd_ban(struct cli *cli);                       /* cmd_ban.c; also unban */
int cmd_docker(struct cli *cli);                    /* cmd_docker.c */
int cmd_bans(struct cli *cli);
int cmd_completion(struct cli *cli); /* cmd_complete.c */
int cmd_complete(struct cli *cli);
int cmd_keygen(struct cli *cli); /* cmd_local.c */
int cmd_version(struct cli *cli);

/* Names the nodes that did not respond, unless `previous` (may be NULL) had the same error.
 * Returns how many did respond. */
size_t cli_warn_missing_nodes(struct cli *cli, const json_t *response, const json_t *previous);

/* --dry-run, --ack and --wait behind the path of a write. */
void cli_put_write_query(const struct cli *cli, struct buf *path);
void cli_put_guard_query(const struct cli *cli, struct buf *path); /* a part of that query */

/* Fewer nodes confirmed than --ack asked for: it is written, but whoever asked wants to know. Also
 * follows the guard of the write. An exit code. */
int cli_check_wait(struct cli *cli, const json_t *answer);

/* What became, or would become, of each object of a write. True: something changed. */
bool cli_print_items(struct cli *cli, const json_t *answer, bool dry_run, bool changed_only);

/* Show the difference of one item of an apply answer, one line per field, indented. */
void cli_print_diff(struct cli *cli, const json_t *diff);

#endif
