"""Runs a program as on a kernel with ipv6.disable=1, where no IPv6 socket can be created."""

import ctypes
import errno
import os
import socket
import sys

ALLOW, FAIL, EQUAL = 0x7FFF0000, 0x50000, 4

if __name__ == "__main__":
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(ALLOW))
    first_argument = (ctypes.c_uint64 * 3)(EQUAL << 32, socket.AF_INET6, 0)
    call = library.seccomp_syscall_resolve_name(b"socket")
    assert library.seccomp_rule_add_array(rules, FAIL | errno.EAFNOSUPPORT, call, 1, first_argument) == 0
    assert library.seccomp_load(rules) == 0
    os.execv(sys.argv[1], sys.argv[1:])
