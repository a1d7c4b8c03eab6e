/*
 * Drops the kernel's capabilities, and sets no_new_privs.
 */
#include "node/confine/confine_int.h"

#include <linux/capability.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { CAPABILITY_COUNT = 64 };

struct capability_sets {
    struct __user_cap_header_struct header;
    struct __user_cap_data_struct words[_LINUX_CAPABILITY_U32S_3];
};

static bool read_sets(struct capability_sets *ret_sets)
{
    *ret_sets = (struct capability_sets){.header.version = _LINUX_CAPABILITY_VERSION_3};
    return syscall(SYS_capget, &ret_sets->header, ret_sets->words) == 0;
}

/* If the kernel does not say, the process may have all. */
uint64_t confine_permitted(void)
{
    struct capability_sets sets;
    if (!read_sets(&sets)) {
        return CAPABILITY_BIT(CAP_LAST_CAP + 1) - 1;
    }
    return (uint64_t)sets.words[1].permitted << 32 | sets.words[0].permitted;
}

bool confine_keep_only(uint64_t kept)
{
    struct capability_sets sets;
    if (!read_sets(&sets)) {
        return false;
    }
    uint32_t surplus = 0;
    for (size_t i = 0; i < ARRAY_LEN(sets.words); i++) {
        uint32_t mask = (uint32_t)(kept >> (32 * i));
        surplus |= (sets.words[i].permitted | sets.words[i].inheritable) & ~mask;
        sets.words[i].effective &= mask;
        sets.words[i].permitted &= mask;
        sets.words[i].inheritable &= mask;
    }
    return surplus == 0 || (confine_call_is_safe(CONFINE_CALL_CAPSET) &&
                            syscall(SYS_capset, &sets.header, sets.words) == 0);
}

bool confine_drop_capabilities(const struct confine_plan *plan)
{
    char *reason = confine_outcome.surplus_reason;
    uint64_t kept = confine_file_needs(plan, confine_permitted(), reason);
    if (plan->binds_low_ports) {
        kept |= CAPABILITY_BIT(CAP_NET_BIND_SERVICE);
    }
    (void)prctl(PR_SET_NO_NEW_PRIVS, 1UL, 0UL, 0UL, 0UL); /* the status shows a failure */
    for (unsigned long number = 0; number < CAPABILITY_COUNT; number++) {
        if ((kept & CAPABILITY_BIT(number)) == 0) {
            (void)prctl(PR_CAP_AMBIENT, (unsigned long)PR_CAP_AMBIENT_LOWER, number, 0UL, 0UL);
            (void)prctl(PR_CAPBSET_DROP, number, 0UL, 0UL, 0UL); /* needs CAP_SETPCAP */
        }
    }
    if (confine_keep_only(kept) || (confine_permitted() & ~kept) == 0) {
        return true;
    }
    (void)snprintf(reason, CONFINE_REASON_MAX,
                   "an outer filter forbids capset; allow it (SystemCallFilter= under systemd)");
    return false;
}
