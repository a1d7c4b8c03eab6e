/*
 * Loads the settings from their three sources.
 *
 * A row says where the value lives and of what type it is; file, environment and flags all end in
 * assign(), so that they accept the same texts and complain in the same words.
 */
#include "node/control/config/settings.h"

#include "node/base/check.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/paths.h"
#include "node/base/user_text.h"
#include "node/control/config/data_folder.h"
#include "node/control/config/settings_table.h"
#include "node/net/log_socket.h"
#include "proto/codec/near.h"
#include "proto/codec/scalar.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void *field(struct settings *settings, const struct setting *setting)
{
    return (char *)settings + setting->offset;
}

static void list_clear(struct text_list *list)
{
    for (size_t i = 0; i < list->count; i++) {
        MEM_FREE(list->items[i]);
    }
    list->count = 0;
}

static int list_add(struct text_list *list, const char *text, size_t len, const char *where,
                    struct err_info *err)
{
    if (list->count == SETTINGS_LIST_MAX) {
        return err_set(err, RC_TOO_BIG, "%s: more than %d elements", where, SETTINGS_LIST_MAX);
    }
    list->items[list->count++] = user_text_trimmed(text, len);
    return RC_OK;
}

static int assign_list(struct text_list *list, const char *text, const char *where,
                       struct err_info *err)
{
    list_clear(list);
    while (*text != '\0') {
        size_t len = strcspn(text, ",");
        if (len > 0) {
            int rc = list_add(list, text, len, where, err);
            if (rc != RC_OK) {
                return rc;
            }
        }
        text += len + (text[len] == ',');
    }
    return RC_OK;
}

static bool means_off(const char *text)
{
    bool on = true;
    return *text == '\0' || (bool_parse(text, &on) && !on) || keyword_matches(text, "none") ||
           keyword_matches(text, "disabled") || keyword_matches(text, "null");
}

static bool means_on(const char *text)
{
    bool on = false;
    return (bool_parse(text, &on) && on) || keyword_matches(text, "enabled");
}

static const char *nearest_setting(const char *path)
{
    struct near near = {.word = path};
    for (size_t i = 0; i < settings_count; i++) {
        near_try(&near, settings_table[i].path);
    }
    return near.best;
}

static int refuse_unknown(const char *path, const char *where, struct err_info *err)
{
    const char *meant = nearest_setting(path);
    return meant != NULL
               ? err_set(err, RC_INVALID, "%s is not a setting; did you mean %s?", where, meant)
               : err_set(err, RC_INVALID, "%s is not a setting (skeind --help lists them)", where);
}

static const char *log_destination(const char *text, const char *where)
{
    if (means_off(text)) {
        return "off";
    }
    if (means_on(text) || keyword_matches(text, "stdout") || strcmp(text, "-") == 0) {
        return "stdout";
    }
    if (keyword_matches(text, "stderr")) {
        return "stderr";
    }
    if (strchr(text, '/') == NULL && strchr(text, ':') != NULL && !log_target_is_socket(text)) {
        log_warn("the value is taken as a file name; for a syslog server, write "
                 "syslog:server=HOST:PORT",
                 "setting=\"%s\" value=\"%s\"", where, text);
    } else if (strpbrk(text, "/.") == NULL && !log_target_is_socket(text)) {
        log_warn("the value is taken as a file name; the keywords are off, stdout, stderr, syslog "
                 "and journald",
                 "setting=\"%s\" value=\"%s\"", where, text);
    }
    return text;
}

/* Removes the whitespace around each key and value, in place. */
static void trim_labels(char *text)
{
    char *out = text;
    for (char separator = ','; separator != '\0';) {
        const char *part = text;
        size_t len = strcspn(text, ",=");
        separator = text[len];
        text += len + 1;
        user_text_trim(&part, &len);
        memmove(out, part, len);
        out += len;
        *out++ = separator;
    }
}

/* Stores a trimmed value, which it may modify. */
static int store(void *at, enum setting_type type, char *text, const char *where,
                 struct err_info *err)
{
    const char *stored = text;
    uint64_t number = 0;
    bool on = false;
    switch (type) {
    case SETTING_TEXT:
    case SETTING_PATH:
        break;
    case SETTING_OPTIONAL:
        if (means_on(text)) {
            log_warn("the setting is not a switch; its value is taken as a path or an address",
                     "setting=\"%s\" value=\"%s\"", where, text);
        }
        stored = means_off(text) ? "" : text;
        break;
    case SETTING_KEYWORD:
        for (char *c = text; *c != '\0'; c++) {
            *c = (char)tolower((unsigned char)*c);
        }
        break;
    case SETTING_SWITCH:
        if (!bool_parse(text, &on)) {
            return err_set(err, RC_INVALID, "%s: \"%.40s\" is not true or false", where, text);
        }
        stored = on ? "true" : "false";
        break;
    case SETTING_LOG:
        stored = log_destination(text, where);
        break;
    case SETTING_LABELS:
        trim_labels(text);
        break;
    case SETTING_COUNT:
    case SETTING_COUNT64:
        if (!count_parse(text, &number)) {
            return err_set(err, RC_INVALID, "%s: \"%.80s\" is not a whole number", where, text);
        }
        break;
    case SETTING_DURATION:
        if (duration_parse(text, &number, err) != RC_OK) {
            return err_prefix(err, RC_INVALID, "%s", where);
        }
        break;
    case SETTING_LIST:
        return assign_list(at, means_off(text) ? "" : text, where, err);
    }
    if (type <= SETTING_LABELS) {
        mem_free(*(char **)at);
        *(char **)at = mem_strdup(stored);
    } else if (type == SETTING_COUNT64) {
        *(uint64_t *)at = number;
    } else if (number <= UINT32_MAX) {
        *(uint32_t *)at = (uint32_t)number;
    } else {
        return err_set(err, RC_INVALID, "%s: \"%.80s\" is above %u%s", where, text, UINT32_MAX,
                       type == SETTING_DURATION ? "ms (49 days)" : "");
    }
    return RC_OK;
}

/* A path that exists exactly as written is never reinterpreted: it may hold the node's data. */
static bool is_existing_path(const struct setting *setting, const char *text)
{
    return setting->type == SETTING_PATH && access(text, F_OK) == 0;
}

/* `where` names setting and source for the message, e.g. "node.workers (skein.yaml:4)". */
static int assign(struct settings *settings, const struct setting *setting, const char *text,
                  const char *where, struct err_info *err)
{
    char *value =
        is_existing_path(setting, text) ? mem_strdup(text) : user_text_trimmed(text, strlen(text));
    int rc = store(field(settings, setting), setting->type, value, where, err);
    mem_free(value);
    return rc;
}

/* Whether settings exist below this path, as they do below "admin.tls". */
static bool is_section(const char *path)
{
    size_t len = strlen(path);
    for (size_t i = 0; i < settings_count; i++) {
        if (strncmp(settings_table[i].path, path, len) == 0 && settings_table[i].path[len] == '.') {
            return true;
        }
    }
    return false;
}

static const struct setting *setting_find(const char *path, size_t len)
{
    for (size_t i = 0; i < settings_count; i++) {
        if (strlen(settings_table[i].path) == len &&
            memcmp(settings_table[i].path, path, len) == 0) {
            return &settings_table[i];
        }
    }
    return NULL;
}

/* Other programs have variables that begin with SKEIN_, so only the likely mistake is reported: a
 * name without the underscores between the words of a key. */
static void warn_of_misspelled_variable(const char *path, const char *name)
{
    char joined[64];
    (void)snprintf(joined, sizeof(joined), "SKEIN_%s", path);
    for (char *at = joined; *at != '\0'; at++) {
        *at = (char)(*at == '.' ? '_' : toupper((unsigned char)*at));
    }
    if (getenv(joined) != NULL) {
        log_warn("an environment variable is ignored", "name=%s meant=%s", joined, name);
    }
}

static int load_environment(struct settings *settings, struct err_info *err)
{
    for (size_t i = 0; i < settings_count; i++) {
        char name[64];
        setting_variable_name(settings_table[i].path, name, sizeof(name));
        const char *text = getenv(name);
        if (text == NULL) {
            warn_of_misspelled_variable(settings_table[i].path, name);
        } else {
            int rc = assign(settings, &settings_table[i], text, name, err);
            if (rc != RC_OK) {
                return rc;
            }
        }
    }
    return RC_OK;
}

struct file_load {
    struct settings *settings;
    const char *file;
    bool seen[SETTINGS_TABLE_MAX];
    bool has_unread;
};

/* One scalar of the file; the elements of a sequence arrive one by one with their index. */
static int on_file_value(void *arg, const struct settings_file_value *value, struct err_info *err)
{
    struct file_load *load = arg;
    if (value->index == SETTINGS_FILE_UNREAD) {
        load->has_unread = true;
        return RC_OK;
    }
    char where[512];
    (void)snprintf(where, sizeof(where), "%s:%zu: %s", load->file, value->line, value->path);
    const char *labels = "node.labels.";
    if (strncmp(value->path, labels, strlen(labels)) == 0 && value->index < 0) {
        char *old = load->settings->node_labels;
        load->settings->node_labels =
            mem_printf("%s%s%s=%s", old != NULL ? old : "", old != NULL && *old != '\0' ? "," : "",
                       value->path + strlen(labels), value->text);
        mem_free(old);
        trim_labels(load->settings->node_labels);
        return RC_OK;
    }
    const struct setting *setting = setting_find(value->path, strlen(value->path));
    if (setting == NULL && value->is_null && is_section(value->path)) {
        return RC_OK; /* all of its keys are commented out */
    }
    if (setting == NULL) {
        return refuse_unknown(value->path, where, err);
    }
    bool *seen = &load->seen[setting - settings_table];
    if (*seen && value->index <= 0) {
        return err_set(err, RC_INVALID, "%s is given twice", where);
    }
    *seen = true;
    if (value->is_null && !is_existing_path(setting, value->text)) {
        bool can_be_empty = setting->type == SETTING_OPTIONAL || setting->type == SETTING_LIST;
        return can_be_empty ? assign(load->settings, setting, "", where, err) : RC_OK;
    }
    if (value->index == SETTINGS_FILE_PLAIN) {
        return assign(load->settings, setting, value->text, where, err);
    }
    if (setting->type != SETTING_LIST) {
        return err_set(err, RC_INVALID, "%s takes one value, not a list", where);
    }
    struct text_list *list = field(load->settings, setting);
    if (value->index <= 0) {
        list_clear(list);
    }
    if (value->index == SETTINGS_FILE_EMPTY_LIST) {
        return RC_OK;
    }
    return list_add(list, value->text, strlen(value->text), where, err);
}

/* --path VALUE, --path=VALUE; --config is read before the others. */
static int load_flags(int argc, char **argv, struct settings *settings, struct err_info *err)
{
    const char *values[SETTINGS_TABLE_MAX] = {0};
    for (int i = 1; i < argc; i++) {
        const char *flag = argv[i];
        if (strncmp(flag, "--", 2) != 0) {
            return err_set(err, RC_INVALID, "\"%.80s\" is not a flag; skeind --help lists them",
                           flag);
        }
        flag = strcmp(flag, "--api-only") == 0 ? "node.apiOnly=true" : flag + 2;
        size_t len = strcspn(flag, "=");
        if (strcmp(flag, "check") == 0) {
            settings->check_only = true;
            continue;
        }
        if (strcmp(flag, "dev") == 0) {
            continue;
        }
        const struct setting *setting = setting_find(flag, len);
        bool is_config = len == strlen("config") && strncmp(flag, "config", len) == 0;
        if (setting == NULL && !is_config) {
            char path[80];
            (void)snprintf(path, sizeof(path), "%.*s", (int)len, flag);
            const char *meant = nearest_setting(path);
            if (meant != NULL) {
                return err_set(err, RC_INVALID, "--%s is not a flag; did you mean --%s?", path,
                               meant);
            }
            return err_set(err, RC_INVALID, "--%.80s is not a flag; skeind --help lists them",
                           flag);
        }
        const char *text = flag[len] == '=' ? flag + len + 1 : NULL;
        if (text == NULL) {
            if (i + 1 == argc) {
                return err_set(err, RC_INVALID, "--%.80s needs a value", flag);
            }
            text = argv[++i];
        }
        if (is_config) {
            settings->repeats_config |= strcmp(text, settings->config_path) != 0;
            continue;
        }
        size_t repeated = settings->repeats.count;
        flag_repeats_note(&settings->repeats, setting->path, values[setting - settings_table],
                          text);
        settings->repeats_list |=
            settings->repeats.count > repeated && setting->type == SETTING_LIST;
        values[setting - settings_table] = text;
        char where[64];
        (void)snprintf(where, sizeof(where), "--%s", setting->path);
        int rc = assign(settings, setting, text, where, err);
        if (rc != RC_OK) {
            return rc;
        }
    }
    return RC_OK;
}

static const char *config_path(int argc, char **argv)
{
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--config") == 0 && i + 1 < argc) {
            return argv[i + 1];
        }
        if (strncmp(argv[i], "--config=", 9) == 0) {
            return argv[i] + 9;
        }
    }
    return getenv("SKEIN_CONFIG");
}

static void load_dev_defaults(struct settings *settings)
{
    const size_t mark = strlen(SETTING_DEV_FOLDER);
    char *folder = paths_dev_folder();
    for (size_t i = 0; i < settings_count; i++) {
        const struct setting *setting = &settings_table[i];
        if (setting->dev == NULL) {
            continue;
        }
        char *text = strncmp(setting->dev, SETTING_DEV_FOLDER, mark) == 0
                         ? mem_printf("%s%s", folder, setting->dev + mark)
                         : mem_strdup(setting->dev);
        int rc = assign(settings, setting, text, setting->path, NULL);
        ASSERT(rc == RC_OK);
        mem_free(text);
    }
    mem_free(folder);
}

/* Finds what the file seems to say and does not. A node that has run with it must still start. */
static int check_file(const struct file_load *load, struct err_info *err)
{
    static const char *const limits[] = {"virtualAddresses.networks",
                                         "virtualAddresses.interfaces"};
    struct err_info flaw = {0};
    if (load->has_unread) {
        (void)err_set(&flaw, RC_INVALID,
                      "%s: settings after the first YAML document are ignored; remove the --- line",
                      load->file);
    }
    for (size_t i = 0; i < ARRAY_LEN(limits); i++) {
        const struct setting *setting = setting_find(limits[i], strlen(limits[i]));
        const struct text_list *list = field(load->settings, setting);
        if (load->seen[setting - settings_table] && list->count == 0) {
            (void)err_set(&flaw, RC_INVALID,
                          "%s: %s is empty, so it allows any; give it a value, or leave it out",
                          load->file, limits[i]);
        }
    }
    if (flaw.text[0] == '\0') {
        return RC_OK;
    }
    if (!settings_has_database(load->settings)) {
        return err_set(err, RC_INVALID, "%s", flaw.text);
    }
    log_warn("a new node would refuse this setting", "reason=\"%s\"", flaw.text);
    return RC_OK;
}

static int load_all(int argc, char **argv, struct settings *settings, struct err_info *err)
{
    for (size_t i = 0; i < settings_count; i++) {
        int rc = assign(settings, &settings_table[i], settings_table[i].standard,
                        settings_table[i].path, err);
        ASSERT(rc == RC_OK);
    }
    char host[256] = "";
    if (gethostname(host, sizeof(host) - 1) == 0) {
        mem_free(settings->node_name);
        settings->node_name = mem_strdup(host);
    }
    if (settings->dev) {
        load_dev_defaults(settings);
    }
    MEM_FREE(settings->landlock); /* its default depends on the data folder */
    const char *path = config_path(argc, argv);
    settings->config_path = path;
    struct file_load load = {.settings = settings, .file = path};
    int rc = path != NULL ? settings_file_read(path, on_file_value, &load, err) : RC_OK;
    if (rc == RC_OK) {
        rc = load_environment(settings, err);
    }
    if (rc == RC_OK) {
        rc = load_flags(argc, argv, settings, err);
    }
    if (settings->landlock == NULL) {
        settings->landlock =
            mem_strdup(data_folder_has_landlock(settings->data_dir) ? "true" : "false");
    }
    return rc != RC_OK ? rc : check_file(&load, err);
}

int settings_load(int argc, char **argv, struct settings *ret_settings, struct err_info *err)
{
    struct settings settings = {.argc = argc, .argv = argv};
    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0) {
            settings.show_help = true;
        } else if (strcmp(argv[i], "--version") == 0) {
            settings.show_version = true;
        } else if (strcmp(argv[i], "--dev") == 0) {
            settings.dev = true;
        } else if (strcmp(argv[i], "--reference") == 0) {
            settings.show_help = true;
            if (i + 1 == argc || !reference_format_parse(argv[i + 1], &settings.help_format)) {
                return err_set(err, RC_INVALID, "--reference takes man or markdown");
            }
        }
    }
    int rc = RC_OK;
    if (!settings.show_help && !settings.show_version) {
        rc = load_all(argc, argv, &settings, err);
    }
    if (rc != RC_OK) {
        settings_deinit(&settings);
        return rc;
    }
    *ret_settings = settings;
    return RC_OK;
}

void settings_deinit(struct settings *settings)
{
    for (size_t i = 0; i < settings_count; i++) {
        void *at = field(settings, &settings_table[i]);
        if (settings_table[i].type <= SETTING_LABELS) {
            MEM_FREE(*(char **)at);
        } else if (settings_table[i].type == SETTING_LIST) {
            list_clear(at);
        }
    }
}

static bool values_equal(enum setting_type type, const void *one, const void *other)
{
    if (type <= SETTING_LABELS) {
        return strcmp(*(char *const *)one, *(char *const *)other) == 0;
    }
    if (type != SETTING_LIST) {
        return memcmp(one, other, type == SETTING_COUNT64 ? sizeof(uint64_t) : sizeof(uint32_t)) ==
               0;
    }
    const struct text_list *left = one;
    const struct text_list *right = other;
    bool equal = left->count == right->count;
    for (size_t i = 0; equal && i < left->count; i++) {
        equal = strcmp(left->items[i], right->items[i]) == 0;
    }
    return equal;
}

bool settings_diff(const struct settings *one, const struct settings *other, struct buf *names)
{
    bool differs = false;
    for (size_t i = 0; i < settings_count; i++) {
        const struct setting *setting = &settings_table[i];
        if (!values_equal(setting->type, (const char *)one + setting->offset,
                          (const char *)other + setting->offset)) {
            (void)buf_printf(names, "%s%s", differs ? ", " : "", setting->path);
            differs = true;
        }
    }
    return differs;
}

bool settings_api_only(const struct settings *settings)
{
    return settings->api_only != NULL && strcmp(settings->api_only, "true") == 0;
}
