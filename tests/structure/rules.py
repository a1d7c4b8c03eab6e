"""The rules of the source tree, each a function from files to complaints.

A tree is a dict from path (relative to the repository) to bytes. A rule returns a list of lines that
say where, what, and what would be right. test_structure.py runs every rule on the repository,
test_rules.py shows each one a tree that it must refuse.
"""

import collections
import functools
import os
import re

from support.files import project_files

# ---- what is allowed ----

TOP_LEVEL = {
    "node", "gossip", "admin", "proto", "store", "tests", "deploy", "docs",
    "CMakeLists.txt", "CMakePresets.json", "README.md",
}

LEVEL = {
    "node/base": 0,
    "node/confine": 1, "node/place": 1,
    "proto": 1, "gossip/core": 1, "node/http": 1, "node/tls": 1, "node/auth": 1,
    "node/net": 2,
    "store": 3, "gossip/net": 3, "node/proxy": 3, "node/health": 3, "node/vip": 3, "admin/import": 3,
    "node/waf": 3,
    "admin/server": 4, "admin/reconcile": 4, "node/keeper": 4,
    "node/control": 5, "admin/kube": 5, "admin/docker": 5,
    "node/app": 6, "admin/cli": 6,
}

# Units with subfolders. A subfolder may include those of its own entry and of earlier ones. The unit's own folder
# may include all.
LAYERS = {
    "node/proxy": ("api", "base", "io", "route", "worker", "log", "exchange match trace sticky",
                   "filter cache auth limits", "upstream", "client", "tcp", "udp", "quic"),
    "node/control": ("module", "cluster", "config", "compile", "routing", "ownership", "status", "explain", "failover",
                     "keys", "impact", "history", "conflicts", "writes", "purge", "bans", "traffic", "guard", "crash",
                     "dns", "ondemand", "acme", "limits", "oidc", "crls", "policy", "join", "confinement", "deploy",
                     "problems", "incidents"),
}

# Files that lie in the folder of their feature, but follow the rules of another layer.
LAYER_OF_FILES = {
    r"node/proxy/\w+/proxy_(?!int)\w+\.h": "api",
    r"node/proxy/limits/(limiter|cluster_rates)\..": "base",
    r"node/proxy/\w+/(access_capture|cache_version|rate_limits|shared_slots|sticky_cookie|tcp_rule)\..": "route",
    r"node/proxy/\w+/(quic_tables|zones)\..": "worker",
    r"node/proxy/\w+/(access_draft|log_policy|session_cookies)\..": "exchange",
}

# Each feature, by the words in its file names, has at most one folder in each of FEATURE_UNITS.
FEATURES = ("acme|challenges", "(?<!summary_)cache|purge", "explain", "oidc|jwt|auth", "quic|h3|http3",
            "rates?|lease|limiter", "sticky|affinity", "trace|tracing|spans?", "tcp", "udp", "vips?", "waf")
FEATURE_UNITS = ("proto", "node/proxy", "node/control", "admin/cli", "admin/server")

# The files outside node/control/routing that still read its private index. This list may only shrink: give new code a
# function in a public header of that folder.
ROUTING_INDEX = "node/control/routing/routing_int.h"
ROUTING_INDEX_READERS = {
    "node/app": "upgrade.c",
    "node/control/acme": "acme.c requests.c",
    "node/control/crls": "crls.c",
    "node/control/deploy": "demotion.c probes.c",
    "node/control/explain": "explain.c explain_nodes.c explain_port.c explain_question.c explain_result.c",
    "node/control/failover": "endpoint_sample.c name_survey.c",
    "node/control/guard": "guard_meter.c guard_release.c guard_scope.c guard_undo.c",
    "node/control/impact": "impact_dns.c impact_int.h policy_census.c routing_limits.c",
    "node/control/ondemand": "ask.c demand_certs.c on_demand.c",
    "node/control/ownership": "load.c",
    "node/control/policy": "policies.c",
    "node/control/purge": "purge_ops.c",
    "node/control/status": "routing_view.c status.c status_address_list.c status_backend.c "
                           "status_certificate_uses.c status_client_limits.c status_inputs.c status_listener.c "
                           "status_route.c status_siblings.c",
    "node/control/traffic": "failure_problems.c owner_health.c reconnects.c refused_handshakes.c sick_endpoints.c "
                            "verdicts.c",
    "node/control/writes": "write_policies.c",
}

# What a unit may include besides its own files. Nobody may include what is not below it (LEVEL).
ALLOWED = {
    "node/base": set(),
    "node/confine": {"node/base"},
    "node/place": {"node/base"},
    "proto": {"node/base"},
    "gossip/core": {"node/base"},
    "node/http": {"node/base"},
    "node/tls": {"node/base"},
    "node/auth": {"node/base"},
    "node/net": {"node/base", "node/tls"},
    "store": {"node/base", "proto", "gossip/core"},
    "gossip/net": {"node/base", "proto", "gossip/core", "node/net", "node/tls"},
    "node/proxy": {"node/base", "proto", "node/auth", "node/http", "node/tls", "node/net"},
    "node/health": {"node/base", "node/http", "node/net", "node/tls"},
    "node/vip": {"node/base", "node/tls"},
    "node/keeper": {"node/base", "node/tls", "node/net", "node/vip"},
    "node/waf": {"node/base", "node/confine", "proto", "node/http", "node/net"},
    "admin/server": {"node/base", "proto", "node/auth", "node/http", "node/tls", "node/net"},
    # The last three are for what is done without a node: restoring a backup, and exporting from one.
    "admin/cli": {"node/base", "proto", "node/http", "node/tls", "node/net", "admin/import",
                  "admin/reconcile", "admin/docker", "store", "admin/server", "node/auth", "node/control"},
    "admin/kube": {"node/base", "node/tls", "proto", "admin/import", "admin/reconcile"},
    "admin/docker": {"node/base", "proto", "admin/import", "admin/reconcile"},
    "admin/reconcile": {"node/base", "proto", "admin/import"},
    "admin/import": {"node/base", "node/tls", "proto"},
    "node/control": set(LEVEL) - {"node/control", "node/app", "admin/cli", "admin/kube", "admin/reconcile",
                                  "admin/docker", "node/waf"},
    "node/app": set(LEVEL) - {"node/app", "admin/cli", "admin/kube", "admin/reconcile",
                                  "admin/docker", "node/waf"},
}

# System headers that belong to a library: who may include them.
LIBRARY_HEADERS = {
    r"uv\.h": {"node/net", "gossip/net", "node/proxy", "node/health", "admin/server",
                "node/control", "node/app", "node/waf"},
    r"modsecurity/.*": {"node/waf"},
    r"openssl/.*": {"node/auth", "node/tls", "gossip/net", "node/control", "node/app"},
    r"nghttp2/.*": {"node/health", "node/http", "node/proxy"},
    r"zlib\.h|isa-l/.*|brotli/.*": {"node/proxy"},
    r"zstd\.h": {"node/base", "node/proxy", "node/control"},
    r"apr_.*": {"node/auth"},
    r"pcre2\.h": {"node/base"},
    r"seccomp\.h": {"node/confine"},
    r"ldns/.*": {"node/control"},
    r"sqlite3\.h": {"store"},
    r"(google/)?protobuf-c/.*": {"proto", "gossip/net", "admin/server", "admin/cli", "node/control", "node/app"},
    r"jansson\.h": {"node/auth", "proto", "admin/import", "admin/server", "admin/cli", "admin/kube", "admin/reconcile",
                    "admin/docker", "node/control", "node/app"},
    r"yaml\.h": {"proto", "admin/cli", "node/control", "node/app"},
    r"curl/.*": {"admin/cli", "admin/kube", "admin/reconcile", "node/net"},
    r"llhttp\.h": set(),  # the tests' oracle
}

# Units without sockets, files and threads; the core of gossip without clocks too (time is passed in).
_IMPURE = r"(pthread|unistd|fcntl|poll|threads|signal|netdb|sys/(socket|epoll|stat|types|uio|un))\.h|netinet/tcp\.h"
IMPURE = {
    "gossip/core": _IMPURE + r"|(sys/)?time\.h|node/base/timesrc\.h",
    "node/http": _IMPURE,
    "node/place": _IMPURE + r"|(sys/)?time\.h|node/base/timesrc\.h",
    "proto": _IMPURE,
    "admin/import": _IMPURE,
}
IMPURE_EXCEPTIONS = {}  # path: {header: reason}

LINES_MAX = {".c": 1500, ".cc": 1500, ".h": 500}
TEST_LINES_MAX = 1200
COLUMNS_MAX = 100
FUNCTION_MAX = 80
DISPATCHER_MAX = 120
DISPATCHERS = {}  # "path:function": why it is a pure dispatcher

BANNED_CALLS = (
    "strcpy", "strcat", "sprintf", "vsprintf", "strtok", "gets", "alloca", "rand", "srand",
    "system", "popen", "tmpnam", "mktemp",
)

UNIT_FOLDERS = tuple(LEVEL)
README_FOLDERS = ("", "tests", "tests/bench", "deploy") + UNIT_FOLDERS
README_LINES_MAX = 45

# Written in pieces, so that this file does not break its own rule.
MACHINE_PATHS = tuple("/" + name for name in ("work/", "tmp/skein/", "root/", "root\""))

TEXT_FILES = (
    ".c", ".cc", ".h", ".py", ".sh", ".md", ".txt", ".yaml", ".yml", ".json", ".proto", ".cmake", ".conf",
    ".service", ".toml", ".cfg", ".html", ".css", ".js", ".svg",
)


# ---- helpers ----

def load(root):
    """The repository's files: what git tracks, and what it would track if it were added."""
    tree = {}
    for name in project_files(root):
        with open(os.path.join(root, name), "rb") as file:
            tree[name] = file.read()
    return tree


def text(tree, path):
    return tree[path].decode("utf-8", "replace")


def unit_of(path):
    """The unit that a path belongs to, or None (tests, deploy)."""
    for unit in UNIT_FOLDERS:
        if path.startswith(unit + "/"):
            return unit
    return None


def layer_of(path):
    """The position of a path's subfolder in LAYERS; the unit's own folder is the highest."""
    unit = unit_of(path)
    layers = LAYERS.get(unit, ())
    folder = os.path.dirname(path)[len(unit) + 1:]
    folder = next((layer for pattern, layer in LAYER_OF_FILES.items() if re.fullmatch(pattern, path)), folder)
    return next((i for i, names in enumerate(layers) if folder in names.split()), len(layers))


def sources(tree, *suffixes):
    """C files of units, not of tests."""
    return sorted(p for p in tree if unit_of(p) and p.endswith(suffixes or (".c", ".cc", ".h")))


def c_files(tree):
    return sorted(p for p in tree if p.endswith((".c", ".cc", ".h")))


_TOKEN = re.compile(r'/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\\n])*"|\'(?:\\.|[^\'\\\n])*\'', re.S)


@functools.cache
def code_only(source):
    """Comments, strings and characters blanked, line numbers kept. Include lines keep their names."""
    def blank(match):
        token = match.group()
        if token[0] == '"' and source[source.rfind("\n", 0, match.start()) + 1:match.start()].strip() \
                .startswith("#"):
            return token
        return "\n".join(" " * len(line) for line in token.split("\n"))
    return _TOKEN.sub(blank, source)


def line_of(source, offset):
    return source.count("\n", 0, offset) + 1


_INCLUDE = re.compile(r'^[ \t]*#[ \t]*include[ \t]*([<"])([^>"\n]+)[>"]', re.M)


def includes(source):
    """(line, quoted, name) of every include that is not in a comment."""
    code = code_only(source)
    return [(line_of(code, m.start(2)), m.group(1) == '"', m.group(2)) for m in _INCLUDE.finditer(code)]


# ---- rules ----

def rule_include_direction(tree):
    """A unit includes itself and what the table allows, by paths from the root."""
    bad = []
    for path in sources(tree):
        unit = unit_of(path)
        for line, quoted, name in includes(text(tree, path)):
            if not quoted:
                continue
            target = unit_of(name)
            if target is None:
                bad.append(f'{path}:{line}: "{name}" is no unit\'s path from the repository root')
            elif target != unit and target not in ALLOWED[unit]:
                bad.append(f"{path}:{line}: {unit} (level {LEVEL[unit]}) must not know {target} "
                           f"(level {LEVEL[target]})")
            elif target == unit and layer_of(name) > layer_of(path):
                bad.append(f"{path}:{line}: {os.path.dirname(path)} must not include {name}, which is above it")
    return bad


def rule_routing_index(tree):
    """Only the listed files outside its folder include the routing index."""
    listed = {f"{folder}/{name}" for folder, names in ROUTING_INDEX_READERS.items() for name in names.split()}
    readers = {path for path in sources(tree) if os.path.dirname(path) != os.path.dirname(ROUTING_INDEX)
               and any(name == ROUTING_INDEX for _, _, name in includes(text(tree, path)))}
    return [f"{path}: {ROUTING_INDEX} is private" for path in sorted(readers - listed)] + \
           [f"{path}: remove it from ROUTING_INDEX_READERS" for path in sorted(listed - readers)]


def rule_table_of_units(_tree):
    """The table itself only points down."""
    return [f"{unit} may include {other}, which is not below it"
            for unit, others in ALLOWED.items() for other in sorted(others)
            if LEVEL[other] >= LEVEL[unit]]


def rule_link_direction(tree):
    """What CMake links follows the same table as what is included."""
    names = {unit.replace("/", "_"): unit for unit in UNIT_FOLDERS}
    bad = []
    for path in sorted(tree):
        unit = os.path.dirname(path)
        if os.path.basename(path) != "CMakeLists.txt" or unit not in LEVEL:
            continue
        for call in re.finditer(r"skein_unit\(([^)]*)\)", text(tree, path)):
            for word in call.group(1).split()[1:]:
                other = names.get(word)
                if other and other != unit and other not in ALLOWED[unit]:
                    bad.append(f"{path}: {unit} must not link {other}")
    return bad


def rule_library_headers(tree):
    """A library is known where it belongs, and nowhere else."""
    bad = []
    for path in sources(tree):
        unit = unit_of(path)
        for line, quoted, name in includes(text(tree, path)):
            for pattern, units in LIBRARY_HEADERS.items():
                if not quoted and re.fullmatch(pattern, name) and unit not in units:
                    bad.append(f"{path}:{line}: <{name}> belongs to {', '.join(sorted(units))}")
    return bad


def rule_generated_types(tree):
    """Generated protobuf types are seen only where proto is allowed, and only as proto/*.pb-c.h."""
    return [f'{path}:{line}: "{name}" must be included as "proto/..."'
            for path in sources(tree) for line, quoted, name in includes(text(tree, path))
            if name.endswith(".pb-c.h") and not (quoted and name.startswith("proto/"))]


def rule_pure_units(tree):
    """Pure units touch no socket, file or thread, and the core of gossip no clock."""
    bad = []
    for path in sources(tree):
        pattern = IMPURE.get(unit_of(path))
        for line, _, name in includes(text(tree, path)) if pattern else ():
            if re.fullmatch(pattern, name) and name not in IMPURE_EXCEPTIONS.get(path, {}):
                bad.append(f"{path}:{line}: {unit_of(path)} is pure and must not include {name}")
    return bad


def rule_file_size(tree):
    """Files stay readable in one sitting."""
    bad = []
    for path in c_files(tree):
        lines = tree[path].count(b"\n")
        limit = TEST_LINES_MAX if path.startswith("tests/") else LINES_MAX[os.path.splitext(path)[1]]
        if lines > limit:
            bad.append(f"{path}: {lines} lines, at most {limit}: split it by idea")
    return bad


def functions(source):
    """(name, first line, lines) of each function body; the formatter puts its braces in column 0."""
    lines = code_only(source).split("\n")
    found = []
    for i, line in enumerate(lines):
        if line.rstrip() != "{":
            continue
        end = next((j for j in range(i, len(lines)) if lines[j].startswith("}")), len(lines) - 1)
        head = ""
        for j in range(i - 1, -1, -1):
            if not lines[j].strip() or lines[j].startswith(("}", "#")) or lines[j].rstrip().endswith(";"):
                break
            head = lines[j].strip() + " " + head
        name = re.search(r"(\w+)\s*\(", head)
        found.append((name.group(1) if name else "?", i + 1, end - i + 1))
    return found


def rule_function_size(tree):
    """Functions fit on a screen; a pure dispatcher may be longer, by name."""
    bad = []
    for path in sorted(p for p in tree if p.endswith((".c", ".cc"))):
        for name, line, length in functions(text(tree, path)):
            listed = f"{path}:{name}" in DISPATCHERS or path.startswith("tests/")
            limit = DISPATCHER_MAX if listed else FUNCTION_MAX
            if length > limit:
                bad.append(f"{path}:{line}: {name} has {length} lines, at most {limit}")
    return bad


_NAME = re.compile(r"(?<![\w.])(?<!->)(?<!struct )(?<!enum )[A-Za-z_]\w*")


def rule_dead_functions(tree):
    """Some program can reach every function that a unit exports. Test helpers belong in tests/support."""
    # Functions are matched by name, so a name clash can hide a dead function but never reports a live one.
    uses = collections.defaultdict(set)
    exported = {}
    pending = {"main", "pcre2_compile_8"}  # libmodsecurity calls the second, in node/waf
    for path in sources(tree):
        code = code_only(text(tree, path))
        lines = code.split("\n")
        for name, line, length in functions(text(tree, path)):
            body = slice(line - 1, line - 1 + length)
            uses[name].update(_NAME.findall("\n".join(lines[body])))
            lines[body] = [""] * length
            head = "\n".join(lines[max(line - 9, 0):line])
            if name in re.findall(r"[ *](\w+)\(", "\n".join(re.findall(r"^(?!static\b)\w.*", head, re.M))):
                exported[name] = f"{path}:{line}"
        # Outside of function bodies, tables and macros refer to functions. Declarations do not count.
        rest = "\n".join(lines)
        macros = re.findall(r"^#define(?:.*\\\n)*.*", rest, re.M)
        pending.update(_NAME.findall("\n".join([re.sub(r"\w+\(", "(", rest), *macros])))
    reached = set()
    while pending:
        reached |= pending
        pending = {used for name in pending for used in uses.get(name, ())} - reached
    return [f"{place}: no program calls {name}" for name, place in exported.items() if name not in reached]


def rule_banned_calls(tree):
    """No call that cannot be used safely."""
    pattern = re.compile(r"(?<![\w.>])(" + "|".join(BANNED_CALLS) + r")\s*\(")
    return [f"{path}:{line_of(code, m.start())}: {m.group(1)} is banned"
            for path in c_files(tree) for code in [code_only(text(tree, path))]
            for m in pattern.finditer(code)]


def rule_guarded_operand(tree):
    """GCC 14.2 compiles `flag ? y + x : y` and `1 + (flag ? x : 0)` as `flag * x + y`, and likewise with | and ^.
    It then evaluates x even if the flag is false, so x must not read through a pointer, divide or call."""
    term = r"(?:[^?:;,()]|\((?:[^()]|\([^()]*\))*\))+"
    flag = r"(?:(?<=\()|(?<=[\w,:?] )|(?<=[^=!<>]= ))(?:[\w.]|->)+|\([^()]*& 1U?\)(?: != 0)?"
    pattern = re.compile(rf"(?:{flag}) \? (?=({term}) : ({term})(\) [-+|^] [\dA-Z])?)")
    bad = []
    for path in sources(tree):
        code = ";".join(re.sub(r"\s+", " ", part) for part in code_only(text(tree, path)).split(";") if "?" in part)
        for match in pattern.finditer(code):
            chosen, other, constant_follows = match.groups()
            if other == "0":
                constant_precedes = re.search(r"\b[\dA-Z_]+ [+|^] \($", code[:match.start()][-60:])
                operand = chosen if constant_precedes or constant_follows else ""
            else:
                added = re.fullmatch(rf"{re.escape(other)} [+|^] (.*)|(.*) [+|^] {re.escape(other)}", chosen)
                operand = "".join(added.groups("")) if added else ""
            if re.search(r"->|\[|\*\w| [/%] |\w\(", operand):
                bad.append(f"{path}: `{match.group()}{chosen} : {other}` must be an if statement")
    return bad


def rule_socket_calls(tree):
    """In the data plane, only node/proxy/io calls socket functions or names epoll."""
    calls = (r"socket(pair)?|bind|listen|accept4?|connect|shutdown|splice|send(to|m?msg|file)?|recv(from|m?msg)?"
             r"|[gs]etsockopt|get(sock|peer)name")
    pattern = re.compile(rf"(?<![\w.>])(({calls})(?=\s*\()|(epoll|EPOLL)\w*)")
    return [f"{path}:{line_of(code, m.start())}: {m.group()} belongs in node/proxy/io"
            for path in sources(tree) if unit_of(path) == "node/proxy" and not path.startswith("node/proxy/io/")
            for code in [code_only(text(tree, path))] for m in pattern.finditer(code)]


def rule_checked_operations(tree):
    """Each table of operations in the data plane is checked at the start; see ops_check.h."""
    first_optional = {"sock_ops": "on_connected", "client_ops": "check_upgrade", "client_mux_ops": "on_early_success"}
    bad = []
    for path in sources(tree):
        code = code_only(text(tree, path)) if unit_of(path) == "node/proxy" else ""
        for kind, name in re.findall(r"struct (\w+_ops|upstream_protocol) (\w+) =", code):
            optional = first_optional.get(kind)
            check = f"CHECK_OPS_BEFORE({name}, {optional});" if optional else f"CHECK_OPS({name});"
            if check not in code:
                bad.append(f"{path}: add {check}")
    return bad


def rule_no_sleep_in_unit_tests(tree):
    """A unit test that needs a pause does not test what it thinks."""
    pattern = re.compile(r"(?<!\w)(sleep|usleep|nanosleep|clock_nanosleep)\s*\(")
    return [f"{path}:{line_of(code, m.start())}: {m.group(1)} in a unit test"
            for path in c_files(tree) if path.startswith("tests/unit/")
            for code in [code_only(text(tree, path))] for m in pattern.finditer(code)]


def _is_text(path):
    return path.endswith(TEXT_FILES) and "/corpus/" not in path


def rule_ascii(tree):
    """Plain ASCII, Unix lines, a newline at the end."""
    bad = []
    for path in sorted(filter(_is_text, tree)):
        for match in re.finditer(rb"[^\t\n -~].*", tree[path]):
            number = tree[path].count(b"\n", 0, match.start()) + 1
            bad.append(f"{path}:{number}: a byte that is not printable ASCII")
        if tree[path] and not tree[path].endswith(b"\n"):
            bad.append(f"{path}: no newline at the end")
    return bad


def rule_columns(tree):
    """Lines of C fit into the columns of the formatter (which leaves long strings alone)."""
    return [f"{path}:{number}: {len(line)} columns, at most {COLUMNS_MAX}"
            for path in c_files(tree) for number, line in enumerate(text(tree, path).split("\n"), 1)
            if len(line) > COLUMNS_MAX]


def rule_todo(tree):
    """Work that is left has a number, or is not mentioned."""
    words = "|".join(("TO" "DO", "FIX" "ME", "X" "XX"))
    pattern = re.compile(r"\b(" + words + r")\b(?!\(#\d+\))")
    return [f"{path}:{line_of(content, m.start())}: bare {m.group(1)}"
            for path in sorted(filter(_is_text, tree)) for content in [text(tree, path)]
            for m in pattern.finditer(content)]


def rule_opening_comment(tree):
    """Every source file says what it is for."""
    return [f"{path}:1: no opening comment"
            for path in c_files(tree)
            if not path.startswith("tests/unit/") and not text(tree, path).startswith("/*")]


def rule_include_guard(tree):
    """A header's guard is its path."""
    bad = []
    for path in c_files(tree):
        if not path.endswith(".h"):
            continue
        guard = "SKEIN_" + re.sub(r"\W", "_", path).upper()
        if f"#ifndef {guard}\n#define {guard}\n" not in text(tree, path):
            bad.append(f"{path}: the include guard is not {guard}")
    return bad


def rule_readme(tree):
    """Every folder that is a place of its own explains itself."""
    return [f"{folder or '.'}: no README.md" for folder in README_FOLDERS
            if os.path.join(folder, "README.md") not in tree
            and any(p.startswith(folder + "/" if folder else "") for p in tree)]


def rule_source_readme(tree):
    """Each folder with sources has a README of one screen, which names only files and functions that exist."""
    words = {word for path in tree if unit_of(path) and not path.endswith(".md")
             for word in re.findall(r"\w+", text(tree, path))}
    words |= {part for path in tree for part in (*re.split(r"[/.]", path), os.path.basename(path))}
    bad = []
    for path in sorted({os.path.dirname(source) + "/README.md" for source in sources(tree)}):
        if path not in tree or tree[path].count(b"\n") > README_LINES_MAX:
            bad.append(f"{path}: expected a file of at most {README_LINES_MAX} lines")
            continue
        names = re.findall(r"`(?:[\w/]*/)?(\w+\.[ch]|[a-z]\w*_\w*[a-z])(?:\(\))?`", text(tree, path))
        bad += [f"{path}: {name} does not exist" for name in names if name not in words]
    return bad


def rule_feature_folders(tree):
    """A feature is not scattered over the folders of a unit."""
    folders = collections.defaultdict(set)
    for path in sources(tree):
        for feature in FEATURES if unit_of(path) in FEATURE_UNITS else ():
            if re.search(rf"[/_]({feature})[/_.]", path):
                folders[unit_of(path), feature].add(os.path.dirname(path))
    return [f"{feature} lies in {' and '.join(sorted(names))}"
            for (_, feature), names in sorted(folders.items()) if len(names) > 1]


def rule_tests_have_sources(tree):
    """A unit test lies in the folder that mirrors the sources it tests. tests/cov measures what it executes."""
    folders = {os.path.dirname(path) for path in sources(tree)}
    return [f"{path}: there are no sources in {match.group(1)}" for path in sorted(tree)
            for match in [re.fullmatch(r"tests/unit/(.+)/test_\w+\.c", path)]
            if match and match.group(1) not in folders]


def rule_top_level(tree):
    """Nothing but the agreed folders and files at the top, and dot-files."""
    return [f"{name}: not a name of the top level"
            for name in sorted({p.split("/")[0] for p in tree})
            if name not in TOP_LEVEL and not name.startswith(".")]


def rule_sources_in_units(tree):
    """C lives in a unit or under tests."""
    return [f"{path}: neither in a unit nor under tests/" for path in c_files(tree)
            if not unit_of(path) and not path.startswith("tests/")]


def rule_machine_paths(tree):
    """No path of the machine that somebody worked on."""
    pattern = re.compile(r"(?<![\w.~})-])(" + "|".join(map(re.escape, MACHINE_PATHS)) + ")")
    return [f"{path}:{line_of(content, m.start())}: {m.group(1)} is one machine's path"
            for path in sorted(filter(_is_text, tree)) for content in [text(tree, path)]
            for m in pattern.finditer(content)]


def rule_scripts(tree):
    """Shell scripts stop at undefined variables and failed pipes."""
    return [f"{path}: no 'set -u -o pipefail' (or -euo) near its top" for path in sorted(tree)
            if tree[path].startswith((b"#!/bin/bash", b"#!/usr/bin/env bash"))
            and not re.search(rb"^set -e?u(o| -o) pipefail", tree[path], re.M)]


RULES = [value for name, value in sorted(globals().items()) if name.startswith("rule_")]
