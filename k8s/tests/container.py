"""Becomes a container's process. The caller has made new namespaces for mounts, the host name and process ids.

usage: container.py FILE      (JSON: root, mounts, hostname, user, groups, command, env, folder, blocks_io_uring)
"""

import ctypes
import json
import os
import resource
import signal
import socket
import struct
import sys
from pathlib import Path

LIBC = ctypes.CDLL(None, use_errno=True)
MS_RDONLY, MS_REMOUNT, MS_BIND, MS_REC = 1, 32, 4096, 16384
PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS, SECCOMP_MODE_FILTER = 22, 38, 2
# io_uring_setup, io_uring_enter and io_uring_register have these numbers on all architectures.
IO_URING_FIRST, IO_URING_LAST = 425, 427


def checked(result, what):
    if result:
        raise OSError(ctypes.get_errno(), f"{what}: {os.strerror(ctypes.get_errno())}")


def mount(source, target, flags, kind=None):
    checked(LIBC.mount(os.fsencode(source), os.fsencode(target), kind, ctypes.c_ulong(flags), None), f"mount {target}")


def bind(source, target, is_read_only):
    mount(source, target, MS_BIND | MS_REC)
    if is_read_only:
        mount(source, target, MS_BIND | MS_REMOUNT | MS_RDONLY)


def block_io_uring():
    """Fails its calls with EPERM, as the default seccomp profiles of container runtimes do."""
    load, if_at_least, if_above, answer, eperm, allow = 0x20, 0x35, 0x25, 0x06, 0x00050001, 0x7FFF0000
    program = [
        (load, 0, 0, 0),
        (if_at_least, 0, 2, IO_URING_FIRST),
        (if_above, 1, 0, IO_URING_LAST),
        (answer, 0, 0, eperm),
        (answer, 0, 0, allow),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *line) for line in program))
    header = struct.pack("HP", len(program), ctypes.addressof(code))
    checked(LIBC.prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, header, 0, 0), "seccomp")


def main():
    plan = json.loads(Path(sys.argv[1]).read_text())
    root = plan["root"]
    mounts = [*plan["mounts"], ("/sys", "/sys", True), ("/dev", "/dev", False)]
    for target in [*(target for _, target, _ in mounts), "/proc", plan["folder"]]:
        os.makedirs(root + target, exist_ok=True)
    bind(root, root, True)
    for source, target, is_read_only in mounts:
        bind(source, root + target, is_read_only)
    mount("proc", root + "/proc", 0, b"proc")
    socket.sethostname(plan["hostname"])
    os.chroot(root)
    os.chdir(plan["folder"])
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    os.setgroups(plan["groups"])
    os.setgid(plan["groups"][0])
    os.setuid(plan["user"])
    checked(LIBC.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), "no_new_privs")
    if plan["blocks_io_uring"]:
        block_io_uring()
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    os.execve(plan["command"][0], plan["command"], plan["env"])


if __name__ == "__main__":
    main()
