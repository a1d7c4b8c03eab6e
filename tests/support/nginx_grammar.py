"""Generates nginx.conf files and requests for them from a seed.

In a file, @listen0, @listen1, ... stand for the addresses of its sockets. @a, @b and @c are endpoints, @p1 and @p2 are
the servers of one upstream, @spare is its backup, and @auth is an authentication service.
"""

import base64
import dataclasses
import random
import re

ENDPOINTS = ("a", "b", "c", "p1", "p2", "spare", "auth")
FILES = {
    "users": "ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n",  # the password is "secret"
    "snippets/headers.conf": "proxy_set_header Host $host;\nproxy_set_header X-Snippet yes;\n",
    "snippets/office.conf": "# caf\xe9\nallow 127.0.0.2;\r\ndeny all;",
    **{f"www/{name}": f"file {name}\n" for name in (
        "index.html", "50x.html", "static/a.css", "static/index.html", "admin/index.html", "admin/x.php", "a b/c")},
}

# <name> is replaced by one of the alternatives of that name, which are separated by " | " or a line break.
GRAMMAR = {name: re.split(r" \| |\n\s*", text.strip()) for name, text in {
    "endpoint": "@a | @b | @c",
    "target": "http://<endpoint> | http://<endpoint> | http://<endpoint> | http://pool | https://<endpoint>",
    "pool": """
        server @p1; | server @p1; server @p2; keepalive 4; | server @p1; server @spare backup;
        least_conn; server @p1 weight=2 max_fails=3; server @spare down; | ip_hash; server @p1; server @p2;""",
    "name": r"""
        a.test | a.test | b.test | www.a.test | A.Test | _ | *.a.test | .a.test | www.* | "" | localhost
        ~^(www\.)?b\.test$ | ~^(?<sub>\w+)\.a\.test$""",
    "prefix": "/api | /api/ | /api/v2 | /api/v2/ | /admin | /admin/ | /static/ | /up | '/a b/'",
    "regex": r"""
        ~ \.php$ | ~* \.(css|js)$ | ~ ^/api/(.*)$ | ~ ^/(admin|up)(/|$) | ~* ^/ADMIN | ~ /\. | ~ /v\d+/
        ~ "^/api/v[0-9]{1,2}/(?<rest>.+)" | ~ ^/(?!api|static)[a-z]+$""",
    "client": "127.0.0.2 | 127.0.0.3 | 127.0.0.0/31 | 127.0.0.2/31 | 10.0.0.0/8",
    "value": """
        fixed | "two words" | $host | $http_host | $remote_addr | $scheme | $request_uri | $uri | $args | $http_x_tier
        $request_method | $tier | $scheme://$host | "${host}x" | $arg_v | $cookie_beta | $rank
        100% | '' | $server_name | $zone | $outside | $kind | $zone$tier""",
    "request header": """
        proxy_set_header Host $host; | proxy_set_header Host $http_host; | proxy_set_header Host inner.test;
        proxy_set_header X-Real-IP $remote_addr; | proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
        proxy_set_header X-Forwarded-Proto $scheme; | proxy_set_header X-Set <value>; | proxy_set_header X-Set <value>;
        proxy_set_header X-Tier <value>; | proxy_set_header Cookie ""; | proxy_set_header X-Forwarded-For $remote_addr;
        include snippets/headers.conf; | proxy_set_header X-Target $proxy_host; | <websocket>""",
    "websocket": """
        proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection <connection>;""",
    "connection": '"upgrade" | $connection_upgrade',
    "response header": """
        add_header X-Added <value>; | add_header X-Always <value> always; | add_header X-Reply more;
        add_header X-Frame-Options DENY; | add_header Cache-Control "public, max-age=60"; | proxy_hide_header X-Reply;
        add_header Strict-Transport-Security max-age=600 always; | add_header X-Origin-Allowed $allowed_origin;""",
    "addresses": """
        deny all; | allow <client>; deny all; | deny <client>; | deny 127.0.0.2; allow <client>; deny all; | allow all;
        include snippets/office.conf; | allow 10.1.0.1; allow 10.1.0.2; allow 10.1.0.3; allow <client>; deny all;""",
    "sign-in": """
        auth_basic "Staff"; auth_basic_user_file users; | auth_basic "Staff"; auth_basic_user_file users;
        auth_request /verify; | auth_basic off; | auth_request off;""",
    "access": """
        <addresses> | <addresses> | <sign-in> | <addresses> <sign-in>
        satisfy any; allow <client>; deny all; <sign-in>""",
    "redirects": """
        proxy_redirect off; | proxy_redirect http://inner.test/ /app/; | proxy_redirect http:// https://;
        proxy_redirect http://inner.test/ $scheme://$host/;""",
    "setting": """
        <request header> | <request header> | <request header> | <response header> | <response header> | <access>
        client_max_body_size 1k; | client_max_body_size 0; | <redirects> | <harmless>""",
    "harmless": """
        proxy_read_timeout 90s; | proxy_buffering off; | sendfile on; | keepalive_timeout 65; | server_tokens off;
        proxy_connect_timeout 1m; | proxy_buffers 8 16k; | gzip on; gzip_types text/css;""",
    "real ip": """
        set_real_ip_from 127.0.0.2/31; | set_real_ip_from 127.0.0.3; real_ip_header X-Forwarded-For;
        set_real_ip_from 127.0.0.1; set_real_ip_from 10.0.0.0/8; real_ip_header X-Forwarded-For; real_ip_recursive on;
        set_real_ip_from 0.0.0.0/0; real_ip_header CF-Connecting-IP;""",
    "server setting": """
        <setting> | <setting> | <setting> | <setting> | <setting> | underscores_in_headers on; | <real ip>""",
    "location setting": """
        <setting> | <setting> | <setting> | <setting> | <setting> | <setting> | <access> | <sign-in>
        client_max_body_size 1k; | limit_except GET { deny all; }
        limit_except GET POST { allow <client>; deny all; }""",
    "return": """
        return 204; | return 403; | return 404; | return 444; | return 200 "ok"; | return 301 https://$host$request_uri;
        return 302 /there; | return 308 $scheme://new.test$request_uri; | return https://new.test/x?y=1;
        return 301 /new$is_args$args; | return 410 "gone";""",
    "rewrite": r"""
        rewrite ^/api/(.*)$ /$1 <flag>; | rewrite ^/api/(.*)$ /v1/$1 <flag>; | rewrite ^/up$ /admin/ <flag>;
        rewrite ^/static(/.*) /api/files$1 <flag>; | rewrite ^/admin/?(.*) /up/$1?from=admin <flag>;
        rewrite ^/api/v2/(.*) /api/$1? <flag>; | rewrite ^(.*)\.php$ $1 <flag>; | rewrite ^ /fixed break;
        rewrite ^/api/(.*) /$1?tier=$http_x_tier break; | rewrite ^/up /x?version=$arg_v? break;
        rewrite ^/up(.*) https://new.test$1 permanent; | rewrite ^ https://$host$request_uri? permanent;""",
    "flag": "break | break | break | last | last | redirect | permanent | <nothing>",
    "condition": r"""
        $request_method = POST | $request_method !~ ^(GET|HEAD)$ | $host = www.a.test | $host != a.test | $scheme = http
        $http_x_tier = gold | $http_x_tier ~* ^GOLD | $http_x_tier | $arg_v = 2 | $args ~ v=2 | $cookie_beta = "yes"
        $request_uri ~ ^/admin | $uri ~* \.php$ | $remote_addr = 127.0.0.2 | $is_gold | $outside | $zone = near | $kind
        $http_x_forwarded_proto != 'https' | $http_upgrade = websocket""",
    "script": """
        <rewrite> | <rewrite> | if (<condition>) { <return> } | if (<condition>) { <return> }
        if (<condition>) { <rewrite> }
        if ($request_uri ~ ^/api/(.*)) { return 302 /v1/$1; } | if ($request_uri ~ ^(/.+)/x) { return 301 $1; }
        if ($host ~* ^www\\.(.*)) { return 301 https://$1$request_uri; } | if ($arg_v ~ ^/) { return 302 $arg_v; }
        set $stop 0; if (<condition>) { set $stop 1; } if (<condition>) { set $stop 0; } if ($stop) { return 403; }""",
    "location script": """
        <script> | <script> | <script> | <script> | if (<condition>) { proxy_pass <target>; }
        if ($request_method = OPTIONS) { add_header X-Preflight yes; return 204; }
        if (<condition>) { add_header X-Conditional yes; } | <flags> | <flags>""",
    "flags": r"""
        if (<condition>) { add_header X-First <value>; } if (<condition>) { add_header X-Second <value> always; }
        if (<condition>) { add_header X-First yes; } if (<condition>) { set $flag b; } add_header X-Flag $flag;
        set $flag a; if (<condition>) { set $flag "${flag}b"; } if ($flag = ab) { add_header X-Flag $flag; <return> }
        if (<condition>) { set $flag a; } if (<condition>) { set $flag "${flag}b"; } if ($flag != ab) { <return> }
        if (<condition>) { set $flag <value>; } proxy_set_header X-Flag $flag; add_header X-Flag $flag;
        if ($http_x_tier ~ ^(g.)) { set $flag $1; } if (<condition>) { set $flag $zone; } add_header X-Flag $flag;""",
    "whole pass": """
        proxy_pass <target>; | proxy_pass <target>; | proxy_pass <target>; | proxy_pass <target>; | <variable pass>""",
    "variable pass": """
        set $to <endpoint>; proxy_pass http://$to; | set $to <target>; proxy_pass $to$request_uri;
        proxy_pass http://$chosen; | set $to <endpoint>; proxy_pass http://$to/fixed;
        proxy_pass <target>/v1$uri$is_args$args;""",
    "path": "/ | / | /v1 | /v1/ | /api/",
    "files": """
        root www; | root www; try_files $uri $uri/ /index.html; | root www; try_files $uri @app;
        root www; try_files $uri =404; | root www; index index.html;""",
    "regex content": "<whole pass> | <whole pass> | <whole pass> | <return>",
    "content": "<whole pass> | <whole pass> | proxy_pass <target><path>; | proxy_pass <target><path>; | <return>",
    # Valid in a location, but an import may refuse them.
    "unusual": r"""
        proxy_method PUT; | proxy_pass_request_headers off; | proxy_set_body fixed; | sub_filter content other;
        proxy_intercept_errors on; error_page 404 = @app; | error_page 403 =200 /up; | proxy_cookie_path / /app/;
        valid_referers none a.test; if ($invalid_referer) { return 403; } | if ($request_length ~ 1) { return 403; }
        proxy_set_header X-Protocol $server_protocol; | if ($remote_user = ann) { return 403; }
        if (-f $request_filename) { return 403; } | absolute_redirect off; | port_in_redirect off; | break;
        set $args v=3; | if ($http_x_tier = $arg_v) { return 403; } | mirror /verify; | proxy_pass_header Server;
        set_real_ip_from 127.0.0.3; real_ip_header X-Forwarded-For; allow 10.9.9.9; deny all;
        server_name_in_redirect on; | proxy_redirect ~^http://[^/]+(/.*)$ /moved$1; | proxy_bind 127.0.0.1;""",
    "stream setting": """
        <addresses> | <addresses> | proxy_protocol on; | proxy_timeout 10m; | proxy_connect_timeout 30s;""",
    "stream pass": """
        proxy_pass <endpoint>; | proxy_pass tcp_pool; | ssl_preread on; proxy_pass $by_name;""",
}.items()}
GRAMMAR["nothing"] = [""]

HTTP_PRELUDE = r"""upstream pool { <pool> }
upstream first { server @a; }
upstream second { server @b; }
map $http_upgrade $connection_upgrade { default upgrade; '' close; }
map $http_x_tier $tier { default basic; gold premium; ~^gold. almost; }
map $http_x_tier $rank { ~*^g(?<rest>ol)(.*)$ $2-$rest; }
map $http_x_tier $is_gold { gold 1; golden 1; }
map $http_origin $allowed_origin { default ""; ~^https://(a|b)\.test$ $http_origin; }
map $cookie_beta $chosen { default first; yes second; }
map $uri $kind { /up fixed; /api fixed; ~^/admin staff; ~\.php$ staff; }
geo $zone { 127.0.0.0/30 near; 127.0.0.3 far; 10.0.0.0/8 far; 10.9.9.9 near; }
geo $outside { default 1; 127.0.0.2/31 0; }"""
STREAM_PRELUDE = """upstream tcp_pool { server @p1; server @spare backup; }
map $ssl_preread_server_name $by_name { hostnames; default @a; b.test @b; *.a.test @c; }"""
VERIFY = """location = /verify { internal; auth_request off; proxy_pass http://@auth; proxy_pass_request_body off;
    proxy_set_header Content-Length ""; if ($request_method = OPTIONS) { return 204; } }"""

HOSTS = ["a.test"] * 4 + ["b.test", "www.a.test", "other.test"] * 2 + [
    "A.Test", "a.test:8443", "a.test.", "x.y.a.test", "www.b.test", "xa.test", "127.0.0.1"]
PATHS = ["/", "/api", "/apiary", "/api/", "/api/x", "/api/v2", "/api/v2/x.js", "/api/missing", "/api/moved", "/away",
         "/static/a.css", "/static/", "/static", "/admin", "/admin/", "/admin/x.php", "/ADMIN", "/up", "/verify",
         "/moved", "/.git/config", "/index.html", "/static/a.css"]
ODD_PATHS = ["/%61dmin/", "/%61pi/%41", "/x%2ephp", "/api/a%2Fb", "/api%2Fv2/x", "/api//x", "//admin/", "/a%20b/c",
             "/api/../admin/", "/api/%2e%2e/admin/", "/admin;x", "/api/%25", "/api/%c3%a4.css", "/api/a+b", "/up/",
             "/api/a%3Fb", "/api/a%20b", "/static/A.CSS", "/api/a%0Ab", "/api/a:b@c,d", "/api/%23"]
QUERIES = ["", "", "", "?v=2", "?a=b%20c&v=2", "?v=%32&V=3", "?x", "?v&V=2", "?v=/a+b"]
HEADERS = {
    "X-Tier": ["gold", "gold", "golden", "Gold", "0"],
    "Cookie": ["a=1; beta=yes", "beta=no", "a=1, Beta = yes"],
    "X-Forwarded-For": ["10.9.9.9", "127.0.0.2, 10.9.9.9", "10.9.9.9, 127.0.0.2", "unknown, 192.0.2.9"],
    "X-Real-IP": ["127.0.0.2", "10.9.9.9:81", "192.0.2.9:81"],
    "CF-Connecting-IP": ["127.0.0.2", "2001:db8::1"],
    "X-Forwarded-Proto": ["https", "http"],
    "X_Under": ["score"],
    "X-Set": ["forged"],
    "Origin": ["https://a.test", "https://evil.test"],
    "X-Token": ["good", "good", "bad"],
    "Authorization": ["Basic " + base64.b64encode(text).decode() for text in (b"ann:secret", b"ann:secret", b"ann:no")],
}
CLIENTS = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]


@dataclasses.dataclass
class Socket:
    address: str = ""  # empty for all addresses
    tls: bool = False
    main: bool = False  # port 80 or 443 in the imported file
    stream: bool = False


class Configuration:
    """text is the file, and sockets[N] describes @listenN."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.has_files = self._chance(0.25)
        self.files_from = self.has_files and self._chance(0.85)
        self.unusual = self._chance(0.2)
        self.sockets = [self._socket(tls) for tls in self.random.choice([[False], [False], [True], [False, True]])]
        lines = ["events {}", "http {", self._expand(HTTP_PRELUDE), *self._settings("<setting>", 2)]
        self.defaults = set()
        for number in range(self.random.choice([1, 1, 2, 3])):
            lines += self._server(number)
        lines.append("}")
        if self._chance(0.2):
            lines += ["stream {", STREAM_PRELUDE, f"server {{ listen @listen{len(self.sockets)};",
                      *self._settings("<stream setting>", 2), self._expand("<stream pass>"), "}", "}"]
            self.sockets.append(Socket("127.0.0.1" if self._chance(0.3) else "", stream=True))
        self.text = self._without_unused("\n".join(lines) + "\n")

    def request(self):
        """The index of a socket, and arguments for `send`. address is None for any address of the node."""
        choice = self.random.choice
        index = self.random.randrange(len(self.sockets))
        socket = self.sockets[index]
        headers = {"Host": choice(HOSTS)}
        headers.update((name, choice(values)) for name, values in HEADERS.items()
                       if self._chance(0.6 if name in ("X-Tier", "X-Token", "Authorization") else 0.25))
        method = choice(["GET"] * 5 + ["POST", "POST", "PUT", "HEAD", "OPTIONS"])
        if method == "GET" and self._chance(0.15):
            headers.update({"Upgrade": "websocket", "Connection": "Upgrade"})
        request = {"method": method, "headers": headers, "source": choice(CLIENTS),
                   "path": choice(ODD_PATHS if self._chance(0.3) else PATHS) + choice(QUERIES),
                   "address": socket.address or ("127.0.0.1" if socket.main else None),
                   "secure": socket.tls or (socket.stream and self._chance(0.7))}
        if method in ("POST", "PUT"):
            request["body"] = b"x" * choice([0, 1024, 1025])
        if request["secure"]:
            request["server_name"] = headers["Host"].partition(":")[0].lower().rstrip(".")
        if socket.address and self._chance(0.1):
            request["address"] = None
        return index, request

    def _chance(self, share):
        return self.random.random() < share

    def _expand(self, text):
        return re.sub(r"(?<!\?)<([a-z -]+)>", lambda match: self._expand(self.random.choice(GRAMMAR[match[1]])), text)

    def _socket(self, tls):
        # The remaining nginx has the same ports on another address, so they cannot be 80 or 443.
        kind = "all" if self.has_files else self.random.choice(["all", "main", "main", "address"])
        return Socket("127.0.0.1" if kind == "address" else "", tls, kind == "main")

    def _settings(self, text, most):
        """Up to `most` lines, of which no two have the same setting."""
        lines, seen = [], set()
        for _ in range(self.random.randint(0, most)):
            line = self._expand(text)
            names = set(re.findall(r"(?:^|; )((?:proxy_set_header |add_header )?[\w-]+)", line))
            names |= {"proxy_set_header Host"} if "headers.conf" in line else set()
            if not names & seen:
                seen |= names
                lines.append(line)
        return lines

    def _server(self, number):
        lines = ["server {"]
        for index, socket in enumerate(self.sockets):
            if number == 0 or index == number % len(self.sockets) or self._chance(0.5):
                default = index not in self.defaults and self._chance(0.25)
                self.defaults |= {index} if default else set()
                lines.append(f"listen @listen{index}{' ssl' * socket.tls}{' default_server' * default};")
        if any(socket.tls for socket in self.sockets):
            lines.append("ssl_certificate site.pem; ssl_certificate_key site.pem;")
        if self._chance(0.9):
            lines.append(self._expand("server_name <name>" + " <name>" * self._chance(0.4) + ";"))
        if self._chance(0.08):
            return [*lines, self._expand("<return>"), "}"]
        lines += self._settings("<server setting>", 3)
        lines += [self._expand("<script>")] * self._chance(0.25)
        heads = ["/"] * self._chance(0.85) + [
            self._expand(self.random.choice(["<prefix>"] * 3 + ["= <prefix>", "^~ <prefix>", "<regex>", "<regex>"]))
            for _ in range(self.random.randint(1, 4))]
        for head in {head.removeprefix("^~ "): head for head in heads}.values():
            lines += self._location(head)
        return [*lines, self._expand("location @app { <request header> proxy_pass <target>; }"), VERIFY, "}"]

    def _location(self, head):
        lines = self._settings("<location setting>", 3)
        lines += [self._expand("<location script>") for _ in range(self.random.choice([0, 0, 0, 0, 0, 1, 1, 2]))]
        lines += ["internal;"] * self._chance(0.04)
        if self.unusual and self._chance(0.5):
            self.unusual = False
            lines.append(self._expand("<unusual>"))
        content = "<regex content>" if head.startswith("~") else "<content>"
        lines.append(self._expand("<files>" if self.has_files and self._chance(0.4) else content))
        if head[0] in "/^" and "'" not in head and self._chance(0.2):
            below = head.removeprefix("^~ ").rstrip("/")
            lines += self._location(self.random.choice([self._expand("<regex>"), f"{below}/x", f"= {below}/v2"]))
        return [f"location {head} {{", *("    " + line for line in lines), "}"]

    @staticmethod
    def _without_unused(text):
        """Removes the maps, upstreams and named locations to which nothing refers, so that failures are short."""
        for pattern in (r"(?m)^(?:map \S+|geo) (\$\w+) .*\n", r"(?m)^location (@app) .*\n",
                        r"(?m)^location = (/verify) .*\n.*\n", r"(?m)^upstream (\w+) .*\n"):
            for match in list(re.finditer(pattern, text)):
                if not re.search(re.escape(match[1]) + r"\b", re.sub(pattern, "", text)):
                    text = text.replace(match[0], "")
        return text
