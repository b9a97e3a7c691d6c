"""The addresses of a control plane: the configured ones, and those that a synchronous pair announces."""

from __future__ import annotations

import os
import re
from urllib.parse import urlsplit

from . import private
from .errors import warn
from .settings import Settings, on_loopback

MAX_STANDBYS = 8  # addresses that are taken from one answer or from the file
_URL = re.compile(r"(https?)://([\w.-]+|\[[0-9a-fA-F:.]+\]):(\d{1,5})", re.ASCII)


class Servers:
    """Knows where to look for the control plane. With ``save``, it updates the file of the settings."""

    def __init__(self, settings: Settings, save: bool) -> None:
        self._configured, self._file, self._save = settings.server.split(","), settings.standbys, save
        self._announced: list[str] = []
        self._private_data = settings.private_data
        self._last = ("", "")  # the latest announcement: its server and its header
        # A login on loopback is for a tunnel or a private cluster, unless it has the default address, as on a cluster's first machine.
        movable = settings.server.endswith("://127.0.0.1:7600") or not on_loopback(settings.server)
        movable = movable and any(s.startswith("https:") for s in [settings.server, *self._read()])
        self._pinned = bool(settings.trust.cluster)  # then TLS is accepted too, which --listen may have turned on since the login
        self.cluster = settings.trust.cluster if save and self._file and movable else ""  # set for a login that follows a move

    def discover(self) -> list[str]:
        """Returns the URLs on the local networks that claim to serve a login's cluster."""
        from . import _locate

        return self._verifiable(_locate.find(self.cluster)) if self.cluster else []

    def candidates(self, current: str) -> list[str]:
        """Returns the URLs to choose from, in order of preference."""
        if self._private_data and (restarted := private.address(self._private_data)):
            return list(dict.fromkeys([restarted, current]))
        return list(dict.fromkeys([current, *self._configured, *self._announced, *self._verifiable(self._read())]))

    def learn(self, server: str, header: str) -> None:
        """Replaces the announced URLs with those of an Entropy-Planes header, which is empty once the pair has ended."""
        if self._last == (server, header):
            return
        url, addresses = urlsplit(server), header.split()
        if url.scheme == "http" and not any(a.endswith(f":{url.port}") for a in addresses):
            addresses = []  # the port is forwarded, so these are the loopback addresses of another host
        servers = self._verifiable([f"{url.scheme}://{a}" for a in addresses])
        if server not in self._configured + servers:
            servers.append(server)  # a former standby that serves alone may not know its own address
        self._last, self._announced = (server, header), servers
        if self._save and self._file and servers != self._read():
            try:
                self._write(servers)
            except OSError as e:
                warn("cannot save the standby's address, so this login may not follow a failover: %s", e)

    def _verifiable(self, servers: list[str]) -> list[str]:
        """Returns the servers that must prove as much as the configured one. Plain HTTP only leads from loopback to loopback."""
        scheme, local = urlsplit(self._configured[0]).scheme, on_loopback(self._configured[0])
        schemes = (scheme, "https") if self._pinned else (scheme,)
        urls = [m[0] for m in map(_URL.fullmatch, servers[:MAX_STANDBYS]) if m and m[1] in schemes and int(m[3]) < 1 << 16]
        return [u for u in urls if (local if on_loopback(u) else u.startswith("https:"))]

    def _read(self) -> list[str]:
        try:
            with open(self._file, encoding="utf-8") as f:
                return f.read(1 << 16).split()
        except (OSError, UnicodeDecodeError):
            return []  # the configured address still works

    def _write(self, servers: list[str]) -> None:
        if not servers:
            os.remove(self._file)
            return
        import tempfile

        with tempfile.TemporaryDirectory(dir=os.path.dirname(self._file)) as directory:
            with open(os.path.join(directory, "servers"), "w", encoding="utf-8") as f:
                f.write("\n".join(servers) + "\n")
                f.flush()
                os.fsync(f.fileno())
            os.replace(f.name, self._file)
