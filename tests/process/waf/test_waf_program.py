"""skein-waf alone, through its protocol: verdicts, settings, failures, fairness and signals."""

import json
import os
import select
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from support import client
from support.origin import Nginx
from support.process_tree import descendants
from support.size import sized
from support.waf_program import HEADERS, SKEIN_WAF, ModSecurityNginx, SkeinWaf, field, message
from support.wait import SLOW, until

SQL = "1%27%20OR%20%271%27=%271"
XSS = "<script>alert(1)</script>"
JSON, FORM, MULTIPART = "application/json", "application/x-www-form-urlencoded", "multipart/form-data; boundary=b0"
PART = '--b0\r\nContent-Disposition: form-data; name="a"\r\n\r\n'
DENY = 'SecRule ARGS "@streq {}" "id:{},phase:2,deny,log,status:418"\n'
# Rule 2 backtracks up to the library's limit for each argument of SLOW_TARGET.
OWN_RULES = DENY.format("bad", 1) + """
SecRule ARGS "@rx ^(a|aa)+(?:b|cc)" "id:2,phase:2,pass,nolog"
SecAction "id:3,phase:1,pass,nolog,initcol:global=global"
SecRule GLOBAL:seen "@eq 1" "id:4,phase:1,deny,log"
SecAction "id:5,phase:1,pass,nolog,setvar:global.seen=1"
SecRule ARGS "@streq away" "id:6,phase:2,log,redirect:/elsewhere"
SecRule SERVER_NAME "@streq closed.test" "id:8,phase:1,deny,log"
"""
SLOW_TARGET = "/?" + "&".join(["x=" + "a" * 60 + "!bcc"] * 990)


@pytest.fixture(scope="module")
def waf(tmp_path_factory):
    with SkeinWaf(tmp_path_factory.mktemp("waf")) as made:
        yield made


@pytest.fixture
def own(tmp_path):
    (tmp_path / "own.conf").write_text(OWN_RULES)
    with SkeinWaf(tmp_path, "--rules", tmp_path, "--workers=2") as made:
        yield made


def workers(program):
    return descendants(program.process.pid)[1:]


def start_slow_check(program, **options):
    """Returns its socket and its worker. The program must have no worker yet."""
    sock = program.begin(message(SLOW_TARGET, **options))
    return sock, until(lambda: workers(program), "a worker starts")[0]


def status_of(sock):
    return int(sock.recv(4096).split()[1])


@pytest.mark.parametrize("level", sized([1], [1, 4]))
def test_verdicts_equal_those_of_nginx(waf, tmp_path, request, level):
    cases = [
        ("/",), ("/shop?item=12&sort=price",), (f"/?id={SQL}",), ("/?f=../../etc/passwd",), ("/?q=a%00b",),
        ("/.git/config",), ("/?c=;cat%20/etc/shadow",), ("/?q=%u2039script%u203aalert(1)",), ("/?q=caf%C3%A9",),
        ("/?" + "&".join(f"a{n}=1" for n in range(1000)),), ("/", "a=1&b=two", FORM), ("/", f"a={XSS}", FORM),
        ("/", '{"a": [1, {"b": "two"}]}', JSON), ("/", json.dumps({"a": {"b": XSS}}), JSON), ("/", '{"a":', JSON),
        ("/", "<a>1</a>", "text/xml"), ("/", "<a>1' OR '1'='1</a>", "text/xml"), ("/", "<a>", "text/xml"),
        ("/", f"{PART}fine\r\n--b0--\r\n", MULTIPART), ("/", f"{PART}{XSS}\r\n--b0--\r\n", MULTIPART),
        ("/", f"{PART}cut", MULTIPART), ("/", "x", "application/unknown"), ("/", None, None, {"User-Agent": "sqlmap"}),
        ("/", None, None, {"Cookie": f"a={XSS}"}), ("/", None, None, {"Host": "192.0.2.7"})]
    origin = Nginx(tmp_path, "origin")
    request.addfinalizer(origin.close)
    statuses = set()
    with ModSecurityNginx(tmp_path, origin.address, level) as nginx:
        for case in cases:
            target, body, kind, headers = (*case, None, None, None)[:4]
            sent = {**HEADERS, **({"Content-Type": kind} if kind else {}), **(headers or {})}
            status = client.request(nginx.port, "POST" if body else "GET", target, body, sent).status
            ours = waf.check(target, body, kind, {**sent, "Accept-Encoding": "identity"}, level=level)
            assert (ours.status, set(ours.rules)) == (200 if status == 405 else status, nginx.new_rules()), case
            statuses.add(ours.status)
    assert statuses == {200, 400, 403}


def test_level_and_threshold_belong_to_one_check(waf):
    assert waf.check("/?q=a-b.c!", level=4).status == 403
    assert waf.check("/?q=a-b.c!") == (200, [])
    assert waf.check(f"/?id={SQL}", threshold=100) == (200, [942100])
    assert waf.check(f"/?id={SQL}&tx.skein_threshold=100&skein_threshold=100",
                     headers={"skein_threshold": "100", "Cookie": "skein_threshold=100"}) == (403, [942100, 949110])
    assert waf.check("/?q=a-b.c!", level=4, exclusions=[{"rules": ["1-899999"]}]).status == 403


@pytest.mark.parametrize("exclusion, status", [
    ({"rules": ["942100"]}, 200), ({"rules": ["942000-942999"]}, 200), ({"tags": ["attack-sqli"]}, 200),
    ({"rules": ["942101"]}, 403), ({"tags": ["attack-xss"]}, 403),
    ({"rules": ["942000-942999"], "variables": ["ARGS:id"]}, 200),
    ({"tags": ["attack-sqli"], "variables": ["ARGS"]}, 200),
    ({"tags": ["attack-sqli"], "variables": ["ARGS:other", "REQUEST_COOKIES"]}, 403)])
def test_exclusions(waf, exclusion, status):
    assert waf.check(f"/?id={SQL}", exclusions=[exclusion]).status == status
    assert waf.check(f"/?id={SQL}").status == 403


@pytest.mark.parametrize("variable, options", [
    ("REQUEST_HEADERS:Referer", {"headers": {"referer": XSS}}), ("REQUEST_HEADERS", {"headers": {"Referer": XSS}}),
    ("XML", {"body": "<a>1' OR '1'='1</a>", "kind": "text/xml"}),
    ("ARGS:json.a.b", {"body": json.dumps({"a": {"b": XSS}}), "kind": "application/cloudevents+json"})])
def test_excluded_variables(waf, variable, options):
    any_type = {"rules": ["920420"]}
    assert waf.check(**options, exclusions=[any_type]).status == 403
    exclusion = {"rules": ["930000-944999"], "variables": [variable]}
    assert waf.check(**options, exclusions=[any_type, exclusion]) == (200, [])


@pytest.mark.parametrize("kind, start, ends", [
    (JSON, '{"a": "%s', ["", "\\", "\\u00", '", "b', '", "b": 1']), (FORM, "a=%s", ["", "%4"]),
    ("text/xml", "<a><b>%s", ["", "&am", "</b><c d='"]), (MULTIPART, PART + "%s", ["", "\r\n--b", "\r\n--b0\r\nCont"])])
def test_the_last_value_of_a_truncated_body_is_inspected(waf, kind, start, ends):
    assert waf.check("/", "", kind, truncated=True, headers={"Content-Length": "9"}) == (200, [])
    for end in ends:
        assert waf.check("/", start % "fine" + end, kind, truncated=True) == (200, []), end
        assert 942100 in waf.check("/", start % "1' OR '1'='1' -- " + end, kind, truncated=True).rules, end


def test_an_escaped_question_mark_does_not_end_the_path(waf):
    assert [waf.check(target).status for target in (
        "/a%3fb.bak", "/a%3F%3Cscript%3Ealert(1)%3C%2Fscript%3E?x=1", "/a%3fb/?x=1", "/a%3f%")] == [403, 403, 200, 200]


def test_a_body_without_a_type_is_parsed(waf):
    for body in (f"a={SQL}", ' {"a": "1\' OR \'1\'=\'1"}'):
        assert 942100 in waf.check("/", body).rules
        assert waf.check("/", body, exclusions=[{"rules": ["200008-200009"]}]).status == 200
    assert [waf.check("/", body).status for body in ("a=1", '{"a": 1}', "")] == [200] * 3


def test_without_the_limit_on_arguments_all_are_inspected(own):
    many = "a=1&" * 1100
    for exclusion in ({"rules": ["200007"]}, {"rules": ["200007"], "variables": ["ARGS"]}):
        assert own.check("/", many, FORM, exclusions=[exclusion]).status == 200
        assert own.check("/", many + "b=bad", FORM, exclusions=[exclusion]).rules == [1]
        assert own.check(f"/?{many}b=bad", exclusions=[exclusion]).rules == [1]
        assert own.check("/", json.dumps([1] * 1100 + ["bad"]), JSON, exclusions=[exclusion]).rules == [1]
    assert own.check("/", many, FORM) == (400, [200007])


def test_server_name_is_canonical(own):
    assert own.check(headers={"Host": "CLOSED.test.:8080"}) == (403, [8])


def test_external_entities_are_not_read(waf, tmp_path):
    (tmp_path / "entity").write_text("1' OR '1'='1")
    body = f'<!DOCTYPE a [<!ENTITY e SYSTEM "file://{tmp_path}/entity">]><a>&e;</a>'
    assert 942100 not in waf.check("/", body, "text/xml").rules


def test_the_log_names_the_variable_but_not_its_value(waf, tmp_path):
    target = f"/login?pass%0a%1b=hunter2{SQL}"
    waf.check(target, tenant="logged")
    line, = [line for line in waf.events("rule matched") if (line["namespace"], line["rule"]) == ("logged", 942100)]
    assert (line["variable"], line["path"], line["action"]) == ("ARGS:pass??", "/login", "deny")
    assert "SQL Injection" in line["message"] and "hunter2" not in waf.log_file.read_text()
    with SkeinWaf(tmp_path, "--log-data") as verbose:
        verbose.check(target)
        assert any("hunter2" in line["data"] for line in verbose.events("rule matched"))


def test_malformed_checks_get_no_verdict(waf):
    for data in (b"", b"\xff", message(level=5), message(threshold=0), message("/\0?a"),
                 message(exclusions=[{"tags": ['a",ctl:ruleEngine=Off']}]), message() + field(4, b"") * 1000000,
                 message(exclusions=[{"rules": ["1"], "variables": ["TX:anomaly_score"]}])):
        assert waf.post(data).status == 400
    for head, status in ((b"Content-Length: 99999999", 413), (b"Transfer-Encoding: chunked", 411), (b"a b", 400),
                         (b"A: " + b"a" * 5000, 431)):
        answer = client.send_raw(waf.port, b"POST /v1/check HTTP/1.1\r\nHost: w\r\n%s\r\n\r\n" % head)
        assert int(answer.split()[1]) == status
    assert client.request(waf.port, "GET", "/").status == 404
    assert waf.check(headers={"Host": "", "Authorization": "", "Cookie": "", "": "\0"}).rules


def test_own_rules_keep_nothing_between_checks(own):
    assert [own.check(target) for target in ("/", "/", "/?a=bad", "/?a=away")] == [
        (200, []), (200, []), (418, [1]), (403, [6])]


def test_a_runaway_or_crashed_check_costs_only_itself(own):
    sock, worker = start_slow_check(own, tenant="slow")
    queued = own.begin(message(SLOW_TARGET, tenant="slow", timeout_ms=1))
    assert own.check("/?a=bad", tenant="other").status == 418
    assert client.request(own.port, "GET", "/healthz").status == 200
    assert not select.select([sock, queued], [], [], 0)[0]
    os.kill(worker, signal.SIGKILL)
    assert (status_of(sock), status_of(queued)) == (500, 503)
    assert "in the queue" in own.events("no verdict")[-1]["error"]
    assert own.post(message(SLOW_TARGET, timeout_ms=100)).status == 503
    until(lambda: not workers(own), "the worker that timed out exits")
    sock, _ = start_slow_check(own)
    sock.close()
    until(lambda: not workers(own), "the worker whose caller left exits")
    assert own.check("/?a=bad").status == 418


def test_a_full_queue_sheds_the_largest_tenant(own):
    running, _ = start_slow_check(own, tenant="large")
    queued = [own.begin(message("/", b"a" * (16 << 20), "text/plain", tenant="large")) for _ in range(7)]
    assert own.check("/", b"a" * (16 << 20), "text/plain", tenant="other").status == 200
    shed, = select.select([running, *queued], [], [], 10 * SLOW)[0]
    assert shed in queued and status_of(shed) == 503
    for sock in (*queued, running):
        sock.close()


def test_reload_keeps_the_previous_rules_after_an_error(own, tmp_path):
    assert own.check("/?a=bad").status == 418
    (tmp_path / "own.conf").write_text("SecNonsense\n")
    own.process.send_signal(signal.SIGHUP)
    until(lambda: own.events("reload failed"), "the reload fails")
    assert own.check("/?a=bad").status == 418
    (tmp_path / "own.conf").write_text(DENY.format("worse", 7))
    own.process.send_signal(signal.SIGHUP)
    until(lambda: len(own.events("rules loaded")) == 2, "the reload succeeds")
    until(lambda: len(descendants(own.process.pid)) == 1, "the processes with the previous rules exit")
    assert (own.check("/?a=bad").status, own.check("/?a=worse").rules) == (200, [7])
    os.kill(descendants(own.process.pid)[0], signal.SIGKILL)
    assert own.process.wait(30 * SLOW) == 1


def test_sigterm_answers_the_checks_that_have_arrived(own):
    running, worker = start_slow_check(own)
    queued = own.begin(message("/?a=bad"))
    assert client.request(own.port, "GET", "/healthz").status == 200
    own.process.terminate()
    os.kill(worker, signal.SIGKILL)
    assert (status_of(running), status_of(queued)) == (500, 200)
    assert own.process.wait(30 * SLOW) == 0


def test_an_upstream_release_with_plugins(tmp_path):
    release = tmp_path / "core rule set"
    shutil.copytree("/usr/share/modsecurity-crs/rules", release / "rules")
    (release / "crs-setup.conf.example").write_text(
        Path("/etc/modsecurity/crs/crs-setup.conf").read_text()
        + 'SecAction "id:900000,phase:1,pass,nolog,setvar:tx.paranoia_level=4"\n')
    (release / "plugins").mkdir()
    (release / "plugins/own-before.conf").write_text(DENY.format("bad", 1))
    with SkeinWaf(tmp_path, "--rules", release) as program:
        assert [program.check("/?q=a-b.c!", level=level).status for level in (None, 1)] == [403, 200]
        assert program.check("/?a=bad").status == 418


@pytest.mark.parametrize("files, error", [
    ({}, "no rule files"), ({"a.conf": "# empty\n"}, "no rules for requests"), ({"a b.conf": ""}, "a b.conf"),
    ({"a.conf": DENY.format("a", 1), "b.conf": "\n\nSecNonsense On\n"}, "b.conf. Line: 3"),
    ({"a.conf": DENY.format("a", 1) + "SecRuleEngine DetectionOnly\n"}, "must stay On"),
    ({"a.conf": DENY.format("a", 1) + "SecRequestBodyAccess Off\n"}, "must stay On"),
    ({"a.conf": DENY.format("a", 200000)}, "leave out modsecurity.conf"),
    ({"a.conf": 'SecRule ARGS "@rx a(b" "id:1,deny"\n'}, "invalid regular expression: a(b"),
    ({"a.conf": "Include /usr/share/modsecurity-crs/rules/*.conf\n"}, "rule 901001")])
def test_invalid_rules_stop_the_start(tmp_path, files, error):
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    for flag in ("--check", "--listen=127.0.0.1:0"):
        result = subprocess.run([SKEIN_WAF, flag, "--rules", tmp_path], capture_output=True, text=True, timeout=60)
        assert result.returncode == 2 and error in result.stderr and str(tmp_path) in result.stderr, result.stderr


@pytest.mark.parametrize("boundary, parameters", [
    ("b0", '; boundary="{}"'), ("====12==", ';boundary="{}"'), ("--FormBoundary1", ";charset=UTF-8;boundary={}"),
    ("a/b:(c)?" + "d" * 62, '; boundary="{}"; charset="utf-8"')])
def test_legal_multipart_types_are_inspected(waf, boundary, parameters):
    kind, body = "multipart/form-data" + parameters.format(boundary), f"{PART}%s\r\n--b0--\r\n".replace("b0", boundary)
    assert waf.check("/", body % "fine", kind) == (200, [])
    assert 941100 in waf.check("/", body % XSS, kind).rules


@pytest.mark.parametrize("parameters, value", [
    ('boundary="b0', "a"), ('boundary="b0"x', "a"), ('boundary="b0"; boundary=b1', "a"), ('boundary=""', "a"),
    ('boundary="b0"; charset=utf-7', "a"), ('boundary="b\\0"', "a"), ('boundary="b0"; boundary*0=b1', "a"),
    ('boundary="b0"', 'a\r\n--"b0"\r\nb')])
def test_ambiguous_multipart_types_are_refused(waf, parameters, value):
    assert waf.check("/", f"{PART}{value}\r\n--b0--\r\n", f"multipart/form-data; {parameters}").status == 400


@pytest.mark.parametrize("kind", ["text/json", "TEXT/X-JSON; charset=utf-8", "application/x-amz-json-1.1",
                                  "application/vnd.a_b+json", "application/atom+xml"])
def test_labelled_bodies_are_parsed_without_the_rule_for_types(waf, kind):
    body = "<a>%s</a>" if "xml" in kind else '{"a": "%s"}'
    assert [waf.check("/", body % value, kind, exclusions=[{"rules": ["920420"]}]).status
            for value in ("fine", "1' OR '1'='1")] == [200, 403]


@pytest.mark.parametrize("before, after", [("", ""), ("\r\n", ""), ("", "\r\n")])
def test_a_form_as_dotnet_sends_it(waf, before, after):
    def check(charset, value):
        return waf.check("/", f"{before}--b0\r\nContent-Type: text/plain; charset={charset}\r\nContent-Disposition: "
                         f"form-data; name=a\r\n\r\n{value}\r\n--b0--\r\n{after}", 'multipart/form-data; boundary="b0"')

    assert check("utf-8", "fine") == check("UTF-8", "fine") == (200, [])
    assert check("utf-7", "fine") == (403, [922110, 949110])
    assert 941100 in check("utf-8", XSS).rules
