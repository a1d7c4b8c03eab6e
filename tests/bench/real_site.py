"""The real-site cells: browsers arrive at a fixed rate, and each loads a page of 30 files on a new connection."""

import random
import subprocess
from pathlib import Path

import load
import profiles
import report
import table
from rounds import run_rounds
from tlsfiles import TlsFiles

REPOSITORY = Path(__file__).resolve().parents[2]
VISITS, VISIT_INTERVAL_MS, STREAMS = 50, 25, 10
# For each kind of file: its sizes in kB, and the files that supply the text. Images are random bytes.
PAGE = {"html": ((17,), "admin/server/web/*.html"), "css": ((3, 11), "admin/server/web/*.css"),
        "js": ((2, 5, 12, 30, 120), "admin/server/web/*.js"),
        "json": ((0.1, 0.2, 0.3, 0.5, 0.8, 2, 4, 10), "deploy/monitoring/*.json"),
        "webp": ((0.5, 1, 1, 2, 3, 4, 6, 8, 12, 16, 25, 40, 80, 200), None)}
TEXT_TYPES = "text/css text/javascript application/json"


class SiteSkein(profiles.ProductionSkein):
    def settings(self, **spec):
        return super().settings(compression={}, **spec)


class SiteHaproxy(profiles.ProductionHaproxy):
    def config(self):
        super().config()
        lines = f"compression algo gzip\ncompression type text/html {TEXT_TYPES}\n"
        return profiles.edit(self, "haproxy.cfg", {"frontend edge\n": "frontend edge\n" + lines})


class SiteNginx(profiles.ProductionNginx):
    http_lines = (f"gzip on; gzip_vary on; gzip_min_length 1024; gzip_types {TEXT_TYPES};",)


def make_page(root):
    """Writes the files, and returns their names in the order of the requests."""
    chance, names = random.Random(1), []
    for kind, (sizes, pattern) in PAGE.items():
        data = (b"".join(path.read_bytes() for path in sorted(REPOSITORY.glob(pattern))) if pattern
                else chance.randbytes(200_000))
        for size in (int(kb * 1000) for kb in sizes):
            start = chance.randrange(len(data) - size + 1)
            names.append(f"{len(names)}.{kind}")
            Path(root, names[-1]).write_bytes(data[start:start + size])
    return names[:1] + chance.sample(names[1:], len(names) - 1)


def check_page(router, root, names, codings):
    """Each file must arrive intact."""
    got = subprocess.check_output(
        ["curl", "-fsSk", "--noproxy", "*", "--compressed", "-H", f"Accept-Encoding: {codings}",
         "-H", f"Host: {load.host(0)}", *(f"https://127.0.0.1:{router.ports['edge']}/{name}" for name in names)],
        timeout=60)
    assert got == b"".join(Path(root, name).read_bytes() for name in names), f"{router.name} changes the page"


def visit(router, names, headers):
    port = router.ports["edge"]
    options = ["--rate=1", f"--rate-period={VISIT_INTERVAL_MS}ms",
               *(f"--header={name}: {value}" for name, value in headers.items()),
               *(f"https://127.0.0.1:{port}/{name}" for name in names[:-1])]
    result = load.h2load(router.folder, port, VISITS, STREAMS, VISITS * len(names), names[-1], options)
    return {**result, "units": result["requests"]}


def run(out, folder, wanted):
    tls = TlsFiles(f"{folder}-tls", "p256")
    with table.Field(folder, (SiteSkein, SiteHaproxy, SiteNginx), bulk=True, tls=tls) as field:
        names = make_page(field.root)
        for cell, codings in (("real-site", profiles.BROWSER["accept-encoding"]), ("real-site-gzip", "gzip")):
            headers = {}
            for router in field.routers:
                check_page(router, field.root, names, codings)
                headers[router] = {**profiles.browser_headers(router), "accept-encoding": codings}
            rounds = run_rounds(field.routers, field.origin.pids(),
                                lambda router, headers=headers: visit(router, names, headers[router]), wanted)
            yield report.cell(out, cell, rounds, 0.7)
            out.note("kB per page: " + ", ".join(
                f"{name} {rounds.median(name, 'bytes') / VISITS / 1000:.0f}" for name in rounds.names))
