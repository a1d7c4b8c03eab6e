/*
 * Writes a member's confinement as JSON, with the names of its capabilities.
 */
#include "admin/server/handlers/member_confinement.h"

#include "admin/server/server.h"

/* In the order of the kernel's numbers. */
/* clang-format off */
static const char *const capability_names[] = {
    "CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID",
    "SETPCAP", "LINUX_IMMUTABLE", "NET_BIND_SERVICE", "NET_BROADCAST", "NET_ADMIN", "NET_RAW",
    "IPC_LOCK", "IPC_OWNER", "SYS_MODULE", "SYS_RAWIO", "SYS_CHROOT", "SYS_PTRACE", "SYS_PACCT",
    "SYS_ADMIN", "SYS_BOOT", "SYS_NICE", "SYS_RESOURCE", "SYS_TIME", "SYS_TTY_CONFIG", "MKNOD",
    "LEASE", "AUDIT_WRITE", "AUDIT_CONTROL", "SETFCAP", "MAC_OVERRIDE", "MAC_ADMIN", "SYSLOG",
    "WAKE_ALARM", "BLOCK_SUSPEND", "AUDIT_READ", "PERFMON", "BPF", "CHECKPOINT_RESTORE",
};
/* clang-format on */

static json_t *capabilities_json(uint64_t bits)
{
    json_t *names = json_array();
    for (size_t number = 0; bits != 0; number++, bits >>= 1) {
        if ((bits & 1) != 0) {
            (void)json_array_append_new(names,
                                        number < ARRAY_LEN(capability_names)
                                            ? json_sprintf("CAP_%s", capability_names[number])
                                            : json_sprintf("CAP_%zu", number));
        }
    }
    return names;
}

static void put_text(json_t *json, const char *key, const char *text)
{
    if (text != NULL && *text != '\0') {
        (void)json_object_set_new(json, key, problem_string(text));
    }
}

json_t *member_confinement_json(const struct admin_confinement *confinement)
{
    if (!confinement->is_known) {
        return json_null();
    }
    json_t *json =
        json_pack("{s:o, s:b, s:b}", "capabilities", capabilities_json(confinement->capabilities),
                  "root", confinement->is_root, "noNewPrivileges", confinement->no_new_privileges);
    put_text(json, "capabilitiesReason", confinement->capabilities_reason);
    put_text(json, "systemCallFilter", confinement->filter);
    put_text(json, "systemCallFilterReason", confinement->filter_reason);
    put_text(json, "landlock", confinement->landlock);
    put_text(json, "landlockReason", confinement->landlock_reason);
    put_text(json, "refusedPath", confinement->refused_path);
    put_text(json, "keeper", confinement->keeper);
    return json;
}
