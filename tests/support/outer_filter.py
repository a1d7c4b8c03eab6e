"""outer_filter.py ACTION CALL,... PROGRAM...: runs a program under a service manager's system call filter.

ACTION is KILL or the name of an errno value.
"""

import ctypes
import errno
import os
import sys

ALLOW, FAIL, KILL = 0x7FFF0000, 0x50000, 0x80000000

if __name__ == "__main__":
    action = KILL if sys.argv[1] == "KILL" else FAIL | getattr(errno, sys.argv[1])
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(ALLOW))
    for name in sys.argv[2].split(","):
        call = library.seccomp_syscall_resolve_name(name.encode())
        assert library.seccomp_rule_add_array(rules, ctypes.c_uint32(action), call, 0, None) == 0
    assert library.seccomp_load(rules) == 0
    os.execv(sys.argv[3], sys.argv[3:])
