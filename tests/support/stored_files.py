"""Unpacks the files that released versions have stored."""

import tarfile

from support.files import TOP

FIXTURES = TOP / "tests/fixtures"


def unpack(path, folder):
    """A file that exists in the folder keeps its permissions."""
    with tarfile.open(path) as archive:
        for member in archive:
            if member.isfile():
                target = folder / member.name
                target.parent.mkdir(parents=True, exist_ok=True)
                target.write_bytes(archive.extractfile(member).read())
