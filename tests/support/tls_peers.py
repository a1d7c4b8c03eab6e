"""A CA hierarchy, and nginx as a TLS peer."""

import contextlib
import pathlib
import subprocess
import uuid
from typing import Any, Iterator

from support.ports import free_port
from support.wait import until
from support.x509 import Identity, issue

ROOT, FOREIGN = issue("root"), issue("foreign")
FIRST = issue("first", ROOT, ca=True)
SECOND = issue("second", FIRST, ca=True)
SERVER = issue("*.mtls.test", ROOT)
VARIABLES = {"verify": ("verify", "verify"), "subject": ("presented.subject", "s_dn"),
             "issuer": ("presented.issuer", "i_dn"), "pem": ("presented.pem", "escaped_cert")}


def write(folder: Any, text: str) -> str:
    path = pathlib.Path(folder, uuid.uuid4().hex)
    path.write_text(text, encoding="ascii")
    return str(path)


def key_file(folder: Any, identity: Identity) -> str:
    return write(folder, (identity.chain or identity.pem) + identity.key_pem)


@contextlib.contextmanager
def nginx(folder: pathlib.Path, hosts: dict) -> Iterator[int]:
    """Serves HTTPS on the yielded port. hosts: the directives for each first label of a host."""
    port, pair = free_port(), key_file(folder, SERVER)
    headers = "".join(f"proxy_set_header c-{name} $ssl_client_{theirs};" for name, (_, theirs) in VARIABLES.items())
    servers = "".join(f"server {{ listen 127.0.0.1:{port} ssl; server_name {name}.mtls.test; {directives} }}"
                      for name, directives in hosts.items())
    paths = "".join(f"{name}_temp_path tmp;" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    config = write(folder, f"daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths}"
                           f"ssl_certificate {pair}; ssl_certificate_key {pair};"
                           f"ssl_client_certificate {write(folder, ROOT.pem)}; {headers} {servers} }}")
    with subprocess.Popen(["/usr/sbin/nginx", "-p", folder, "-e", "error.log", "-c", config]) as process:
        try:
            until((folder / "pid").exists, "nginx listens")
            yield port
        finally:
            process.kill()
