/*
 * Makes the crash subjects of configuration, and keeps the set of the blocked ones.
 */
#include "node/base/crash_config.h"

#include "node/base/hash.h"

#include <pthread.h>
#include <string.h>

_Atomic uint64_t crash_pending_write;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static uint64_t blocked[2 * CRASH_BLOCKED_MAX]; /* a crash can block its subject and its tenant */
static size_t blocked_count;

uint64_t crash_tenant(const char *name, size_t len)
{
    return len != 0 ? crash_tenant_of(hash_sip64(0, 0, name, len)) | UINT64_C(1) << 63 : 0;
}

uint64_t crash_document_subject(uint64_t tenant, uint64_t content_hash)
{
    uint64_t hash = hash_sip64(content_hash, 0, SKEIN_VERSION, strlen(SKEIN_VERSION));
    hash = hash >> (64 - CRASH_TENANT_SHIFT) & ~(uint64_t)CRASH_BULK_BIT;
    return tenant | hash | CRASH_DOCUMENT_BIT | CRASH_CONFIG;
}

uint64_t crash_object_subject(uint16_t kind, const char *id, size_t len, uint64_t modified_hlc)
{
    const char *slash = memchr(id, '/', len);
    uint64_t tenant = crash_tenant(id, slash != NULL ? (size_t)(slash - id) : 0);
    return crash_document_subject(tenant, hash_sip64(kind, modified_hlc, id, len)) ^
           CRASH_DOCUMENT_BIT;
}

void crash_config_set_blocked(const uint64_t *subjects, size_t count)
{
    (void)pthread_mutex_lock(&lock);
    blocked_count = MIN(count, ARRAY_LEN(blocked));
    memcpy(blocked, subjects, blocked_count * sizeof(*blocked));
    (void)pthread_mutex_unlock(&lock);
}

bool crash_config_is_blocked(uint64_t subject)
{
    bool found = false;
    (void)pthread_mutex_lock(&lock);
    for (size_t i = 0; i < blocked_count && !found; i++) {
        found = blocked[i] == subject;
    }
    (void)pthread_mutex_unlock(&lock);
    return found;
}
