"""An executor, which runs the commands of actions using the protocol in docs/actions/writing-an-executor.md."""

from __future__ import annotations

import json
import logging
import os
import queue
import signal
import threading
import time
import uuid
from datetime import datetime, timezone
from typing import Any, Callable, Dict, List, Mapping, Optional, Sequence, TypeVar, Union, overload

from . import settings
from .errors import Failure, InvalidRequest, Rejected
from .lossless import coded_error
from .nats import Message, Nats
from .spool import Spool
from .task import Command, Stopped, Task, since
from .values import plain, seconds

log = logging.getLogger("entropy_fabric")

Handler = TypeVar("Handler", bound=Callable[..., Any])
Record = Dict[str, Any]  # of the spool: order, request and, once there is one, result

FOREVER = float("inf")
LAST_WORDS = 5.0  # seconds that reports may take after a stop; what was not answered is sent at the next start


class Executor:
    """Carries out commands of actions::

        executor = Executor("ops-1", token_file="ops-1.token")

        @executor.command
        def restart_printer(task, printer: str):
            "turns a printer off and on"
            ...

        executor.run()

    What is done may be done more than once, when a process dies in the middle: pass
    ``task.action_id`` on as an idempotency key where you can. The outcome is recorded once.
    """

    def __init__(self, name: str, *, url: Union[str, Sequence[str], None] = None, token: Optional[str] = None, token_file: Optional[settings.File] = None,
                 ca_file: Optional[settings.File] = None, spool: Optional[settings.File] = None, slots: int = 1) -> None:
        """``name`` is the token's name. ``url`` is the NATS address that ``entropy up`` prints; it
        defaults to NATS_URL, then to this host. With several addresses, as a list or separated by commas,
        the executor uses the next when one fails. A remote server is verified with the control plane's
        ca.pem, from ``ca_file`` or ENTROPY_CA_FILE. ``spool`` is a directory for this executor alone.
        ``slots`` is the number of handlers that run at once, each in its own thread."""
        self.name, self._slots = name, slots
        ticket = settings.token_of(token, token_file)
        self._spool = Spool(os.fspath(spool) if spool else os.path.join(settings.data_dir(os.environ), "executors", name))
        url = url or os.environ.get("NATS_URL") or "nats://127.0.0.1:4222"
        url = url if isinstance(url, str) else ",".join(url)
        self._nats = Nats(url, name, ticket, settings.trust_of(url, ticket, ca_file))
        self._commands: Dict[str, Command] = {}
        self._orders: Dict[str, "queue.Queue[Message]"] = {}
        self._verdicts: Dict[str, "queue.Queue[Dict[str, Any]]"] = {}  # by report
        self._tasks: Dict[str, Task] = {}  # by attempt
        self._boot, self._sent, self._lock = uuid.uuid4().hex, 0, threading.Lock()
        self._closing, self._closed_at = threading.Event(), FOREVER
        self.resend = 1.0, 30.0  # seconds after which a report without an answer is sent again, at first and at most

    @overload
    def command(self, handler: Handler) -> Handler: ...

    @overload
    def command(self, handler: Optional[str] = None, *, dry_run: bool = False) -> Callable[[Handler], Handler]: ...

    def command(self, handler: Union[Callable[..., Any], str, None] = None, *, dry_run: bool = False) -> Any:
        """Registers a function as the handler of a command, by default the command with the
        function's name. It receives a Task and the action's arguments as keywords, and returns a
        JSON-serializable value. With ``dry_run`` it must check ``task.dry_run``. Its docstring and
        parameters are shown to users who request actions."""
        if callable(handler):
            return self._handle(handler.__name__, handler, dry_run)
        return lambda function: self._handle(handler or function.__name__, function, dry_run)

    def _handle(self, name: str, function: Handler, dry_run: bool) -> Handler:
        if name in self._commands:
            raise InvalidRequest("the command %s has two handlers" % name, code="invalid")
        self._commands[name] = Command(name, function, dry_run)
        return function

    def run(self) -> None:
        """Serves until ``stop``, Ctrl-C or SIGTERM, and returns when the running handlers have finished.
        Raises NotAllowed if the token is rejected."""
        self._nats.subscribe("actions.verdict." + self.name, self._judge)
        for command in self._commands:
            # An order comes under its own subject: only the subscription tells what it answers.
            self._orders[command] = queue.Queue()
            self._nats.subscribe("%s.orders.%s" % (self._nats.inbox, command), self._orders[command].put)
        before = signal.signal(signal.SIGTERM, lambda *_: self.stop()) if threading.current_thread() is threading.main_thread() else None
        threads = [threading.Thread(target=f, name="entropy-executor", daemon=True) for f in [self._announce, self._resume] + [self._serve] * self._slots]
        self._nats.start()
        try:
            for t in threads:
                t.start()
            while any(t.is_alive() for t in threads[2:]):
                try:
                    self._check()
                    time.sleep(0.05)
                except KeyboardInterrupt:
                    self.stop()
            threads[1].join(LAST_WORDS)
            self._check()
        finally:
            self.stop()
            self._nats.close()
            if before is not None:
                signal.signal(signal.SIGTERM, before)

    def stop(self) -> None:
        """Stops accepting orders, and asks the running handlers to stop."""
        if not self._closing.is_set():
            self._closed_at = time.monotonic()
            self._closing.set()
        for task in list(self._tasks.values()):
            task.stop("stopped")

    def _check(self) -> None:
        if self._nats.failed:
            raise self._nats.failed

    # Reports, and what the control plane says to them.

    def _judge(self, message: Message) -> None:
        verdict = json.loads(message.data)
        waiting = self._verdicts.get(verdict.get("report"))
        if waiting is not None:
            waiting.put(verdict)
        task = self._tasks.get(verdict.get("attempt_id"))
        if task is not None:
            if verdict.get("cancel"):
                task.stop("canceled")
            elif verdict.get("verdict") == "superseded":
                task.stop("superseded")

    def _event(self, kind: str, order: Mapping[str, Any], request: Mapping[str, Any], attrs: Mapping[str, Any]) -> Dict[str, Any]:
        """Returns a report on an attempt."""
        event = {"id": str(uuid.uuid4()), "ts": datetime.now(timezone.utc).isoformat(), "event_type": kind, "entity_id": request.get("entity_id", ""),
                 "causation_id": request.get("id", ""), "source": {"system": "executor", "ns": {"executor": self.name}}, "schema": 1,
                 "attrs": {"action_id": order["action_id"], "attempt_id": order["attempt_id"], "executor": self.name, **attrs}}
        event.update({key: request[key] for key in ("correlation_id", "tags") if key in request})
        return event

    def _subject(self, kind: str) -> str:
        ends = kind in ("action.succeeded", "action.failed", "action.canceled")
        return "actions.%s.%s" % ("result" if ends else "progress", self.name)

    def _tell(self, event: Mapping[str, Any], until: float = FOREVER, over: Callable[[], bool] = lambda: False) -> Optional[Dict[str, Any]]:
        """Repeats a report until there is a verdict, and returns it; None when the time was over first."""
        answer = self._verdicts[event["id"]] = queue.Queue()
        data, pause = json.dumps(event).encode(), self.resend[0]
        try:
            while True:
                with self._lock:
                    self._sent += 1
                    number = self._sent
                try:
                    self._nats.publish(self._subject(event["event_type"]), data, self._nats.inbox + ".ack", {"Nats-Msg-Id": "%s:%s.%d" % (event["id"], self._boot, number)})
                except OSError:
                    pass
                again, connections = time.monotonic() + pause, self._nats.connections
                while time.monotonic() < again and self._nats.connections == connections:
                    if time.monotonic() >= until or over() or self._nats.failed:
                        return None
                    try:
                        return answer.get(timeout=0.05)
                    except queue.Empty:
                        pass
                pause = min(2 * pause, self.resend[1])
        finally:
            del self._verdicts[event["id"]]

    def _announce(self) -> None:
        """Says what the documented commands do, so that wrong arguments reach nobody."""
        commands = [c.described() for c in self._commands.values() if c.handler.__doc__]
        if commands:
            self._tell({"id": str(uuid.uuid4()), "event_type": "executor.announced", "attrs": {"commands": commands}}, over=self._closing.is_set)

    def _resume(self) -> None:
        """Reports what an earlier process has left."""
        for record in self._spool.records():
            if "result" not in record:
                record["result"] = self._event("action.failed", record["order"], record["request"], {
                    "error": "the executor exited while the attempt was running", "kind": "executor_lost"})
            self._deliver(record)

    def _deliver(self, record: Record) -> None:
        """Reports a result until it is answered, and forgets it."""
        if self._tell(record["result"], over=lambda: time.monotonic() > self._closed_at + LAST_WORDS) is not None:
            self._spool.forget(record["order"]["attempt_id"])

    # Orders.

    def _serve(self) -> None:
        """Takes one order after the other."""
        while not self._closing.is_set() and not self._nats.failed:
            for command in self._commands.values():
                if self._closing.is_set() or not self._nats.up.wait(0.2):
                    break
                try:
                    self._pull(command, 5 if len(self._commands) == 1 else 0.2)
                except OSError as e:  # the order comes again
                    log.warning("%s: %s", command.name, e)
                    self._closing.wait(1)

    def _pull(self, command: Command, wait: float) -> None:
        """Asks for one order and waits for it. One that comes later is taken next time."""
        orders, connections = self._orders[command.name], self._nats.connections
        if orders.empty():
            body = {"batch": 1, "expires": int(wait * 1e9)}
            self._nats.publish("$JS.API.CONSUMER.MSG.NEXT.ACTIONS_ORDERS.exec-" + command.name, json.dumps(body).encode(), "%s.orders.%s" % (self._nats.inbox, command.name))
        end = time.monotonic() + wait + 0.3
        while True:
            try:
                message = orders.get(timeout=0.1)
                break
            except queue.Empty:
                if self._closing.is_set() or time.monotonic() > end or self._nats.connections != connections:
                    return
        if not message.status:
            self._take(command, message)
        elif message.status in ("409", "503"):  # not now; 404 and 408 mean none
            self._closing.wait(1)

    def _take(self, command: Command, message: Message) -> None:
        """Asks whether an order is this executor's, and carries it out if it is."""
        try:
            request = json.loads(message.data)
            order = request.pop("attrs")
            if order["command"] != command.name or not order["attempt_id"] or not order["action_id"]:
                raise ValueError("another executor owns the attempt")
        except (ValueError, KeyError, TypeError, AttributeError) as e:
            self._nats.publish(message.reply, b"+TERM not understood: " + str(e).encode())
            return
        if self._closing.is_set():
            self._nats.publish(message.reply, b"-NAK")
            return
        if self._spool.has(order["attempt_id"]):
            self._nats.publish(message.reply, b"+ACK")
            return
        judged = threading.Event()
        threading.Thread(target=self._hold, args=(message.reply, judged), daemon=True).start()
        try:
            verdict = self._tell(self._event("action.accepted", order, request, {}), message.at + order["remaining_ms"] / 1000)
        finally:
            judged.set()
        self._nats.request(message.reply, b"+ACK", 5)  # without an answer it will come again, and be known
        if verdict is None:
            self._end(order, request, "action.failed", {"error": "no verdict came within the TTL", "kind": "expired"})
        elif verdict["verdict"] == "accepted":
            self._carry_out(command, order, request, bool(verdict.get("cancel")))

    def _hold(self, reply: str, judged: threading.Event) -> None:
        """Keeps NATS from giving the order to another."""
        while not judged.wait(10):
            try:
                self._nats.publish(reply, b"+WPI")
            except OSError:
                pass

    def _carry_out(self, command: Command, order: Mapping[str, Any], request: Mapping[str, Any], canceled: bool) -> None:
        attempt = order["attempt_id"]
        self._spool.put(attempt, {"order": order, "request": request})
        task = self._tasks[attempt] = Task(order, request)
        if canceled or self._closing.is_set():
            task.stop("canceled" if canceled else "stopped")
        over, begin = threading.Event(), time.monotonic()
        started = threading.Thread(target=self._tell, args=(self._event("action.started", order, request, {}), FOREVER, over.is_set), daemon=True)
        alive = threading.Thread(target=self._heartbeat, args=(task, over), daemon=True)
        started.start()
        alive.start()
        kind, attrs = outcome(command, task)
        attrs["duration_ms"] = since(begin)
        started.join(2)  # the journal tells the story in order
        over.set()
        alive.join()
        del self._tasks[attempt]
        self._end(order, request, kind, attrs)

    def _heartbeat(self, task: Task, over: threading.Event) -> None:
        """Says that the work goes on, and what it has to tell, until it is over its time."""
        every = min((task.order.get("heartbeat_ms") or 30000) / 3000, 10)
        end = time.monotonic() + (task.order["timeout_ms"] / 1000 if task.order.get("timeout_ms") else FOREVER)
        due = time.monotonic() + every
        while not over.wait(0.05):
            if time.monotonic() >= end:
                task.stop("timeout")
                return
            if time.monotonic() >= due or task.news.is_set():
                due = time.monotonic() + every
                event = self._event("action.progress", task.order, task.envelope, task.report())
                try:
                    self._nats.publish(self._subject("action.progress"), json.dumps(event).encode())
                except OSError:
                    pass

    def _end(self, order: Mapping[str, Any], request: Mapping[str, Any], kind: str, attrs: Mapping[str, Any]) -> None:
        record = {"order": order, "request": request, "result": self._event(kind, order, request, attrs)}
        self._spool.put(order["attempt_id"], record)
        self._deliver(record)


def outcome(command: Command, task: Task) -> "tuple[str, Dict[str, Any]]":
    """Runs a handler, and returns how the attempt has ended."""
    try:
        return "action.succeeded", {"result": json.loads(json.dumps(command.run(task), default=plain, allow_nan=False))}
    except Stopped as e:
        if task.why == "canceled":
            return "action.canceled", {"message": str(e)}
        return "action.failed", {"error": str(e), "kind": "timeout" if task.why == "timeout" else "executor_stopped"}
    except Rejected as e:
        coded = coded_error(e)
        return "action.failed", {"error": coded["message"], "kind": e.code[:64], "final": True, "result": coded.get("details")}
    except Failure as e:
        attrs = {"error": e.message[:1000], "kind": e.code, "final": e.final}
        if e.retry_after is not None:
            attrs["retry_after_ms"] = int(seconds(e.retry_after) * 1000)
        return "action.failed", attrs
    except Exception as e:  # a handler that is broken must not end the executor
        log.exception("the handler of %s is broken", command.name)
        return "action.failed", {"error": repr(e)[:1000], "kind": "panic"}
