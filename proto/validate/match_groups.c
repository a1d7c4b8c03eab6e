/*
 * Finds %{match.I.N} in the fields that take variables; see match_groups.h.
 */
#include "proto/validate/match_groups.h"

#include "node/base/regex.h"
#include "proto/codec/json.h"

#include <string.h>

/* Returns what is wrong with the reference, or NULL. */
static const char *find_error(const Skein__RequestMatch *match, size_t index, size_t group)
{
    if (match == NULL || index >= match->n_values) {
        return "there is no such condition in match.values";
    }
    const Skein__ValueMatch *condition = match->values[index];
    if (condition->type != SKEIN__VALUE_MATCH__TYPE__Regex || condition->invert ||
        condition->value == NULL) {
        return "that condition needs type: Regex, without invert";
    }
    if ((template_variables(condition->name) & TEMPLATE_BIT(TEMPLATE_PATH)) != 0) {
        return "that condition reads %{path}; use match.paths and $1 to $9";
    }
    struct regex *regex = regex_new(condition->value, false, NULL);
    bool has_group = regex == NULL || group <= regex_group_count(regex);
    regex_free(regex);
    return has_group ? NULL : "that expression has no such group";
}

static void check_text(struct faults *faults, const char *text, const Skein__RequestMatch *match)
{
    static const char opening[] = "%{match.";
    for (const char *at = text; (at = strchr(at, '%')) != NULL; at += at[1] == '%' ? 2 : 1) {
        size_t index = 0;
        size_t group = 0;
        if (strncmp(at, opening, strlen(opening)) != 0) {
            continue;
        }
        const char *name = at + strlen(opening);
        if (template_match_group(name, strcspn(name, "}"), &index, &group)) {
            const char *error = find_error(match, index, group);
            if (error != NULL) {
                fault_add(faults, "has %%{match.%zu.%zu}, but %s", index, group, error);
                return;
            }
        }
    }
}

static bool takes_variables(const ProtobufCFieldDescriptor *field)
{
    static const char *const names[] = {"value", "url", "host", "replace", "sign_in", "path"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (strcmp(field->name, names[i]) == 0) {
            return true;
        }
    }
    return false;
}

void check_match_groups(struct faults *faults, const ProtobufCMessage *message,
                        const Skein__RequestMatch *match)
{
    for (unsigned i = 0; i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        bool is_text = field->type == PROTOBUF_C_TYPE_STRING;
        if ((!is_text && field->type != PROTOBUF_C_TYPE_MESSAGE) ||
            field->descriptor == &skein__request_match__descriptor) {
            continue;
        }
        size_t count = 0;
        const void *const *values = message_field_values(message, field, &count);
        for (size_t j = 0; j < count; j++) {
            if (is_text && (strchr(values[j], '%') == NULL || !takes_variables(field))) {
                continue;
            }
            char name[JSON_NAME_MAX];
            json_field_name(field, name);
            size_t mark = field->label == PROTOBUF_C_LABEL_REPEATED
                              ? faults_enter_item(faults, name, j)
                              : faults_enter(faults, name);
            if (is_text) {
                check_text(faults, values[j], match);
            } else {
                check_match_groups(faults, values[j], match);
            }
            faults_leave(faults, mark);
        }
    }
}
