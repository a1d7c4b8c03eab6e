"""Whether a test can give a process its own mount namespace, in order to replace system files for it."""

import shutil
import subprocess

import pytest


def can_mount():
    command = ["unshare", "-m", "mount", "--bind", "/etc/hosts", "/etc/hosts"]
    return bool(shutil.which("unshare")) and subprocess.run(command, capture_output=True, check=False).returncode == 0


own_mounts = pytest.mark.skipif(not can_mount(), reason="needs a mount namespace of its own")
