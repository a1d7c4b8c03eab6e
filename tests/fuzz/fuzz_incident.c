/* unit: node_control */
/*
 * The row of an incident. What decodes must survive its encoding, and give valid messages.
 */
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/control/incidents/alert_body.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct incident incident, again;
    if (!incident_unpack(data, size, &incident)) {
        return 0;
    }
    uint8_t value[INCIDENT_PACKED_MAX];
    bool is_valid = incident_unpack(value, incident_pack(&incident, INCIDENT_WHOLE, value), &again);
    ASSERT(is_valid);
    bool differs = incident_merge(&again, &incident) || incident_merge(&incident, &again);
    ASSERT(!differs);

    const struct alert_item item = {&incident, STAGE_CLOSED, STAGE_WARNING, incident.code};
    const struct alert_message message = {"skein", &item, 1, UINT64_C(1800000000000), 0};
    char *text = alert_body_text(&message);
    ASSERT(strlen(text) <= ALERT_TEXT_MAX && strpbrk(text, "@<`") == NULL);
    mem_free(text);
    char *bodies[] = {alert_body_json(&message, false), alert_body_alertmanager(&message)};
    for (size_t i = 0; i < ARRAY_LEN(bodies); i++) {
        ASSERT(strstr(bodies[i], "\"kind\":") != NULL);
        mem_free(bodies[i]);
    }
    return 0;
}
