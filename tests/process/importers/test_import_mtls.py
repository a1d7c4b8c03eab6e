"""Imported auth-tls-* and proxy-ssl-* annotations, compared with nginx and the directives of ingress-nginx."""

import contextlib
import pathlib
import ssl
import subprocess
from typing import Any

from support.import_kube import IngressSite, ingress, pods, secret
from support.pki import TlsScript
from support.tls_peers import FIRST, ROOT, SECOND, key_file, nginx, write
from support.x509 import issue


def status(port: int, host: str) -> str:
    return subprocess.run(["curl", "-sk", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}", "--connect-to",
                           f"::127.0.0.1:{port}", f"https://{host}/"],
                          capture_output=True, text=True, check=False, timeout=60).stdout


def test_mtls_annotations(make_site: Any, tmp_path: pathlib.Path) -> None:
    site = make_site(IngressSite)
    common = tmp_path / "common.pem"  # self-signed, with a common name only
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=pod.test",
                    "-keyout", common.with_suffix(".key"), "-out", common], check=True, capture_output=True)
    ca, client = write(tmp_path, ROOT.pem + common.read_text()), issue("ann", ROOT)
    pair = key_file(tmp_path, client)
    chains = {"near": key_file(tmp_path, issue("pod.test", FIRST)),
              "far": key_file(tmp_path, issue("pod.test", SECOND)),
              "common": write(tmp_path, common.read_text() + common.with_suffix(".key").read_text())}
    named = {"verify": "on", "name": "pod.test"}
    cases = {"near": ("near", named), "far": ("far", named), "deep": ("far", {**named, "verify-depth": "2"}),
             "common": ("common", named), "sni": ("near", {**named, "server-name": "on"}),
             "nameless": ("near", {"verify": "on"}), "off": ("far", {"name": "other.test"}),
             "ciphers": ("near", {**named, "ciphers": "AES256-SHA"}),
             "newest": ("near", {**named, "protocols": "TLSv1.3"})}
    with contextlib.ExitStack() as stack:
        servers = {}
        for name, chain in chains.items():
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(chain)
            context.load_verify_locations(ca)
            context.verify_mode = ssl.CERT_REQUIRED
            if name == "near":
                context.maximum_version = ssl.TLSVersion.TLSv1_2
            servers[name] = stack.enter_context(contextlib.closing(TlsScript(context)))
        hosts, objects = {}, [item for name, server in servers.items() for item in pods(name, server.port)]
        for name, (pod, options) in cases.items():
            directives = {"ciphers": "DEFAULT", "protocols": "TLSv1.2", "name": "upstream_balancer", **options,
                          "trusted-certificate": ca, "certificate": pair, "certificate-key": pair,
                          "session-reuse": "off"}  # nginx shares sessions between settings for one address
            hosts[name] = "".join(f"proxy_ssl_{key.replace('-', '_')} {value};" for key, value in directives.items()) \
                + f"location / {{ proxy_pass https://{servers[pod].address}; }}"
            objects.append(ingress(name, f"{name}.mtls.test", to=pod, annotations={
                "backend-protocol": "HTTPS", "proxy-ssl-secret": "default/client",
                **{f"proxy-ssl-{key}": value for key, value in options.items()}}))
        site.load(*objects, secret("client", {"ca.crt": ca, "tls.crt": write(tmp_path, client.chain),
                                              "tls.key": write(tmp_path, client.key_pem)}),
                  ingress("auth", "auth.test", annotations={"auth-tls-secret": "default/client",
                                                            "auth-url": f"http://{site.b.address}/auth"}))

        def results(port: int) -> dict:
            found = {}
            for name, (pod, _) in cases.items():
                code = status(port, f"{name}.mtls.test")
                found[name] = (code, servers[pod].connections[-1][0] if code == "200" else None)
            return found

        expected = results(stack.enter_context(nginx(tmp_path, hosts)))
        assert {name for name, (code, _) in expected.items() if code == "502"} == {
            "far", "nameless", "ciphers", "newest"}
        assert results(site.https) == expected

    assert "http/1.1 200" in site.curl("auth.test", "-k", "--cert", pair, "-H", "SSL_Client_Cert: x", "-H",
                                       "ssl-client-cert: x", "-H", "ssl-client-subject-dn: CN=root")
    for origin in (site.a, site.b):
        assert {name: value for name, value in origin.requests[-1][2].items() if name.lower().startswith("ssl")} == {
            "ssl-client-verify": "SUCCESS", "ssl-client-subject-dn": "CN=ann", "ssl-client-issuer-dn": "CN=root"}
