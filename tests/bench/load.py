"""Load generators: wrk, ab and h2load, as processes on the CPU of the clients, and what they say."""

import json
import math
import os
import re
import resource
import signal
import subprocess
import time

import machine
from tlsfiles import SUITE

_SCRIPT = """
local count, path, close = %d, "%s", %s
local requests, at = {}, 0
function init(args)
    for i = 1, count do
        local headers = {["Host"] = "%s" .. (i - 1) .. ".bench.test"%s}
        if close then headers["Connection"] = "close" end
        requests[i] = wrk.format("GET", path, headers)
    end
end
function request()
    at = at %% count + 1
    return requests[at]
end
function done(summary, latency, _)
    local e = summary.errors
    io.write(string.format('RESULT {"requests": %%d, "bytes": %%d, "us": %%d, "p50": %%.0f, ' ..
        '"p99": %%.0f, "connect": %%d, "read": %%d, "write": %%d, "status": %%d, "timeout": %%d}\\n',
        summary.requests, summary.bytes, summary.duration, latency:percentile(50),
        latency:percentile(99), e.connect, e.read, e.write, e.status, e.timeout))
end
"""

ERRORS = ("connect", "read", "write", "status", "timeout")


def host(number, prefix="h"):
    return f"{prefix}{number}.bench.test"


def children_ns():
    """CPU time of the harness itself and of what it has waited for."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time_ns() + int((usage.ru_utime + usage.ru_stime) * 1e9)


class Wrk:
    """A wrk command for one kind of request; run() is one run of it."""

    def __init__(self, folder, path="1k", close=False, hosts=100, prefix="h", headers=None):
        more = "".join(f', ["{name}"] = "{value}"' for name, value in (headers or {}).items())
        self.script = os.path.join(folder, f"wrk-{prefix}-{path}-{'close' if close else 'keep'}.lua")
        with open(self.script, "w", encoding="ascii") as file:
            file.write(_SCRIPT % (hosts, "/" + path, "true" if close else "false", prefix, more))

    def run(self, port, connections, seconds, base="http://127.0.0.1", meanwhile=dict):
        """base: with https the host in it is the server name that is sent.
        meanwhile: runs during the load, and returns figures that are added to wrk's.

        wrk takes whole seconds only. After SIGINT it reports at its next tick, of which it has ten per second.
        """
        with machine.pinned(machine.REST_CPUS):
            process = subprocess.Popen(
                ["wrk", "-t", "1", "-c", str(connections), "-d", f"{math.ceil(seconds)}s",
                 "--timeout", "20s", "-s", self.script, f"{base}:{port}"],
                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            )
        try:
            end = time.monotonic() + seconds - 0.05
            more = meanwhile()
            if seconds < 1:
                time.sleep(max(end - time.monotonic(), 0))
                process.send_signal(signal.SIGINT)
            text = process.communicate(timeout=seconds + 60)[0]
        finally:
            process.kill()
        match = re.search(r"^RESULT (.*)$", text, re.M)
        if process.returncode != 0 or not match:
            raise RuntimeError(f"wrk: {text}")
        answer = json.loads(match.group(1))
        answer["errors"] = sum(answer[name] for name in ERRORS)
        answer["rate"] = answer["requests"] * 1e6 / answer["us"]
        return {**answer, **more}


def ab(port, path, connections, requests, base="http://127.0.0.1", host_header=None):
    """ab's own words, as numbers. Over https every connection is a full handshake."""
    extra = ["-H", f"Host: {host_header}"] if host_header else []
    with machine.pinned(machine.REST_CPUS):
        result = subprocess.run(
            ["ab", "-q", "-r", "-c", str(connections), "-n", str(requests), *extra,
             f"{base}:{port}/{path}"],
            capture_output=True, text=True, timeout=300, check=False,
        )

    def number(pattern):
        match = re.search(pattern, result.stdout, re.M)
        return float(match.group(1)) if match else None

    rate = number(r"^Requests per second:\s+([\d.]+)")
    if rate is None:
        raise RuntimeError(f"ab: {result.stdout[-2000:]}{result.stderr[-2000:]}")
    return {
        "requests": int(number(r"^Complete requests:\s+(\d+)")),
        "failed": int(number(r"^Failed requests:\s+(\d+)")),
        "non2xx": int(number(r"^Non-2xx responses:\s+(\d+)") or 0),
        "rate": rate,
        "p50": number(r"^\s+50%\s+(\d+)"),
        "p99": number(r"^\s+99%\s+(\d+)"),
        "max": number(r"^\s+100%\s+(\d+)"),
    }


def h2load(folder, port, connections, streams, requests, path="1k", options=(), http1=False):
    """HTTP/2 over TLS, with so many streams at once on each connection; all for one host."""
    log = os.path.join(folder, "h2load.log")
    protocol, options = ("http/1.1", [*options, "--h1"]) if http1 else ("h2", options)
    with machine.pinned(machine.REST_CPUS):
        result = subprocess.run(
            ["h2load", "-t", "1", "-c", str(connections), "-m", str(streams), "-n", str(requests),
             "-H", f":authority: {host(0)}", f"--log-file={log}", "--tls13-ciphers", SUITE, *options,
             f"https://127.0.0.1:{port}/{path}"],
            capture_output=True, text=True, timeout=300, check=False,
        )
    served = re.search(r"^status codes: (\d+) 2xx", result.stdout, re.M)
    rate = re.search(r"^finished in \S+, ([\d.]+) req/s", result.stdout, re.M)
    if result.returncode != 0 or not served or f"Application protocol: {protocol}\n" not in result.stdout:
        raise RuntimeError(f"h2load: {result.stdout[-2000:]}{result.stderr[-2000:]}")
    with open(log, encoding="ascii") as file:  # began, status, microseconds
        times = sorted(int(line.split()[2]) for line in file)
    os.unlink(log)
    return {"requests": int(served.group(1)), "errors": requests - int(served.group(1)),
            "bytes": int(re.search(r"^traffic: \S+ \((\d+)\)", result.stdout, re.M).group(1)),
            "rate": float(rate.group(1)), "p50": times[len(times) // 2],
            "p99": times[len(times) * 99 // 100]}
