"""How a control plane proves itself before it is sent a secret.

A token that the fabric has made names the cluster and the key of its authority:

    ent1.<cluster id>.<SHA-256 of the authority's public key>.<credential>

Only a server whose certificate that authority vouches for, and which names the
cluster, is sent the credential. Its address does not matter: it may move.
"""

from __future__ import annotations

import os
import re
import socket
import ssl
import sys
import threading
from typing import Callable, Iterable, List, NamedTuple, Optional

from .errors import InvalidRequest, NotAllowed


class Ticket(NamedTuple):
    """What a token says beside its secret."""

    secret: str
    cluster: str = ""
    pin: str = ""  # SHA-256 of the authority's public key, in hex; "" when the server proves nothing


def read_token(text: str, where: str = "the token") -> Ticket:
    """Reads the text of a token. An error repeats nothing of it."""
    text = text.strip()
    if not text or not text.isascii() or not text.isprintable() or " " in text or len(text) > 4096:
        raise InvalidRequest("%s does not contain a token" % where, "a token is the single line printed by `entropy user add` or `entropy token create`", "invalid")
    if not text.startswith("ent1."):
        return Ticket(text)
    parts = text.split(".", 3)
    if len(parts) < 4 or not parts[3] or not re.fullmatch("-|[0-9a-f]{64}", parts[2]):
        raise InvalidRequest("%s is truncated or damaged" % where, "copy the whole token again", "invalid")
    return Ticket(parts[3], parts[1], parts[2].strip("-"))


def _element(der: bytes, at: int) -> "tuple[int, int]":
    """Returns where the content of the DER element at a place begins and ends."""
    size, begin = der[at + 1], at + 2
    if size & 0x80:
        begin += size & 0x7F
        size = int.from_bytes(der[at + 2:begin], "big")
    return begin, begin + size


def key_of(certificate: bytes) -> str:
    """Returns the SHA-256 of the public key (SubjectPublicKeyInfo) of a certificate in DER."""
    at, _ = _element(certificate, 0)
    at, _ = _element(certificate, at)
    if certificate[at] == 0xA0:  # the version
        at = _element(certificate, at)[1]
    for _ in range(5):  # serial number, algorithm, issuer, validity, subject
        at = _element(certificate, at)[1]
    import hashlib

    return hashlib.sha256(certificate[at:_element(certificate, at)[1]]).hexdigest()


def _chain(sock: ssl.SSLSocket) -> List[bytes]:
    """Returns the certificates that a server has shown, in DER; none where Python cannot tell."""
    get = getattr(sock, "get_unverified_chain", None) or getattr(getattr(sock, "_sslobj", None), "get_unverified_chain", None)
    chain: Iterable = (get() if get else None) or []
    return [c if isinstance(c, bytes) else c.public_bytes(2) for c in chain]  # 2: DER


def _record_chain(context: ssl.SSLContext) -> List[bytes]:
    """Returns a list that a handshake fills with the server's certificates. Python 3.9 shows them only to its debugging hook."""
    chain: List[bytes] = []

    def record(_connection: object, direction: str, _version: int, content: int, kind: int, message: bytes) -> None:
        if (direction, content, kind) != ("read", 22, 11):  # the handshake's Certificate message in TLS 1.3
            return
        at = 8  # after the header, the empty request context and the length of the list
        while at < len(message):
            end = at + 3 + int.from_bytes(message[at:at + 3], "big")
            chain.append(message[at + 3:end])
            at = end + 2 + int.from_bytes(message[end:end + 2], "big")  # skip its extensions

    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context._msg_callback = record  # type: ignore[attr-defined]
    return chain


class Trust:
    """Makes TLS connections to one control plane, and to no other server."""

    def __init__(self, ticket: Ticket = Ticket(""), ca_file: "str | os.PathLike[str] | None" = None) -> None:
        self._ticket, self._lock = ticket, threading.Lock()
        self._authority: Optional[bytes] = None  # its certificate, once it was seen
        self._roots, self.ca_file = "", ca_file
        if ca_file:
            try:
                with open(ca_file, encoding="ascii") as f:
                    self._roots = f.read()
                roots = [ssl.PEM_cert_to_DER_cert(c) for c in re.findall("-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", self._roots, re.S)]
            except (OSError, ValueError) as e:
                raise InvalidRequest("the CA file cannot be used: %s" % e, "specify a PEM file, such as the control plane's ca.pem", "invalid") from None
            if not roots:
                raise InvalidRequest("%s contains no certificate" % ca_file, "specify a PEM file, such as the control plane's ca.pem", "invalid")
            self._authority = next((c for c in roots if key_of(c) == ticket.pin), None)

    @property
    def pinned(self) -> bool:
        """Whether the token says who may receive it."""
        return bool(self._ticket.pin)

    @property
    def cluster(self) -> str:
        """The cluster whose identity every server must prove, or "" if host names are verified instead."""
        return self._ticket.cluster if self.pinned and (self._authority or not self._roots) else ""

    def wrap(self, dial: Callable[[], socket.socket], host: str) -> ssl.SSLSocket:
        """Connects, and returns the connection once the server has proved itself."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        if not self.pinned or self._roots and not self._authority:
            if self._roots:
                context.load_verify_locations(cadata=self._roots)
            else:
                context.load_default_certs()
            return _handshake(context, dial(), host)
        with self._lock:
            authority = self._authority = self._authority or self._find(dial, host)
        context.check_hostname = False  # the certificate names the cluster: a control plane may move
        context.load_verify_locations(cadata=authority)
        sock = _handshake(context, dial(), host)
        names = (sock.getpeercert() or {}).get("subjectAltName", ())
        if ("URI", "entropy://%s/control-plane" % self._ticket.cluster) not in names:
            sock.close()
            raise _stranger(host, "its certificate does not belong to the control plane of cluster " + self._ticket.cluster)
        return sock

    def _find(self, dial: Callable[[], socket.socket], host: str) -> bytes:
        """Asks the server for its certificates, and returns that of the pinned authority. No secret is sent."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        recorded = _record_chain(context) if sys.version_info < (3, 10) else []
        with _handshake(context, dial(), host) as sock:
            chain = recorded or _chain(sock)
        if not chain:
            raise NotAllowed("this version of Python cannot verify the certificate of %s with the token" % host,
                             "set ENTROPY_CA_FILE to a copy of the control plane's ca.pem, or use Python 3.10 or newer", "forbidden")
        for certificate in chain:
            if key_of(certificate) == self._ticket.pin:
                return certificate
        raise _stranger(host, "no certificate of the server has the pinned key")


def _handshake(context: ssl.SSLContext, sock: socket.socket, host: str) -> ssl.SSLSocket:
    try:
        return context.wrap_socket(sock, server_hostname=host)
    except BaseException:
        sock.close()
        raise


def _stranger(host: str, why: str) -> NotAllowed:
    return NotAllowed("%s is not the control plane that the token is for; no secret was sent: %s" % (host, why),
                      "check the address; if the control plane was recreated, get a new token from it", "forbidden")
