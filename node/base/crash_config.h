/*
 * The crash subjects of configuration: one version of a stored object, or a document that a client
 * is writing. docs/design/crashes.md has the model. Thread: any.
 *
 * From its high bits to its low bits, such a subject has a hash of the tenant, a hash of the object
 * or document, the two bits below, and the phase CRASH_CONFIG.
 */
#ifndef SKEIN_NODE_BASE_CRASH_CONFIG_H
#define SKEIN_NODE_BASE_CRASH_CONFIG_H

#include "node/base/crash_subject.h"

enum {
    CRASH_DOCUMENT_BIT = 4,
    CRASH_BULK_BIT = 8, /* the work grows with the number of routes, so a long time is no hang */
    CRASH_TENANT_SHIFT = 40,
};

static inline bool crash_is_config(uint64_t subject)
{
    return (subject & CRASH_PHASE_MASK) == CRASH_CONFIG;
}

static inline bool crash_is_object(uint64_t subject)
{
    return crash_is_config(subject) && (subject & CRASH_DOCUMENT_BIT) == 0;
}

static inline bool crash_is_bulk(uint64_t subject)
{
    return crash_is_config(subject) && (subject & CRASH_BULK_BIT) != 0;
}

/* The subject that stands for all documents of a subject's tenant. 0: it has no tenant. */
static inline uint64_t crash_tenant_of(uint64_t subject)
{
    return subject >> CRASH_TENANT_SHIFT << CRASH_TENANT_SHIFT;
}

/* The same for the name of a namespace, which may be empty. */
uint64_t crash_tenant(const char *name, size_t len);

/* Both depend on the version of Skein, so that another release tries the content again. */
uint64_t crash_object_subject(uint16_t kind, const char *id, size_t len, uint64_t modified_hlc);
uint64_t crash_document_subject(uint64_t tenant, uint64_t content_hash);

/* The blocked objects, documents and tenants. Requests never search this set. */
void crash_config_set_blocked(const uint64_t *subjects, size_t count);
bool crash_config_is_blocked(uint64_t subject);

/* The subject of the latest write that is committed and not compiled yet, or 0. A crash of an
 * object also counts for it, because a retry on the next node would store another version. */
extern _Atomic uint64_t crash_pending_write;

static inline uint64_t crash_scope_enter(uint64_t subject)
{
    uint64_t outer = crash_thread_subject;
    crash_attribute(subject != 0 ? subject : outer);
    return outer;
}

static inline void crash_scope_leave(const uint64_t *outer)
{
    crash_attribute(*outer);
}

/* Attributes crashes to the subject until the enclosing block ends. 0 keeps the outer subject. */
#define CRASH_SCOPE(subject)                                                                       \
    const uint64_t crash_outer_ __attribute__((cleanup(crash_scope_leave), unused)) =              \
        crash_scope_enter(subject)

#endif
