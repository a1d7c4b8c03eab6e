"""Large fields for a Policy, and the routes of a large host."""

from typing import Any

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from support.api import route

Object = dict[str, Any]


def large_fields(ca_bundle: str) -> dict[str, Object]:
    """Each value is costly to compile or to copy, except that of `small`."""
    key = ec.generate_private_key(ec.SECP256R1()).public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo).decode()
    networks = [f"10.{i // 250}.{i % 250}.0/24" for i in range(1000)]
    edits = [{"name": f"X-Header-{i}", "value": "v" * 500} for i in range(20)]
    return {
        "small": {"auth": {"basic": {"users": "ann:{PLAIN}pw"}}},
        "passwords": {"auth": {"basic": {"users": "".join(f"user{i}:$2y$05${i:053}\n" for i in range(300))}}},
        "api-keys": {"auth": {"apiKey": {"keys": [{"name": f"k{i}", "sha256": f"{i:064}"} for i in range(300)]}}},
        "jwt-keys": {"auth": {"jwt": {"publicKeys": key * 8}}},
        "networks": {"allowFrom": networks},
        "error-page": {"errorPages": [{"status": 503, "body": "x" * 30000}]},
        "headers": {"headers": {"response": edits}},
        "client-ca": {"tls": {"termination": "Edge", "clientAuth": {"policy": "Required", "ca": ca_bundle}}},
        "backend-ca": {"tls": {"termination": "Reencrypt", "destinationCa": ca_bundle}},
    }


def matches(i: int) -> dict[str, Object]:
    """The ways to tell route number `i` from the others of its host."""
    return {
        "prefix": {"path": f"/p{i}"},
        "exact": {"path": f"/p{i}", "pathType": "Exact"},
        "regex": {"path": f"/p{i}/[a-z]+", "pathType": "Regex"},
        "header": {"match": {"methods": ["GET"], "headers": [{"name": "X-Site", "value": f"s{i}"}]}},
        "clients": {"path": f"/p{i}", "match": {"clients": ["127.0.0.0/8"]}, "denyMethods": ["PUT"]},
        "protected": {"path": f"/p{i}", "tls": {"termination": "Edge"}, **({"allowFrom": ["::1"]} if i % 2 else {})},
        "mixed": {"path": f"/p{i}", **({"tls": {"termination": "Edge"}} if i % 2 else {})},
        "namespaces": {"path": f"/p{i}", "namespace": f"team{i % 8}", "shareHost": True},
    }


def routes_of_one_host(match: str, numbers: range, target: str = "common") -> list[Object]:
    return [route(f"one{i}", "one.default.test", target, **matches(i)[match]) for i in numbers]
