"""Requests to one control plane over HTTP, repeated while it is away."""

from __future__ import annotations

import http.client
import json
import os
import socket
import ssl
import threading
import time
from typing import IO, Any, Callable, Dict, Iterator, List, Mapping, Optional, Union
from urllib.parse import quote, urlencode, urlsplit

from . import attempt, compress
from .errors import EntropyError, InvalidRequest, NotFound, OutcomeUnknown, Unavailable, error_of, warn
from .servers import Servers
from .settings import Settings, on_loopback
from .values import plain

LEVEL = 2  # core.Level of this release
REQUEST_TIMEOUT = 30.0  # seconds that a call may take that neither waits nor moves files
STALL_TIMEOUT = 120.0  # seconds that a transfer may make no progress
MAX_WAIT = 60.0  # seconds that one call may ask the server to wait
FIRST_CONTACT = 5.0  # seconds that a control plane which never answered is tried for
PAUSES = 0.1, 3.0  # seconds before the first repetition, and at most
LOCATE = 5.0, 0.25  # seconds to wait for the first of several servers, and then for the others
KEEP_IDLE = 16  # connections

_IDENTITY = {"User-Agent": "entropy-python", "Entropy-Api-Level": str(LEVEL)}
_UPGRADE = "the control plane runs an older release than this client, which may be the cause; upgrade the control plane"


class _Connection(http.client.HTTPConnection):
    """A connection that notices within seconds that its server is gone."""

    def __init__(self, settings: Settings, server: str) -> None:
        url = urlsplit(server)
        self.server, self.prefix = server, url.path
        super().__init__(url.hostname or "", url.port or (443 if url.scheme == "https" else 80), timeout=REQUEST_TIMEOUT, blocksize=1 << 18)
        self._trust, self._secure = settings.trust, url.scheme == "https"

    def connect(self) -> None:
        self.sock = self._trust.wrap(self._dial, self.host) if self._secure else self._dial()
        self.ends = compress.ends_of(self.sock)

    def _dial(self) -> socket.socket:
        sock = socket.create_connection((self.host, self.port), timeout=5)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in (("TCP_KEEPIDLE", 3), ("TCP_KEEPINTVL", 1), ("TCP_KEEPCNT", 4)):
            if hasattr(socket, name):
                sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        return sock


class Transport:
    """Makes calls. It is safe for use by several threads, and after a fork."""

    def __init__(self, settings: Settings, patience: float) -> None:
        self._patience = patience
        self.actor = settings.ticket.secret.startswith("ent_job_")  # whether the token is a job's
        if self.actor:  # its calls wait until the attempt is reattached or superseded
            self._patience = float("inf")
        self._lock = threading.Lock()
        self._idle: List[_Connection] = []
        self._owner = os.getpid()  # of the idle connections
        self._epoch = 0  # the highest that was seen
        self._met = False  # whether the control plane has ever answered
        self.compresses = False  # whether the last response showed that compression pays
        self.servers, self.server, self._settings = settings.server, settings.server.split(",")[0], settings
        self._known = Servers(settings, save=not self.actor)
        self._located = False  # whether a server was chosen, and no call has failed since

    def environment(self) -> Dict[str, str]:
        """Returns the variables that give the command line this address and these credentials."""
        ticket, ca_file = self._settings.ticket, self._settings.trust.ca_file
        token = "ent1.%s.%s.%s" % (ticket.cluster, ticket.pin or "-", ticket.secret) if ticket.cluster or ticket.pin else ticket.secret
        servers = dict.fromkeys([self.server, *self.servers.split(",")])
        return {"ENTROPY_SERVER": ",".join(servers), "ENTROPY_TOKEN": token, **({"ENTROPY_CA_FILE": os.fspath(ca_file)} if ca_file else {})}

    def call(self, method: str, path: str, body: Any = None, query: Optional[Mapping[str, Any]] = None,
             wait: float = 0, patience: Optional[float] = None, extra: Optional[Mapping[str, str]] = None) -> Any:
        """Makes a call whose repetition is harmless, and returns its answer. While the control
        plane is away the call is repeated for up to ``patience`` seconds."""
        data = None if body is None else encode(body)
        limit = REQUEST_TIMEOUT + wait + len(data or b"") / 65536
        headers = {"Content-Type": "application/json"} if data is not None else {}
        headers.update(extra or {})

        def once() -> Any:
            with self.open(method, path, data, query, headers, limit) as answer:
                text = answer.read()
            try:
                return _decode(text) if text else None
            except ValueError:
                raise OutcomeUnknown("cannot parse the response from %s to %s %s" % (self.server, method, path),
                                     "check that the client and the control plane run compatible releases", "unknown") from None

        return self.repeat(once, patience)

    def repeat(self, once: Callable[[], Any], patience: Optional[float] = None, progress: Callable[[], int] = lambda: 0) -> Any:
        """Calls once, and again while the control plane is away. A try that raises progress resets the time limit."""
        pause, since, unknown, furthest = PAUSES[0], 0.0, None, 0
        while True:
            try:
                answer = once()
            except Unavailable as e:
                if isinstance(e, OutcomeUnknown):
                    unknown = e
                limit = self._patience if patience is None else patience
                if not self._met and not self.actor:
                    limit = min(limit, FIRST_CONTACT)
                now = time.monotonic()
                if progress() > furthest:
                    pause, since, furthest = PAUSES[0], 0.0, progress()
                if not since:
                    since = now
                    if limit > FIRST_CONTACT:
                        warn("no response, retrying: %s", e.message)
                if now - since + pause > limit:
                    raise unknown or e  # what came after it does not make it known
                time.sleep(pause * (0.5 + os.urandom(1)[0] / 510))
                pause = min(2 * pause, PAUSES[1])
            else:
                if since:
                    warn("%s is responding again", self.server)
                return answer

    def open(self, method: str, path: str, body: Union[bytes, IO[bytes], Iterator[bytes], None] = None, query: Optional[Mapping[str, Any]] = None,
             headers: Optional[Mapping[str, str]] = None, timeout: float = STALL_TIMEOUT) -> "Answer":
        """Sends one request once. The caller closes the answer."""
        if not self._located:
            self._locate()
        try:
            return self._send(method, path, body, query, headers, timeout)
        except Unavailable:
            self._located = False
            raise

    def _locate(self) -> None:
        """Moves to the server with the highest epoch. Stays when none answers."""
        servers = self._known.candidates(self.server)
        if len(servers) > 1 or self._known.cluster:
            self.server = self._newest(servers) or self._newest(self._known.discover()) or self.server
            self.close()
        self._located = True

    def _newest(self, servers: List[str]) -> str:
        """Returns the first server with the highest epoch, or "" if none answers."""
        import queue

        answers: "queue.Queue[tuple[int, str]]" = queue.Queue()
        for server in servers:
            threading.Thread(target=lambda s: answers.put((self._epoch_at(s), s)), args=(server,), daemon=True).start()
        epochs, least, wait = dict.fromkeys(servers, 0), max(self._epoch, 1), LOCATE[0]
        for _ in servers:
            try:
                epoch, server = answers.get(timeout=wait)
            except queue.Empty:
                break
            if epoch >= least:
                epochs[server], wait = epoch, LOCATE[1]
        return max((s for s in servers if epochs[s]), key=lambda s: epochs[s], default="")

    def _epoch_at(self, server: str) -> int:
        """Asks a server for its epoch, without the credential; 0 when it gives none."""
        connection = _Connection(self._settings, server)
        try:
            connection.request("GET", connection.prefix + "/healthz", headers=_IDENTITY)
            with connection.getresponse() as response:
                return int(response.getheader("Entropy-Epoch") or 0)
        except (OSError, http.client.HTTPException, ValueError, EntropyError):
            return 0
        finally:
            connection.close()

    def _send(self, method: str, target: str, body: Union[bytes, IO[bytes], Iterator[bytes], None], query: Optional[Mapping[str, Any]],
              headers: Optional[Mapping[str, str]], timeout: float) -> "Answer":
        if query:
            target += "?" + urlencode([(k, v) for k, v in query.items() if v not in (None, "")], doseq=True)
        head: Dict[str, str] = {"Authorization": "Bearer " + self._settings.ticket.secret, **_IDENTITY, **(headers or {})}
        if ((method == "POST" and target == "/v1/jobs") or target.startswith("/v1/resolve?")) and attempt.name():
            head["Entropy-Parent"] = attempt.name()
        if self._epoch:
            head["Entropy-Epoch"] = str(self._epoch)
        while True:
            connection, kept = self._take()
            connection.timeout = timeout
            sent = False
            try:
                if connection.sock is None:
                    connection.connect()
                connection.sock.settimeout(timeout)
                sent = True
                try:
                    connection.request(method, connection.prefix + target, body, head)
                except (BrokenPipeError, ConnectionResetError):
                    pass  # it may have answered before it had all
                answer = Answer(self, connection, connection.getresponse())
            except (OSError, http.client.HTTPException) as e:
                connection.close()
                if kept and isinstance(e, (ConnectionError, http.client.BadStatusLine)) and not (hasattr(body, "read") or isinstance(body, Iterator)):
                    continue  # it was closed while nobody used it
                raise self._explain(e, sent, method != "GET") from e
            except BaseException:
                connection.close()
                if not sent:  # another server may have the address now
                    self._located = False
                raise
            try:
                self._check(answer, method, target)
            except BaseException:
                answer.close()
                raise
            self.compresses = compress.link_pays(answer.response, connection.ends)
            if answer.response.getheader("Entropy-Position") and connection.server == self.server:  # it has accepted the credential
                self._known.learn(connection.server, answer.response.getheader("Entropy-Planes") or "")
            return answer

    def _take(self) -> "tuple[_Connection, bool]":
        """Returns a connection, and whether it has been used before."""
        with self._lock:
            if self._owner != os.getpid():
                self._idle, self._owner = [], os.getpid()
            if self._idle:
                return self._idle.pop(), True
        return _Connection(self._settings, self.server), False

    def give_back(self, connection: _Connection) -> None:
        """Keeps a connection for the next call."""
        with self._lock:
            if len(self._idle) < KEEP_IDLE and self._owner == os.getpid() and connection.server == self.server:
                self._idle.append(connection)
                return
        connection.close()

    def close(self) -> None:
        """Closes the connections that no call is using."""
        with self._lock:
            idle, self._idle = self._idle, []
        for connection in idle:
            connection.close()

    __del__ = close

    def _check(self, answer: "Answer", method: str, target: str) -> None:
        """Raises what an answer means that is not a good one of this control plane."""
        response = answer.response
        if not response.getheader("Entropy-Api"):
            if 502 <= response.status <= 504:
                raise error_of("unavailable" if method == "GET" else "unknown", "a proxy in front of %s answered %d" % (self.server, response.status),
                               "check the proxy, and that the control plane is running")
            hint = "check ENTROPY_SERVER: the control plane listens on port 7600 by default"
            if response.status == 400 and b"HTTPS server" in response.read1(512):  # the server may then reset the connection
                hint = "use https:// in ENTROPY_SERVER"
                if self._settings.trust.pinned and on_loopback(self.server):  # --listen has turned TLS on; the next try uses it
                    self.server = self.server.replace("http://", "https://", 1)
            raise Unavailable("%s is not an Entropy control plane: it answered %d" % (self.server, response.status), hint, "unavailable")
        epoch = int(response.getheader("Entropy-Epoch") or 0)
        if epoch and epoch < self._epoch:
            raise Unavailable("the control plane at %s was superseded by a promoted or restored one" % self.server, "set ENTROPY_SERVER to the newer one", "unavailable")
        self._epoch, self._met = max(epoch, self._epoch), True
        if response.status < 300:
            return
        try:
            problem = json.loads(answer.read(1 << 18))
            error = error_of(problem["code"], problem["detail"], problem.get("hint", ""))
        except (ValueError, KeyError, TypeError):
            error = EntropyError("the control plane answered %d" % response.status, "see its log")
        older = int(response.getheader("Entropy-Api-Level") or 0) < LEVEL
        if older and (error.code == "invalid" or isinstance(error, NotFound) and self._lacks_route(target)):
            error = error_of(error.code, error.message, "; ".join(filter(None, [error.hint, _UPGRADE])))
        raise error

    def _lacks_route(self, target: str) -> bool:
        """Tells an unknown route from a missing job or other object. A control plane answers OPTIONS with 405 for a known path."""
        connection = _Connection(self._settings, self.server)
        try:
            connection.request("OPTIONS", connection.prefix + target, headers=_IDENTITY)
            with connection.getresponse() as response:
                return response.status == 404
        except (OSError, http.client.HTTPException, EntropyError):
            return False
        finally:
            connection.close()

    def _explain(self, e: Exception, sent: bool, changes: bool) -> EntropyError:
        """Says in words what stopped a request. With changes, one that was sent may have been carried out."""
        why = getattr(e, "verify_message", "") or getattr(e, "strerror", "") or str(e) or type(e).__name__
        if isinstance(e, ssl.SSLCertVerificationError):
            return error_of("forbidden", "the certificate of %s is not trusted: %s" % (self.server, why),
                            "set ENTROPY_CA_FILE to the control plane's ca.pem, or check this host's clock")
        what, hint = "cannot reach the control plane at %s: %s" % (self.server, why), "start it with `entropy up`, or set ENTROPY_SERVER"
        if isinstance(e, ssl.SSLError):
            what = "the TLS handshake with %s failed: %s" % (self.server, why)
            hint = "check that the control plane is running, and that no other program has its port; if it runs with --insecure, use http:// in ENTROPY_SERVER"
        elif isinstance(e, http.client.HTTPException) and not isinstance(e, http.client.RemoteDisconnected):
            what, hint = "%s does not speak HTTP" % self.server, "check the port: the control plane listens on 7600 by default"
        elif sent:
            what, hint = "lost the connection to %s: %s" % (self.server, why), "check the network and the control plane's log"
        if sent and changes:
            return OutcomeUnknown(what + "; the request may or may not have taken effect", "check the current state, or repeat the request", "unknown")
        return Unavailable(what, hint, "unavailable")


class Answer:
    """The answer to one request. Its connection is kept when all of it was read."""

    def __init__(self, transport: Transport, connection: _Connection, response: http.client.HTTPResponse) -> None:
        self._transport, self._connection, self.response = transport, connection, response
        self._body = compress.Decoder(response) if response.getheader("Content-Encoding") == compress.ENCODING else response

    def read(self, size: Optional[int] = None) -> bytes:
        """Reads from the body."""
        try:
            return self._body.read(size)
        except (OSError, http.client.HTTPException) as e:
            raise OutcomeUnknown("lost the connection to %s in the middle of a response: %s" % (self._transport.server, e or type(e).__name__), "repeat it", "unknown") from e

    def close(self) -> None:
        """Ends the answer, read or not."""
        if self.response.isclosed() and not self.response.will_close:
            self._transport.give_back(self._connection)
        else:
            self._connection.close()
        self.response.close()

    def __enter__(self) -> "Answer":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def route(pattern: str, *names: str) -> str:
    """Puts names into a path, each in the place of ``{}``."""
    for name in names:
        if not isinstance(name, str) or name in ("", ".", ".."):
            raise InvalidRequest("%r is not a valid ID" % (name,), "check the ID", "invalid")
    return pattern.format(*(quote(name, safe="") for name in names))


def encode(body: Any) -> bytes:
    """Writes a body as JSON."""
    try:
        return json.dumps(body, ensure_ascii=False, allow_nan=False, default=plain).encode("utf-8")
    except (TypeError, ValueError) as e:  # UnicodeEncodeError is one
        raise InvalidRequest("cannot encode the request as JSON: %s" % e, "use text in UTF-8, finite numbers, lists and dicts", "invalid") from None


def _decode(text: bytes) -> Any:
    """Reads a response. One long integer in a user's value must not make it unreadable."""
    try:
        return json.loads(text)
    except ValueError:  # int refuses more than 4,300 digits
        from decimal import Decimal

        return json.loads(text, parse_int=lambda digits: int(Decimal(digits)))
