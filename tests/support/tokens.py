"""Signing keys, and JWTs with any content."""

import base64
import hmac

from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa

from support.auth import SECRET

RSA = rsa.generate_private_key(65537, 2048)
EC = ec.generate_private_key(ec.SECP256R1())
ED25519, ED448 = ed25519.Ed25519PrivateKey.generate(), ed448.Ed448PrivateKey.generate()


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def sign(text):
    return text + "." + encode(hmac.digest(SECRET.encode(), text.encode(), "sha256"))


def token(claims="", header='{"alg":"HS256"}', expiry="4000000000"):
    """Signs JSON text as it is, which no library does."""
    payload = '{"exp":%s%s}' % (expiry, claims and "," + claims)
    return sign(".".join(encode(part.encode(errors="surrogateescape")) for part in (header, payload)))
