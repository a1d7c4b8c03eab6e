"""Parts of nginx.conf files, and a real nginx that runs them."""

import pathlib

from support.origin import Nginx

TEMP = "".join(f"{name}_temp_path tmp; " for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))


def http(text):
    return f"events {{}} http {{ access_log off; {TEMP} absolute_redirect off;\n{text}\n}}"


USERS = "ann:{PLAIN}pw"


class ConfiguredNginx(Nginx):
    def __init__(self, folder, servers):
        self.servers = servers
        super().__init__(folder, "nginx", {"users": USERS})

    def start(self):
        path = pathlib.Path(self.folder, "nginx.conf")
        blocks = "".join(f"server {{ listen {self.address}; server_name {name}; {text} }}\n"
                         for name, text in self.servers.items())
        path.write_text(path.read_text().replace("    server {", blocks + "    server {"))
        super().start()
