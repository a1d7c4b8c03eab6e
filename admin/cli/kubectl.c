/*
 * The hints for kubectl's commands and options; see the header.
 */
#include "admin/cli/kubectl.h"

#include <string.h>

static const struct {
    const char *word;
    const char *advice;
} hints[] = {
    {"annotate", "use skeinctl patch KIND NAME -p 'metadata: {annotations: {KEY: VALUE}}'"},
    {"config", "use skeinctl context"},
    {"cordon", "use skeinctl drain"},
    {"label", "use skeinctl patch KIND NAME -p 'metadata: {labels: {KEY: VALUE}}'"},
    {"logs", "skeinctl tail shows the requests of a route"},
    {"replace", "use skeinctl apply"},
    {"rollout", "use skeinctl history and skeinctl rollback"},
    {"status", "skeinctl problems shows what is wrong, and skeinctl cluster shows the nodes"},
    {"uncordon", "use skeinctl undrain"},
    {"whoami", "a token's role and namespace are in an admin's skeinctl token list"},
    {"--all", "name the objects, which get KIND -o name lists; -A reads all namespaces"},
    {"--ignore-not-found", "delete -f FILE accepts objects that are already gone"},
    {"--no-headers", "use -o name or -o json"},
    {"--watch", "use skeinctl watch"},
    {"-w", "use skeinctl watch"},
    {NULL, NULL},
};

const char *kubectl_advice(const char *word)
{
    for (size_t i = 0; hints[i].word != NULL; i++) {
        if (strcmp(hints[i].word, word) == 0) {
            return hints[i].advice;
        }
    }
    return NULL;
}

bool kubectl_hint(const char *word, struct err_info *err)
{
    const char *advice = kubectl_advice(word);
    if (advice != NULL) {
        (void)err_set(err, RC_INVALID, "there is no %s \"%s\"; %s",
                      word[0] == '-' ? "option" : "command", word, advice);
    }
    return advice != NULL;
}
