"""Where the control plane is, and which token to show to it: as the command line finds them."""

from __future__ import annotations

import ipaddress
import json
import os
from typing import Mapping, NamedTuple, Optional, Union
from urllib.parse import urlsplit

from . import private
from .errors import InvalidRequest, NotAllowed
from .trust import Ticket, Trust, read_token

DEFAULT_SERVER = "https://127.0.0.1:7600"

File = Union[str, "os.PathLike[str]"]


class Settings(NamedTuple):
    """How one control plane is reached."""

    server: str  # its URL, without a slash at the end; those of standbys follow after commas
    ticket: Ticket
    trust: Trust
    standbys: str = ""  # the file that lists the URLs of a pair, for a login or an actor
    private_data: str = ""  # the data directory of a private cluster, whose port changes with each start


def find(server: Optional[str] = None, token: Optional[str] = None, token_file: Optional[File] = None,
         ca_file: Optional[File] = None, environ: Mapping[str, str] = os.environ) -> Settings:
    """Finds what is not given in the environment, in what ``entropy login`` has kept, and
    in the data directory of a control plane on this host, in this order. If that is a private
    cluster that has stopped, it is started again."""
    data, kept = data_dir(environ), _login(environ)
    is_private = not (server or token or token_file) and private.resume(data, _config_dir(environ), environ)
    local = _read(os.path.join(data, "control.url")) or DEFAULT_SERVER
    server = server or environ.get("ENTROPY_SERVER") or kept.get("server") or local
    ticket = _token(server, token, token_file, environ, kept, data, local)
    trust = trust_of(server, ticket, ca_file, environ)
    standbys = _standbys_file(server, ticket, kept, environ)
    return Settings(",".join(_url(s.strip(), trust.pinned) for s in server.split(",")), ticket, trust, standbys, data if is_private else "")


def _standbys_file(server: str, ticket: Ticket, kept: Mapping[str, str], environ: Mapping[str, str]) -> str:
    """Returns the list of servers that an actor gets from its worker, or that a login shares with the command line."""
    if ticket.secret.startswith("ent_job_") and environ.get("ENTROPY_PROGRESS"):
        return os.path.join(os.path.dirname(environ["ENTROPY_PROGRESS"]), "entropy.servers")
    if kept.get("server") != server or not kept.get("token", "").endswith(ticket.secret):
        return ""
    import hashlib

    return os.path.join(_config_dir(environ), "login-%s.servers" % hashlib.sha256((server + " " + kept["token"]).encode()).hexdigest()[:16])


def trust_of(server: str, ticket: Ticket, ca_file: Optional[File], environ: Mapping[str, str] = os.environ) -> Trust:
    """Returns what a server has to prove: by the token, by the authorities in the file that is
    named, or by that of a control plane on this host."""
    ca_file = ca_file or environ.get("ENTROPY_CA_FILE") or None
    own = os.path.join(data_dir(environ), "ca.pem")
    if not ca_file and not ticket.pin and on_loopback(server) and os.path.exists(own):
        ca_file = own
    return Trust(ticket, ca_file)


def _token(server: str, token: Optional[str], token_file: Optional[File], environ: Mapping[str, str],
           kept: Mapping[str, str], data: str, local: str) -> Ticket:
    given = _given(token, token_file, environ)
    if given:
        return given
    if kept.get("token") and kept.get("server") == server:
        return read_token(kept["token"], "the credentials saved by entropy login")
    # The admin token of a control plane on this host is shown to a server on this host only.
    if server != local and not on_loopback(server):
        raise NotAllowed("no token found for %s" % server, "sign in with `entropy login`, or set ENTROPY_TOKEN_FILE", "unauthorized")
    file = os.path.join(data, "admin.token")
    text = _read(file)
    if not text:
        raise NotAllowed("no token found for %s" % server,
                         "%s does not exist: sign in to your cluster with `entropy login https://HOST:7600`, start one with `entropy up`, "
                         "or set ENTROPY_TOKEN_FILE" % file, "unauthorized")
    return read_token(text, file)


def token_of(token: Optional[str], token_file: Optional[File], environ: Mapping[str, str] = os.environ) -> Ticket:
    """Returns the token that is given, or named in the environment."""
    given = _given(token, token_file, environ)
    if not given:
        raise NotAllowed("no token found", "pass token_file, or set ENTROPY_TOKEN_FILE", "unauthorized")
    return given


def _given(token: Optional[str], token_file: Optional[File], environ: Mapping[str, str]) -> Optional[Ticket]:
    if token:
        return read_token(token)
    if token_file is None and environ.get("ENTROPY_TOKEN", "").strip():
        return read_token(environ["ENTROPY_TOKEN"], "ENTROPY_TOKEN")
    token_file = token_file or environ.get("ENTROPY_TOKEN_FILE")
    if not token_file:
        return None
    try:
        with open(token_file, encoding="utf-8-sig") as f:
            return read_token(f.read(8192), str(token_file))
    except (OSError, UnicodeDecodeError) as e:
        raise InvalidRequest("the token file cannot be read: %s" % e, "set ENTROPY_TOKEN_FILE or token_file to a readable file", "invalid") from None


def data_dir(environ: Mapping[str, str]) -> str:
    """Returns the data directory that is used when none is named."""
    state = environ.get("XDG_STATE_HOME", "")
    if os.path.isabs(state):
        return os.path.join(state, "entropy")
    if hasattr(os, "geteuid") and os.geteuid() == 0:
        return "/var/lib/entropy"
    return os.path.join(environ.get("HOME") or os.path.expanduser("~"), ".local", "state", "entropy")


def _config_dir(environ: Mapping[str, str]) -> str:
    config = environ.get("XDG_CONFIG_HOME", "")
    if not os.path.isabs(config):
        config = os.path.join(environ.get("HOME") or os.path.expanduser("~"), ".config")
    return os.path.join(config, "entropy")


def _login(environ: Mapping[str, str]) -> Mapping[str, str]:
    file = os.path.join(_config_dir(environ), "login.json")
    text = _read(file)
    try:
        kept = json.loads(text or "{}")
        if isinstance(kept, dict):
            return kept
    except ValueError:
        pass
    raise InvalidRequest("%s cannot be used" % file, "sign in again: entropy login SERVER", "invalid")


def _read(file: str) -> str:
    """Returns what is in a file, or "" when it is not there."""
    try:
        with open(file, encoding="utf-8") as f:
            return f.read(1 << 16).strip()
    except FileNotFoundError:
        return ""
    except (OSError, UnicodeDecodeError) as e:
        raise NotAllowed("%s cannot be read: %s" % (file, e), "set ENTROPY_SERVER and ENTROPY_TOKEN_FILE", "forbidden") from None


def on_loopback(server: str) -> bool:
    """Whether a URL names this host by its loopback address. Of several, each has to."""
    if "," in server:
        return all(on_loopback(s.strip()) for s in server.split(","))
    try:
        host = urlsplit(server if "://" in server else "//" + server).hostname or ""
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def _url(server: str, pinned: bool) -> str:
    """Reads the address of a control plane. One that could give a secret away is refused."""
    if "://" not in server:
        server = ("http://" if on_loopback(server) else "https://") + server
    try:
        url = urlsplit(server)
        good = url.scheme in ("http", "https") and url.hostname and (url.port is None or url.port > 0) and not (url.username or url.query or url.fragment)
    except ValueError:
        good = False
    if not good:
        raise InvalidRequest("%r is not the address of a control plane" % server, "use an address such as http://127.0.0.1:7600 or https://HOST:7600", "invalid")
    if url.scheme == "http" and pinned and not on_loopback(server):
        raise InvalidRequest("refusing to send a secret to %s over plain HTTP: TLS is required to verify the control plane" % server,
                             "write https:// in ENTROPY_SERVER", "invalid")
    return server.rstrip("/")
