/*
 * Keeps the table of proxy_faults.h.
 */
#include "node/proxy/api/proxy_faults.h"

#include "node/base/hash.h"
#include "node/base/tenant.h"
#include "node/base/timesrc.h"

#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum { FAULTS_MAX = 128, TENANT_FAULTS_MAX = 8, RESERVED_FAULTS = 16, TEXT_BYTES = 320 };

static struct fault_slot {
    uint64_t id;
    uint64_t tenant;   /* 0: the subject has no namespace */
    uint64_t until_ms; /* from then on, the slot is free */
    struct proxy_fault fault;
    char key[TEXT_BYTES];
    char text[TEXT_BYTES];
} slots[FAULTS_MAX];

static pthread_mutex_t slots_lock = PTHREAD_MUTEX_INITIALIZER;

static uint64_t id_of(const struct proxy_fault *fault)
{
    const char *key = fault->kind != NULL ? fault->key : "";
    return hash_sip64(fault->code, fault->is_notice, key, strlen(key));
}

/* Returns the fault's slot, a free one, or NULL. Tenants cannot take the first slots. */
static struct fault_slot *find_slot(uint64_t id, uint64_t tenant, uint64_t now_ms)
{
    struct fault_slot *free_slot = NULL;
    size_t held = 0;
    for (size_t i = FAULTS_MAX; i-- > (tenant != 0 ? RESERVED_FAULTS : 0);) {
        if (slots[i].until_ms <= now_ms) {
            free_slot = &slots[i];
        } else if (slots[i].id == id) {
            return &slots[i];
        } else {
            held += tenant != 0 && slots[i].tenant == tenant;
        }
    }
    return held < TENANT_FAULTS_MAX ? free_slot : NULL;
}

void proxy_fault_note(const struct proxy_fault *fault, uint32_t lasts_ms, const char *format, ...)
{
    const char *key = fault->kind != NULL ? fault->key : "";
    uint64_t tenant = strchr(key, '/') != NULL ? tenant_of(key) : 0;
    uint64_t id = id_of(fault), now_ms = time_mono_ms();
    (void)pthread_mutex_lock(&slots_lock);
    struct fault_slot *slot = find_slot(id, tenant, now_ms);
    if (slot != NULL) {
        *slot = (struct fault_slot){id, tenant, now_ms + lasts_ms, *fault, "", ""};
        (void)snprintf(slot->key, sizeof(slot->key), "%s", key);
        slot->fault.key = slot->key;
        va_list arguments;
        va_start(arguments, format);
        (void)vsnprintf(slot->text, sizeof(slot->text), format, arguments);
        va_end(arguments);
    }
    (void)pthread_mutex_unlock(&slots_lock);
}

void proxy_fault_end(const struct proxy_fault *fault)
{
    uint64_t id = id_of(fault);
    (void)pthread_mutex_lock(&slots_lock);
    for (size_t i = 0; i < FAULTS_MAX; i++) {
        if (slots[i].id == id) {
            slots[i].until_ms = 0;
        }
    }
    (void)pthread_mutex_unlock(&slots_lock);
}

void proxy_faults_visit(proxy_fault_visit *visit, void *arg)
{
    uint64_t now_ms = time_mono_ms();
    (void)pthread_mutex_lock(&slots_lock);
    for (size_t i = 0; i < FAULTS_MAX; i++) {
        if (slots[i].until_ms > now_ms) {
            visit(arg, &slots[i].fault, slots[i].text);
        }
    }
    (void)pthread_mutex_unlock(&slots_lock);
}
