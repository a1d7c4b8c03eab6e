"""Generates haproxy.cfg files and requests for them from a seed.

In a file, @port0, @port1, ... stand for the ports of its binds, and @e0p, @e0r, ... for the ports of the endpoints:
the digit is the backend, and the letter is a role of ROLES. Nothing listens on @edead.
A line "OLD <=> NEW" holds a directive of another HAProxy version, and its equivalent for the installed one.
"""

import dataclasses
import random
import re

BACKEND_COUNT = 4
ROLES = {"p": (200, "primary"), "r": (200, "replica"), "m": (302, "moved, not primary"), "s": (503, "starting")}
FILES = {
    "clients.acl": "# office\n127.0.0.2\n\n  10.1.0.0/16\n",
    "paths.acl": "/admin\n/static/\n",
    "page.html": "<p>Closed for 100% of today</p>\n",
    "hosts.map": "a.test @b0\nb.test @b1\n",
    "paths.map": "/api/v2 @b1\n/api @b2\n",
    "certificates.lst": "site.pem\n",
}

# <name> is replaced by one of the alternatives of that name, which are separated by " | " or a line break.
GRAMMAR = {name: re.split(r" \| |\n\s*", text.strip()) for name, text in {
    "global": """
        stats timeout 1m | log 127.0.0.1:@edead local0 | nbthread 1 | tune.ssl.default-dh-param 2048
        tune.bufsize 32768 | ssl-default-bind-options ssl-min-ver TLSv1.2 | ssl-server-verify none
        nbproc 1 <=> nbthread 1""",
    "default": """
        option httplog | option dontlognull | log global | retries 2 | option redispatch | option http-server-close
        <forwardfor> | <forwardfor> | balance <balance> | <httpchk> | option allbackups | default_backend <backend>
        default-server check | default-server rise 1 fall 2 | timeout http-request 1m | timeout tunnel 1h""",
    "forwardfor": """
        option forwardfor | option forwardfor | option forwardfor except 127.0.0.2 | option forwardfor if-none
        option forwardfor header X-Client | option forwardfor header X-Client if-none
        option forwardfor except 127.0.0.0/31 header X-Client""",
    "balance": "roundrobin | static-rr | first",
    "httpchk": """
        option httpchk | option httpchk /health | option httpchk GET /health | option httpchk GET /health/primary
        option httpchk GET /health HTTP/1.1\\r\\nHost:\\ check.test | option httpchk HEAD /health/primary""",
    "expect": """
        http-check expect status 200 | http-check expect status 200-399 | http-check expect ! status 503
        http-check expect rstatus ^2 | http-check expect string primary | http-check expect rstring ^primary
        http-check expect rstring replica|starting | http-check expect status 503,302
        http-check send meth GET uri /health/host hdr Host check.test | http-check send meth GET uri /health/host""",
    "server option": """
        backup | backup | backup | weight 2 | weight 0 | disabled | maxconn 30 | send-proxy | send-proxy-v2
        ssl verify none | rise 2 fall 3 | no-check""",
    "clients": "127.0.0.2 | 127.0.0.2 127.0.0.3 | 127.0.0.0/31 | 10.0.0.0/8 | 127.0.0.3 10.1.2.3 | -f clients.acl",
    "connection rule": """
        tcp-request connection reject if { src <clients> } | tcp-request connection reject unless { src <clients> }
        tcp-request content reject if { src <clients> } | tcp-request content reject if !{ src <clients> }
        tcp-request session reject if { src <clients> } | tcp-request connection accept if { src <clients> }""",
    "server name": """
        req.ssl_sni -i a.test | req_ssl_sni -i b.test www.a.test | req.ssl_sni -m end .a.test | req.ssl_sni b.test
        req.ssl_sni -i -m end .b.test | req.ssl_sni -i www.a.test | req.ssl_sni -i -m end a.test""",
    "prefix": "/api | /api/ | /api/v2 | /admin | /static/ | /up",
    "host": "a.test | b.test | www.a.test",
    "test": """
        <path test> | <path test> | <path test> | <host test> | <host test> | <header test> | <other test>""",
    "path test": r"""
        path_beg <prefix> | path_beg <prefix> <prefix> | path_beg -i <prefix> | path -m beg <prefix> | path <prefix>
        path -i -m str <prefix> | path_end .css .js | path_end -i .PHP | path_dir v2 | path_sub admin | path_sub //
        path_reg ^/(static|admin)/. | path_reg -i %2e | path_reg \.php$ | url_beg <prefix> | path_beg /a%20b
        path_beg -f paths.acl | path_beg -- <prefix> | url_sub v=2 | url_reg ^/api.*v=2$ | base_beg a.test/api
        path,lower -m beg /admin | url /up""",
    "host test": r"""
        hdr(host) -i <host> | hdr(Host) -i <host> <host> | hdr(host) -i <host> -i <host> | req.hdr(host) <host>
        hdr_beg(host) -i www. | hdr_end(host) -i .a.test | hdr_dom(host) -i a.test | hdr_reg(host) -i ^(a|b)\.
        req.hdr(host),lower <host> | hdr(host),field(1,:) -i <host> | hdr_sub(host) a.te""",
    "header test": """
        hdr(x-tier) gold | hdr(X-Tier) -i GOLD silver | req.hdr(x-tier) -m found | hdr_beg(x-tier) gold
        hdr_sub(x-tier) old | hdr_cnt(x-tier) eq 0 | req.fhdr(x-client) forged | hdr_end(x-tier) en
        req.fhdr(x-tier) silver | ssl_fc_sni a.test
        cook(beta) yes | req.cook(beta) -m found | hdr(x-forwarded-proto) https""",
    "other test": """
        method POST | method GET HEAD | ssl_fc | ssl_fc | src <clients> | src <clients> | dst_port @port0
        urlp(v) 2 | query -m sub v=2 | var(txn.path) -m beg <prefix> | var(txn.host) -m str <host> | always_true""",
    "term": "{ <test> } | { <test> } | { <test> } | first | second | !{ <test> } | !first | ! second | <predefined>",
    "predefined": "METH_GET | METH_POST | TRUE | FALSE | LOCALHOST | HTTP",
    "or": "or | || | OR | Or",
    "if": """
        if <term> | if <term> | if <term> | if <term> <term> | if <term> <or> <term> | unless <term> <or> <term>
        if <term> <term> <or> <term>""",
    "maybe if": " | ".join(["<nothing>", "<nothing>", "<if>"]),
    "rule": "<access> <if> | <redirect> <if> | <edit> <maybe if> | <edit> | <rewrite> <maybe if> | <response edit>",
    "access": """
        http-request deny | http-request deny | http-request deny deny_status 429 | http-request allow
        http-request return status 202 | http-request return status 200 content-type text/plain string ok
        http-request return status 200 content-type text/html file page.html | http-request reject""",
    "redirect": """
        redirect scheme https code 301 | http-request redirect scheme https | redirect prefix http://new.test
        http-request redirect location /there code 303 | redirect location https://new.test/x?y=1
        http-request redirect prefix /v2 code 308 | redirect prefix https://new.test drop-query
        http-request redirect prefix / append-slash
        http-request redirect code 301 location https://www.%[hdr(host)]%[path]""",
    "value": """
        fixed | "two words" | a\\ b | %[src] | %ci | %[ssl_fc] | %[ssl_fc,iif(https,http)] | %[req.hdr(host)]
        %[method] | %[path] | %[dst_port] | 100%% | %[var(txn.path)] | %[url]
        x%[req.fhdr(x-tier)] | x%[req.cook(beta)]""",
    "edit": """
        http-request set-header X-Set <value> | http-request add-header X-Added <value>
        http-request set-header X-Forwarded-For %[src] | http-request add-header X-Client <value>
        http-request set-header X-Forwarded-Proto https | http-request del-header X-Forwarded-For
        http-request del-header X-Client | http-request set-header X-Tier gold | http-request set-header Host i.test""",
    "rewrite": r"""
        http-request set-path /v1%[path] | http-request set-path %[path,regsub(^/api/,/)]
        http-request replace-path ^/api/(.*) /\1 | http-request replace-path /static(/.*) /files\1
        http-request replace-path /api(/)?(.*) /\2 | http-request set-path /fixed
        http-request replace-uri ^/api/(.*) /v1/\1 | http-request set-query x=1""",
    "response edit": r"""
        http-response set-header X-Reply edited | http-response add-header X-Reply "one more"
        http-response del-header Server | http-response set-header Strict-Transport-Security max-age=600
        http-response set-header X-Secure 1 if { ssl_fc } | http-after-response set-header X-Late 1
        http-response set-header X-Missing 1 if { status 404 }
        http-response replace-header Location ^http://inner.test/(.*) /app/\1
        rspadd X-Old:\ 1 <=> http-response add-header X-Old 1""",
    "frontend line": """
        <rule> | <rule> | <rule> | <rule> | <rule> | <rule> | <forwardfor> | monitor-uri /up | maxconn 30
        http-request set-src hdr(x-forwarded-for) if { src <clients> }
        capture request header Host len 32 | http-request redirect location https://new.test%[capture.req.uri] <if>""",
    "use_backend": """
        use_backend <backend> <if> | use_backend <backend> <if> | use_backend <backend> if { <host test> }
        use_backend <backend> if { <path test> } | use_backend <backend> if { <path test> } | <map>""",
    "map": "use_backend %[req.hdr(host),lower,map(hosts.map,<backend>)] | use_backend %[path,map_beg(paths.map)]",
    # Valid lines that an import may refuse, and invalid ones.
    "unusual": r"""
        http-request deny if { req.hdr_cnt(x-tier) gt 1 } | http-request deny if { path_len gt 8 }
        http-request deny if { url_dec -m sub admin } | http-request deny if { path,url_dec -m beg /admin }
        http-request deny if { hdr_val(x-number) gt 5 } | http-request deny if { req.ver 1.1 } { path_beg /api }
        http-request set-method PUT | http-request replace-header X-Tier (.*)old \1 | http-request del-header X- -m beg
        http-request replace-value X-Tier gold lead | http-request set-header X-Set %[path,upper]
        http-request set-header X-Set %[req.hdr(x-tier)] | http-request set-src hdr(x-forwarded-for)
        http-request set-uri /other?%[query] | http-response set-status 418 | http-response deny if { status 404 }
        http-response redirect location /else if { status 404 } | http-request auth if { path_beg /admin }
        http-request del-header Cookie | http-request set-header Content-Type text/plain
        option originalto | option http-no-delay | option httpclose | no option forwardfor | option nolinger
        http-send-name-header X-Server | disabled | stats uri /admin | use-server s1 if { path_beg /api }
        http-check expect ! string primary | http-check disable-on-404 | option tcp-check | default-server backup
        default-server disabled | default-server port @edead | option ssl-hello-chk | no option httpchk
        redirect location /x set-cookie seen=1 if { path_beg /api } | http-request deny if { dst 127.0.0.9 }
        http-request deny if { nbsrv lt 2 } | http-request deny if undefined | use_backend missing
        option forwardfour | http-request denny | balance fastest | mode htp | timeout sever 1m | acl third""",
}.items()}
GRAMMAR["nothing"] = [""]

HOSTS = ["a.test"] * 4 + ["b.test", "www.a.test", "other.test"] * 2 + ["A.Test", "a.test:8443", "xa.test"]
PATHS = ["/", "/api", "/apiary", "/api/", "/api/v2/x.js", "/api/missing", "/api/moved", "/static/a.css", "/static/v2",
         "/admin", "/admin/x.php", "/ADMIN", "/up"]
ODD_PATHS = ["/%61dmin", "/%61pi/%41", "/report%2ephp", "/report%2Ephp", "/api/a%2Fb", "/api//x", "//admin", "/a%20b/c",
             "/api/../admin", "/./admin", "/admin;x", "/api/%25", "/static/%c3%a4.css", "/api/a+b", "/up/"]
QUERIES = [""] * 6 + ["?v=2", "?v=2", "?a=%2f&v=3", "?"]
HEADERS = {
    "X-Tier": [["gold"], ["golden"], ["Gold"], ["a, gold"], ["gold", "silver"], ["tin", "gold"]],
    "Cookie": [["a=1; beta=yes"], ["beta=no"], ["beta=no, beta=yes"]],
    "X-Forwarded-For": [["10.9.9.9"], ["10.9.9.9", "127.0.0.2"]],
    "X-Forwarded-Proto": [["https"], ["http"]],
    "X-Client": [["forged"]],
    "X-Number": [["7"]],
}
CLIENTS = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]


@dataclasses.dataclass
class Bind:
    address: str  # empty for all addresses
    mode: str
    tls: bool
    accept_proxy: bool
    main: bool  # port 80 or 443 in the imported file


class Configuration:
    """lines is the file, and binds[N] describes the bind with @portN."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.seed = seed
        # A file that uses few alternatives repeats them, so that they interact, and is less often refused.
        self.grammar = {name: self.random.sample(choices, max(2, len(choices) // 3)) if len(choices) > 6 else choices
                        for name, choices in GRAMMAR.items()}
        self.lines = []
        self.binds = []
        self.backends = {}  # name: mode
        self.balanced = set()  # the digit and mode of each backend with several servers
        self._global_and_defaults()
        for index in range(self.random.choice([1, 1, 2, 2, 3])):
            self._frontend(index)
        if any(".map" in line for line in self.lines):
            for number in range(BACKEND_COUNT - 1):
                self._backend(number, "http")
        for name, mode in self.backends.items():
            self.lines.append(f"backend {name}")
            self._mode(mode)
            self._backend_body(int(name[1]), mode)
        if self._chance(0.2):
            self.lines.insert(self.random.randrange(self.first_section, len(self.lines)) + 1,
                              " " + self._expand("<unusual>"))
        elif self._chance(0.12):
            self._mistype()

    def text(self, installed_version=False):
        return "".join((" " + line.split(" <=> ")[installed_version].strip() if " <=> " in line else line) + "\n"
                       for line in self.lines)

    def files(self):
        return {name: re.sub(r"@b(\d)", rf"b\1-http-{self.seed}", text) for name, text in FILES.items()}

    def requests(self):
        """Pairs of the index of a bind and arguments for `send`. address is None for any address of the node."""
        return [(index, self._request(index, bind)) for index, bind in enumerate(self.binds)
                for _ in range(5 if bind.tls else 10 if bind.mode == "tcp" else 20)]  # handshakes are slow

    def _request(self, index, bind):
        choice = self.random.choice
        headers = [("Host", choice(HOSTS))]
        for name, values in HEADERS.items():
            if self._chance(0.5 if name == "X-Tier" else 0.25):
                headers += [(name, value) for value in choice(values)]
        request = {"method": choice(["GET", "GET", "GET", "POST", "PUT", "HEAD"]), "headers": headers,
                   "path": choice(ODD_PATHS if self._chance(0.25) else PATHS) + choice(QUERIES),
                   "source": choice(CLIENTS), "address": bind.address or ("127.0.0.1" if bind.main else None),
                   "secure": bind.tls or (bind.mode == "tcp" and self._chance(0.6))}
        if request["secure"]:
            request["server_name"] = "" if self._chance(0.1) else headers[0][1].partition(":")[0].lower()
        if bind.address and self._chance(0.1):
            request["address"] = None
        if bind.accept_proxy and self._chance(0.95):
            request["preamble"] = f"PROXY TCP4 {choice([*CLIENTS, '10.1.2.3'])} 127.0.0.1 5555 @port{index}\r\n"
        return request

    def _chance(self, share):
        return self.random.random() < share

    def _expand(self, text, mode="http"):
        def replace(match):
            if match[1] != "backend":
                return self._expand(self.random.choice(self.grammar[match[1]]), mode)
            return self._backend(self.random.randrange(BACKEND_COUNT - 1), mode)

        return re.sub(r"<([a-z_ ]+)>", replace, text).rstrip()

    def _backend(self, number, mode):
        name = f"b{number}-{mode}-{self.seed}"  # a node remembers the health of a deleted Backend's endpoints
        self.backends[name] = mode
        return name

    def _add(self, text, most=None, mode="http"):
        """Adds one line, or up to `most` lines."""
        for _ in range(1 if most is None else self.random.randint(0, most)):
            self.lines.append(" " + self._expand(text, mode))

    def _global_and_defaults(self):
        self.lines.append("global")
        self._add("<global>", 2)
        if self._chance(0.15):  # the next section must reset these
            self.lines += ["defaults", " option forwardfor header X-Stale", " balance first", " default-server backup"]
        self.default_mode = self.random.choice(["http", "http", "tcp"])
        self.lines.append("defaults base")
        self.first_section = len(self.lines)
        if self.default_mode == "http" or self._chance(0.5):
            self._add(f"mode {self.default_mode}")
        # Each server is probed once at the start, and no probe times out on a slow machine.
        self.lines += [" timeout connect 30s", " timeout client 1m", " timeout server 1m", " default-server inter 60s"]
        self._add("<default>", 3)
        if self._chance(0.15):
            self.lines.append("defaults derived from base")
            self._add("<default>", 2)

    def _mode(self, mode):
        if mode != self.default_mode or self._chance(0.2):
            self._add(f"mode {mode}")

    def _bind(self, mode, tls):
        main = (mode == "http" and self._chance(0.3) and not any(bind.main and bind.tls == tls for bind in self.binds))
        address = "" if main else self.random.choice(["", "", "127.0.0.1", "127.0.0.9"])
        bind = Bind(address, mode, tls, not main and self._chance(0.2), main)
        line = f"bind {address or self.random.choice(['', '*', '0.0.0.0'])}:@port{len(self.binds)}"
        if tls:
            line += self.random.choice([" ssl crt site.pem"] * 4 + [" ssl crt-list certificates.lst"])
            line += " alpn h2,http/1.1" * (mode == "http" and self._chance(0.3))
        self._add(line + " accept-proxy" * bind.accept_proxy)
        self.binds.append(bind)

    def _frontend(self, index):
        kind = self.random.choice(["http"] * 5 + ["tcp", "tcp", "sni"])
        mode = "http" if kind == "http" else "tcp"
        listen = self._chance(0.25)
        self.lines.append(f"{'listen' if listen else 'frontend'} f{index}-{self.seed}")
        self._mode(mode)
        count = self.random.randint(1, 2)
        for _ in range(count):
            self._bind(mode, kind != "sni" and self._chance(0.3))
        if self._chance(0.3):
            self._add("<connection rule>", 2)
        if kind == "http":
            if self._chance(0.1):  # first, because `allow` would skip the equivalent
                self._add("reqadd X-Old:\\ 1 <=> http-request add-header X-Old 1")
            self._http_rules(4)
            self._add("<use_backend>", 3)
        elif kind == "tcp" and not listen and self._chance(0.3):  # HAProxy then parses the requests
            self.binds[-count:] = [dataclasses.replace(bind, mode="http") for bind in self.binds[-count:]]
            mode = "http"
        elif kind == "sni":
            self._add("tcp-request inspect-delay 30s")
            self._add("tcp-request content accept if { req.ssl_hello_type 1 }")
            self._add("use_backend <backend> if { <server name> }", mode=mode)
            self._add("use_backend <backend> if { <server name> }", 2, mode)
        if listen:
            self._backend_body(BACKEND_COUNT - 1, mode, rules=False)
        elif kind == "tcp" or self._chance(0.8):
            self._add("default_backend <backend>", mode=mode)

    def _http_rules(self, most, symbol="<frontend line>"):
        start = len(self.lines)
        self._add(symbol, most)
        if symbol == "<frontend line>":
            self._add("<use_backend>", 1)
        self.lines[start:start] = [" " + self._expand(f"acl {name} <test>")
                                   for name in ["first", "second"] + ["second"] * self._chance(0.3)]
        if self._chance(0.7):
            self.lines[start:start] = [" http-request set-var(txn.path) path",
                                       " http-request set-var(txn.host) req.hdr(host),lower"]

    def _backend_body(self, number, mode, rules=True):
        if mode == "http" and rules and self._chance(0.4):
            self._http_rules(2, "<rule>")
        if mode == "http" and self._chance(0.15):
            self._add("<forwardfor>")
        self._add("balance <balance>", 1)
        checked = self._chance(0.5)
        if checked and self._chance(0.8):
            self._add("<httpchk>")
            self._add("<expect>", 1)
        shared = self._expand(" <server option>") if self._chance(0.15) else ""
        for index, role in enumerate(self.random.sample(sorted(ROLES), self.random.choice([1, 1, 2, 3]))):
            line = f"server s{index} 127.0.0.1:@e{number}{role}{shared}"
            if checked and self._chance(0.85):
                line += " check"
                if self._chance(0.3):
                    line += " port " + self.random.choice(["@edead", *(f"@e{number}{other}" for other in ROLES)])
            if index and self._chance(0.4):
                line += self.random.choice([" backup", " backup", " <server option>"])
            self._add(line)
            if index:
                self.balanced.add((str(number), mode))
        if checked and self._chance(0.2):
            self._add("server dead 127.0.0.1:@edead check inter 60s")

    def _mistype(self):
        """Changes one word, or the number of words, in a line. Addresses stay as they are.

        An import does not look up the fetch of an unused ACL, so only anonymous ACLs are changed.
        Nor does it check the arguments of a global setting that it leaves out, so only its keyword is changed.
        """
        index = self.random.choice([index for index, line in enumerate(self.lines)
                                    if line.startswith(" ") and " <=> " not in line and not line.startswith(" acl")])
        words = self.lines[index].split()
        at = self.random.choice([at for at, word in enumerate(words) if re.fullmatch(r"[a-z_.-]+", word)] or [0])
        kind = self.random.randrange(4)
        if kind == 0:
            words[at] = words[at][:-1]
        elif kind == 1:
            words[at] = words[at].upper()
        elif kind == 2 and words[0] != "bind":
            words.pop()
        else:
            words.append(self.random.choice(["extra", "if", "backup", "code 301", "-i"]))
        if not re.match(r"log 127|nbthread\b|stats time|tune\.ssl\.default-dh-param\b", " ".join(words)):
            self.lines[index] = " " + " ".join(words)
