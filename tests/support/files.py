"""Lists the files of the project, in a clone or in an unpacked archive."""

import subprocess
import tempfile
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]


def project_files(top=TOP):
    """The relative paths of the regular files that git tracks, or would track if they were added."""
    with tempfile.TemporaryDirectory() as empty:
        git = ["git", "-c", "safe.directory=*"]
        if not Path(top, ".git").exists():
            subprocess.run([*git, "init", "-q", "--bare", empty], check=True)
            git += [f"--git-dir={empty}", "--work-tree=."]
        names = subprocess.check_output([*git, "ls-files", "-z", "-co", "--exclude-standard"], cwd=top, text=True)
    return sorted(name for name in names.split("\0") if Path(top, name).is_file() and not Path(top, name).is_symlink())
