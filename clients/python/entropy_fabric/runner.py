"""Runs the jobs of a JobPool: many, or in a fresh pool one. It is sent with every job, and imports only the standard library.

The call file has a line with the client's Python version, and then a pickle of its generation and the arguments of
``load``. Its parts, joined, are the pickles of the function and of each argument, which share one
memo. The result file is a pickle of one outcome for each call, until the first error.

Without a call file it serves calls from standard input; see the Go package poolcall.
"""

from __future__ import annotations

import sys

if __name__ == "__main__" and not getattr(sys.flags, "safe_path", False):
    del sys.path[0]  # the job's files must not hide the modules below

import io
import os
import pickle
import stat
import struct
import time
import types

TYPE_CHECKING = False  # importing typing would slow down every job
if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from typing import IO, Any, Callable

# The prefix "entropy-" keeps an input out of the identity of an actor's child.
DATA = "entropy-data-"
CALL, RESULT = "entropy-call.pickle", "entropy-result.pickle"
RAISED = "entropy-raised"  # this artifact tells the control plane that the call failed, although its job succeeds
INITIALIZER = "entropy-initializer.pickle"  # a call file
LARGE_CALL = DATA + "call"  # with reuse, a call file that is not inline
INLINE = 32 << 10  # bytes of the largest call or result that travels in the job's record
PROTOCOL = 4
MISMATCH = 78  # the exit code if the call cannot be loaded by this Python
RETRY = 70  # the exit code after an exception of the pool's retry_on
VERSION = f"{sys.implementation.name} {sys.version_info[0]}.{sys.version_info[1]}"


class Parts(io.RawIOBase):
    """Reads a sequence of parts, each content or the name of a file, without holding the files in memory."""

    def __init__(self, directory: str, parts: list[bytes | str]) -> None:
        self._rest = (open(os.path.join(directory, part), "rb") if isinstance(part, str) else io.BytesIO(part) for part in parts)
        self._current = next(self._rest, None)

    def readable(self) -> bool:
        """Is required by ``io.BufferedReader``."""
        return True

    def readinto(self, buffer: Any) -> int:
        """Reads from the first part that has bytes left."""
        while self._current:
            count = self._current.readinto(buffer)
            if count:
                return count
            self._current.close()
            self._current = next(self._rest, None)
        return 0


class Variables:
    """The interpreter's copy of the script's global variables and class attributes; see ``script``."""

    def __init__(self) -> None:
        self._generation = 0
        self.globals: dict[str, Any] = {}
        self.objects: dict[int, Any] = {}  # the first copy of each global's value, by its ID in the client
        self.classes: dict[type, set[str]] = {}  # the attributes that each had before it was filled

    def enter(self, generation: int) -> None:
        """Drops the variables of any other generation."""
        if generation == self._generation:
            return
        for cls, bare in self.classes.items():
            for name in vars(cls).keys() - bare:
                type.__delattr__(cls, name)
        _client_classes.clear()
        self._generation, self.globals, self.objects, self.classes = generation, {}, {}, {}


_script = Variables()
_client_classes: set[type] = set()  # those that a result need not define
_data_files: dict[Any, str] = {}  # the paths of those that are not among the inputs, by name


def make_function(make: Any, code: Any, module: dict[str, Any], *rest: Any) -> Any:
    """Creates a function of the script."""
    _script.globals.update(module)
    return make(code, _script.globals, *rest)


def fill_function(function: Any, state: Any) -> None:
    """Completes a function of the script, and assigns the global variables that the interpreter lacks."""
    fill, attributes, slots, ids = state
    values = slots["__globals__"]
    kept = {id(value): _script.objects.setdefault(ids[name], value) for name, value in values.items()}  # for aliases and sentinels
    slots["__globals__"] = {name: kept[id(value)] for name, value in values.items() if name not in _script.globals}
    fill(function, (attributes, slots))
    if function.__defaults__:
        function.__defaults__ = tuple(kept.get(id(value), value) for value in function.__defaults__)
    if function.__kwdefaults__:
        function.__kwdefaults__ = {name: kept.get(id(value), value) for name, value in function.__kwdefaults__.items()}


def fill_class(cls: type, state: Any) -> None:
    """Assigns the attributes of a class of the script, once in a generation."""
    fill, attributes, slots, whole_results = state
    if cls not in _script.classes:
        _script.classes[cls] = set(vars(cls))
        fill(cls, (attributes, slots))
    if not whole_results:
        _client_classes.add(cls)


def imported(module: str, name: str) -> Any:
    """Returns an attribute of a module."""
    return getattr(__import__(module, fromlist=[name]), name)


def cached(function: Any, parameters: dict[str, Any]) -> Any:
    """Wraps a function in ``functools.lru_cache``."""
    return imported("functools", "lru_cache")(**parameters)(function)


def read_only(array: Any) -> Any:
    """Makes a NumPy array refuse writes."""
    array.setflags(write=False)
    return array


def mapped_array(name: str, shape: tuple[int, ...], dtype: Any, order: str, writable: bool) -> Any:
    """Returns a data file as a NumPy array. Writes change only this copy."""
    import mmap  # most jobs need not load it

    with open(os.path.join(os.environ["ENTROPY_INPUT_DIR"], _data_files.get(name, name)), "rb") as file:
        memory = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY if writable else mmap.ACCESS_READ)
    return imported("numpy", "ndarray")(shape, dtype, memory, order=order)


class CallUnpickler(pickle.Unpickler):
    """Finds the functions above, although a worker may lack the package."""

    def find_class(self, module: str, name: str) -> Any:
        """Looks up this module's names here."""
        return globals()[name] if module.endswith("entropy_fabric.runner") else super().find_class(module, name)


def dumps(value: object) -> bytes:
    """Pickles a value as the call was: with cloudpickle if loading the call has imported it."""
    base, file = sys.modules.get("cloudpickle", pickle).Pickler, io.BytesIO()
    pickler = base(file, PROTOCOL)

    def reduce(obj: Any) -> Any:  # a class's attributes may hold the initializer's model or connection
        reduced = base.reducer_override(pickler, obj)
        return reduced[:2] if isinstance(obj, type) and obj in _client_classes else reduced

    if _client_classes:
        pickler.reducer_override = reduce
    try:
        pickler.dump(value)
    finally:
        pickler = None  # the cycle would keep the value in memory
    return file.getvalue()


def unhide(root: str, modules: list[str]) -> None:
    """Takes a directory off ``sys.path`` if it hides one of the modules. This process can still import its other ones."""
    from importlib.machinery import ModuleSpec, PathFinder  # most jobs need not load these
    from importlib.util import find_spec

    whole, at = sys.path[:], sys.path.index(root)
    origins = {name: spec.origin for name in modules if name not in sys.modules and (spec := find_spec(name))}
    sys.path[:] = [entry for entry in whole if entry != root]
    hidden = {name for name, origin in origins.items() if (spec := find_spec(name)) and spec.origin != origin}

    class Others:
        def find_spec(self, name: str, path: object = None, _target: object = None) -> ModuleSpec | None:
            if path is not None or name in hidden:
                return None
            place = next((i for i, entry in enumerate(sys.path) if entry in whole[at:]), len(sys.path))
            return PathFinder.find_spec(name, [*sys.path[:place], root, *sys.path[place:]])

    if hidden:
        sys.meta_path.insert(sys.meta_path.index(PathFinder), Others())
    else:
        sys.path[:] = whole  # a spawned process inherits the path, but no finder


_arranged: list[object] = []  # the arguments of arrange's last call


def arrange(own_cwd: bool, imports: list[list[str]], elsewhere: list[str]) -> None:
    """Arranges ``sys.path`` as the client has it."""
    if _arranged == [own_cwd, imports, elsewhere]:
        return
    _arranged[:] = own_cwd, imports, elsewhere
    inputs = os.environ["ENTROPY_INPUT_DIR"]
    root = inputs if own_cwd else os.getcwd()
    first, middle, last = ([os.path.normpath(os.path.join(root, name)) for name in names] for names in imports)
    at = next((i for i, entry in enumerate(sys.path) if entry == os.path.dirname(os.__file__)), 0)
    while at < len(sys.path) and os.path.basename(sys.path[at]) not in ("site-packages", "dist-packages"):
        at += 1
    sys.path[:] = [*([os.getcwd()] if own_cwd else []), *first, *sys.path[:at], *middle, *sys.path[at:], *last]
    if elsewhere:
        unhide(root, elsewhere)


def load(own_cwd: bool, imports: list[list[str]], elsewhere: list[str], signatures: list[tuple[int, list[str]]], order: list[int],
         parts: list[bytes | str]) -> tuple[Any, list[tuple[list[Any], dict[str, Any]]]]:
    """Returns the function and the arguments of each call."""
    arrange(own_cwd, imports, elsewhere)
    value = CallUnpickler(io.BufferedReader(Parts(os.environ["ENTROPY_INPUT_DIR"], parts))).load
    function, loaded = value(), {i: value() for i in order}
    rest = (loaded[i] for i in range(len(order)))
    return function, [([next(rest) for _ in range(count)], {key: next(rest) for key in keywords}) for count, keywords in signatures]


def failure(error: BaseException) -> tuple[bytes | None, str]:
    """Returns an exception, if it can be pickled, and its traceback."""
    import traceback  # most jobs need not load it

    frames = error.__traceback__
    text = "".join(traceback.format_exception(type(error), error, frames.tb_next if frames else None))
    sys.stderr.write(text)
    try:
        return dumps(error), text
    except Exception:  # the text still tells what happened
        return None, text


class ForkGuard:
    """A context that only its own process leaves. A forked child exits there, as at the end of a script."""

    def __enter__(self) -> None:
        self._pid = os.getpid()

    def __exit__(self, kind: Any, error: BaseException | None, frames: Any) -> None:
        if os.getpid() == self._pid:
            return
        code = error.code if isinstance(error, SystemExit) else error
        status = code & 0xFF if isinstance(code, int) else int(code is not None)
        try:
            if error is not None and code is not None and not isinstance(code, int):
                sys.excepthook(kind, error, frames)
            sys.stdout.flush()
            sys.stderr.flush()
        finally:
            os._exit(status)


class Notifications:
    """Reports changes in directories through Linux's inotify."""

    _EVENTS = 0x3CE  # IN_MODIFY, IN_ATTRIB, IN_CLOSE_WRITE, IN_MOVED_FROM, IN_MOVED_TO, IN_CREATE, IN_DELETE
    _HEADER = struct.Struct("iIII")

    def __init__(self) -> None:
        self._directories: dict[int, str] = {}
        try:
            import ctypes

            self._libc = ctypes.CDLL(None)
            self._fd = self._libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        except (ImportError, OSError, AttributeError):
            self._fd = -1

    def watch(self, directory: str) -> None:
        """Adds a directory, without its subdirectories. A failure ends all notifications."""
        if self._fd < 0:
            return
        if (watch := self._libc.inotify_add_watch(self._fd, os.fsencode(directory), self._EVENTS)) >= 0:
            self._directories[watch] = directory
        else:
            os.close(self._fd)
            self._fd = -1

    def changed(self) -> set[str] | None:
        """Returns the paths that may have changed since the last call, or None if any may have."""
        paths: set[str] = set()
        while self._fd >= 0:
            try:
                events = io.BytesIO(os.read(self._fd, 16 << 10))
            except BlockingIOError:
                return paths
            while header := events.read(self._HEADER.size):
                watch, _, _, size = self._HEADER.unpack(header)
                if watch not in self._directories:  # the queue has overflowed
                    return None
                if size:
                    paths.add(os.path.join(self._directories[watch], os.fsdecode(events.read(size).rstrip(b"\0"))))
                else:  # the directory was removed
                    del self._directories[watch]
        return None


class WorkingFiles:
    """Finds the files that each call writes in the working directory, which ends with the interpreter."""

    _TICK = 0.011  # seconds within which two writes may get the same timestamp

    def __init__(self, root: str) -> None:
        self._root, self._notifications = root, Notifications()
        self._stamps = dict(self._scan(root))

    def _scan(self, path: str) -> Iterator[tuple[str, object]]:
        try:
            info = os.lstat(path)
            if stat.S_ISREG(info.st_mode):
                yield path, (info.st_ino, info.st_size, info.st_ctime_ns)
            elif stat.S_ISDIR(info.st_mode) and not os.path.basename(path).startswith((".", "__pycache__")):
                self._notifications.watch(path)
                for name in os.listdir(path):
                    yield from self._scan(os.path.join(path, name))
        except (FileNotFoundError, NotADirectoryError, PermissionError):  # it was temporary, or is not the call's
            return

    def written(self) -> list[str]:
        """Returns the names of the files that have changed since the last call."""
        changed = self._notifications.changed()
        tops = {self._root} if changed is None else changed
        new = {path: stamp for top in tops for path, stamp in self._scan(top) if self._stamps.get(path) != stamp}
        if new:
            self._stamps.update(new)
            time.sleep(self._TICK)
        return sorted(os.path.relpath(path, self._root) for path in new)

    def keep(self, artifacts: str) -> str | None:
        """Copies the written files to the artifacts, and returns the name of one. Later calls may still need the originals."""
        names = self.written()
        if any(_is_taken(artifacts, name) for name in names):
            artifacts = os.path.join(artifacts, "entropy-workdir")
        for name in names:
            os.makedirs(os.path.dirname(target := os.path.join(artifacts, name)), exist_ok=True)
            try:
                with open(os.path.join(self._root, name), "rb") as source, open(target, "wb") as out:
                    while piece := source.read(1 << 20):
                        out.write(piece)
            except FileNotFoundError:  # a subprocess has removed it
                continue
        return names[0] if names else None


class LateCode:
    """Notices code that could still run after a call, and write files: threads, exit handlers and destructors."""

    # Packages whose late code only keeps up or frees resources. One that is missing here costs speed, but no file.
    _HARMLESS = {"PIL", "aiohttp", "anthropic", "astropy", "asyncpg", "certifi", "colorama", "dateutil", "entropy_fabric", "grpc", "h5py",
                 "httpx", "huggingface_hub", "jax", "jaxlib", "joblib", "llvmlite", "matplotlib", "numba", "numpy", "openai", "openpyxl",
                 "optree", "pandas", "polars", "psycopg", "psycopg_pool", "pyarrow", "pymongo", "redis", "scipy", "sqlalchemy", "torch",
                 "tqdm", "urllib3", "xarray"}
    _ENDING = 0.1  # seconds to wait for a thread, which may have been told to end

    def __init__(self) -> None:
        atexit: Any = __import__("atexit")
        self._registered: bool = atexit._ncallbacks() > ("logging" in sys.modules)  # as by a sitecustomize module
        finalize = imported("weakref", "finalize")
        atexit.register, finalize.__init__ = self._noting(atexit.register), self._noting(finalize.__init__)
        self._classes: list[type] = []  # those with a destructor that may write
        self._searched: object = None  # the interpreter's size when they were collected
        self._references = 0  # to those classes, when they last had no instance

    def any(self) -> bool:
        """Reports whether there is such code."""
        finalizers = getattr(sys.modules.get("multiprocessing.util"), "_finalizer_registry", ())
        return (self._has_threads() or self._registered or any(at_exit is not None for at_exit, _ in [*finalizers])
                or self._has_destructors())

    def _is_harmless(self, module: object) -> bool:
        """Reports whether a module, given by its name, is a part of Python or of one of those packages."""
        top = str(module).partition(".")[0]
        if top in self._HARMLESS or top in sys.builtin_module_names:
            return True
        file = str(getattr(sys.modules.get(top), "__file__", ""))
        return file.startswith(os.path.dirname(os.__file__) + os.sep) and "-packages/" not in file

    def _noting(self, register: Any) -> Any:
        def note(*args: Any, **keywords: Any) -> Any:
            self._registered |= not self._is_harmless(sys._getframe(1).f_globals.get("__name__"))
            return register(*args, **keywords)

        return note

    def _has_threads(self) -> bool:
        """Looks for threads. Those of the standard library count too, because they run their callers' code."""
        threading: Any = sys.modules.get("threading")
        for thread in threading.enumerate() if threading else ():
            module = getattr(getattr(thread, "_target", None) or type(thread), "__module__", None)
            is_harmless = thread.daemon and str(module).partition(".")[0] in self._HARMLESS
            if not is_harmless and not isinstance(thread, (threading._MainThread, threading._DummyThread)):
                if thread.ident:  # it has started
                    thread.join(self._ENDING)
                if thread.is_alive() or not thread.ident:
                    return True
        return False

    def _has_destructors(self) -> bool:
        """Looks for objects with ``__del__``. Each refers to its class, so only a changed count of references calls for a search."""
        size = len(sys.modules), len(_script.classes), len(object.__subclasses__())
        if size != self._searched:
            self._classes = [cls for cls in _classes_with_destructor() if not self._is_harmless(getattr(cls, "__module__", None))]
            self._searched, self._references = size, 0
        references = sum(map(sys.getrefcount, self._classes))
        if references == self._references:
            return False
        self._references, ids = references, set(map(id, self._classes))
        return any(id(type(found)) in ids for found in imported("gc", "get_objects")())


def _classes_with_destructor() -> list[type]:
    """Returns the classes that define or inherit ``__del__``."""
    found: dict[int, type] = {}
    rest: list[tuple[type, bool]] = [(object, False)]
    seen: set[tuple[int, bool]] = set()
    while rest:
        cls, inherits = rest.pop()
        if has := inherits or "__del__" in vars(cls):
            found[id(cls)] = cls
        if (id(cls), has) not in seen:
            seen.add((id(cls), has))
            rest += [(subclass, has) for subclass in type.__subclasses__(cls)]
    return [*found.values()]


class Leftovers:
    """Notices whether a call has left anything that an ordinary job would keep or wait for."""

    def __init__(self, workdir: str | None, home: str | None, artifacts: str) -> None:
        self._roots, self._home, self._notifications = [root for root in (workdir, home, artifacts) if root], home, Notifications()
        self._raised = os.path.join(artifacts, RAISED)
        self._stamps = self._scan(self._roots)
        self._fcntl = __import__("fcntl")
        self._late_code = LateCode()
        _adopt_orphans()
        self._inherited, self._outputs = self._writing(), _outputs()

    def _scan(self, paths: Iterable[str]) -> dict[str, object]:
        stamps: dict[str, object] = {}
        for path in paths:
            directory, name = os.path.split(path)
            if name == "__pycache__" or path == self._raised or directory == self._home and name.startswith("."):
                continue
            try:
                info = os.lstat(path)
                if not stat.S_ISDIR(info.st_mode):
                    stamps[path] = info.st_dev, info.st_ino, info.st_size, info.st_mode, info.st_mtime_ns
                    continue
                stamps[path] = info.st_mode
                self._notifications.watch(path)
                stamps.update(self._scan([os.path.join(path, name) for name in os.listdir(path)]))
            except (FileNotFoundError, NotADirectoryError, PermissionError):  # it was temporary, or is not the call's
                continue
        return stamps

    def begin(self) -> None:
        """Notes the outputs with which a call starts. Imports and the initializer may have changed them."""
        self._outputs = _outputs()

    def any(self) -> bool:
        """Reports whether the interpreter must exit, to complete the call or to spare the next one."""
        _flush_logs()
        _undo_implicit_logging(self._outputs)
        return (self._late_code.any() or has_subprocess()  # first, because a writer may end at any moment
                or bool(self._writing() - self._inherited) or self._changed() or self._outputs != _outputs() or _has_figures())

    def _writing(self) -> set[tuple[int, int]]:
        """Returns the files that are open for writing, whose changes may still be in a buffer."""
        files = set()
        for fd in map(int, os.listdir("/dev/fd")):
            try:
                info = os.fstat(fd)
                if stat.S_ISREG(info.st_mode) and info.st_nlink and self._fcntl.fcntl(fd, self._fcntl.F_GETFL) & os.O_ACCMODE:
                    files.add((info.st_dev, info.st_ino))
            except OSError:  # it is closed by now
                continue
        return files

    def _changed(self) -> bool:
        paths = self._notifications.changed()
        if paths is None:
            return self._scan(self._roots) != self._stamps
        now = self._scan(paths)
        return any(now.get(path) != self._stamps.get(path) for path in paths)


def _outputs() -> list[object]:
    """Returns where this process prints and logs."""
    return [sys.stdout, sys.stderr, *getattr(getattr(sys.modules.get("logging"), "root", None), "handlers", ())]


def _has_figures() -> bool:
    """Reports whether pyplot would draw the next plot over an earlier one."""
    return bool(getattr(sys.modules.get("matplotlib.pyplot"), "get_fignums", list)())


def _undo_implicit_logging(before: list[object]) -> None:
    """Removes the handler that a function such as ``logging.warning`` has added, and would add again."""
    logging: Any = sys.modules.get("logging")
    if logging and len(handlers := logging.root.handlers) == 1 and handlers[0] not in before and logging.root.level == logging.WARNING:
        if getattr(handlers[0], "stream", None) is sys.stderr and getattr(handlers[0].formatter, "_fmt", "") == logging.BASIC_FORMAT:
            handlers.clear()


def _flush_logs() -> None:
    """Writes the records that ``logging`` would write at the exit."""
    for reference in getattr(sys.modules.get("logging"), "_handlerList", [])[::-1]:
        if getattr(handler := reference(), "flushOnClose", handler):
            try:
                handler.flush()
            except (OSError, ValueError):  # its stream is closed
                continue


def has_subprocess() -> bool:
    """Reports whether this process has a child."""
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except (ChildProcessError, AttributeError):  # macOS has waitid since Python 3.13
        return False
    return True


def _adopt_orphans() -> None:
    """Makes a shell's background commands children of this process, where Linux allows it."""
    try:
        import ctypes

        ctypes.CDLL(None).prctl(36, *map(ctypes.c_ulong, (1, 0, 0, 0)))  # PR_SET_CHILD_SUBREAPER
    except (ImportError, OSError, AttributeError):
        return


def _is_taken(directory: str, name: str) -> bool:
    try:
        os.lstat(os.path.join(directory, name))
    except OSError as e:
        return not isinstance(e, FileNotFoundError)
    return True


def packages() -> dict[str, str]:
    """Returns the versions of the installed packages by their normalized names. It reads only the names of files."""
    found: dict[str, str] = {}
    for directory in sys.path:
        try:
            files = os.listdir(directory or ".")
        except (OSError, TypeError, ValueError):  # it may be a zip file, or missing
            continue
        for file in files:
            if file.endswith((".dist-info", ".egg-info")) and len(parts := file[: file.rindex(".")].split("-")) > 1:
                found.setdefault(parts[0].lower().replace("_", "-").replace(".", "-"), parts[1])
    return found


class Interpreter:
    """Runs call files, after the pool's initializer."""

    def __init__(self) -> None:
        self.artifacts = os.environ["ENTROPY_ARTIFACT_DIR"]
        self._initializer = os.path.join(os.environ["ENTROPY_INPUT_DIR"], INITIALIZER)
        self.initialized = not os.path.exists(self._initializer)
        self._reported = False
        self._loop: Any = None
        self.retries = False  # the last call has raised an exception of retry_on

    def report(self) -> dict[str, str] | None:
        """Returns the packages for the interpreter's first result, and later None."""
        reported, self._reported = self._reported, True
        return None if reported else packages()

    def _load(self, file: IO[bytes]) -> tuple[Any, Any]:
        """Returns a function and its calls."""
        version = file.readline().decode().strip()
        if version != VERSION:  # pickled code crashes other versions
            sys.stderr.write(f"the pool runs {version}, but this worker's {sys.executable} is {VERSION}\n")
            sys.stderr.flush()
            os._exit(MISMATCH)
        generation, *plan = pickle.load(file)
        _script.enter(generation)
        plan[-1][:] = [_data_files.get(part, part) for part in plan[-1]]
        return load(*plan)

    def _initialize(self) -> None:
        with open(self._initializer, "rb") as file:
            function, calls = self._load(file)
        with ForkGuard():
            self._finish(function(*calls[0][0]))
        self.initialized = True

    def _finish(self, value: Any) -> Any:
        """Runs the coroutine of an async function. All calls share one loop, as they share connections that are bound to it."""
        if not isinstance(value, types.CoroutineType):
            return value
        if self._loop is None:
            self._loop = imported("asyncio", "new_event_loop")()
        with imported("concurrent.futures", "ThreadPoolExecutor")() as threads:  # those of to_thread end with the call
            self._loop.set_default_executor(threads)
            return self._loop.run_until_complete(value)

    def has_tasks(self) -> bool:
        """Reports whether an async function has left a task that would continue during the next call."""
        return self._loop is not None and bool(imported("asyncio", "all_tasks")(self._loop))

    def run(self, file: IO[bytes]) -> tuple[list[bytes], object, float]:
        """Returns the results of the calls, the error after them, and the seconds that they took."""
        results: list[bytes] = []
        failed, began, retry_on = None, time.monotonic(), ()
        try:
            if not self.initialized:
                self._initialize()
            function, calls = self._load(file)
            if isinstance(function, tuple):
                function, retry_on = function
            began = time.monotonic()
            for args, keywords in calls:
                with ForkGuard():
                    value = self._finish(function(*args, **keywords))
                results.append(dumps(value))  # those before an error count
                del value  # it may be large
        except SystemExit as e:
            if e.code == 75:  # entropy_fabric.snooze
                raise
            failed = failure(e)
        except Exception as e:  # it belongs to the caller
            failed, self.retries = failure(e), isinstance(e, retry_on)
        if failed and not self.retries:
            with open(os.path.join(self.artifacts, RAISED), "wb"):
                pass
        return results, failed, time.monotonic() - began

    def save(self, outcome: object) -> None:
        """Writes the result file. If the call is to be retried, it then fails the attempt."""
        with open(os.path.join(self.artifacts, RESULT), "wb") as out:
            pickle.dump(outcome, out, PROTOCOL)
        if self.retries:
            sys.exit(RETRY)


class _Pieces(list):  # type: ignore[type-arg]
    """Collects a pickle without copying its large values."""

    def write(self, piece: Any, /) -> None:
        self.append(piece)


def copy(source: IO[bytes], target: IO[bytes], size: int) -> None:
    """Copies exactly so many bytes."""
    while size:
        piece = source.read(min(size, 1 << 20))
        if not piece:
            raise EOFError(f"{size} bytes of a file are missing")
        size -= target.write(piece)


def variable_setter() -> Callable[[str, str], None]:
    """Returns a function that sets an environment variable. It avoids ``os.environ``'s setenv(3), which never frees a value."""
    try:
        import ctypes

        libc, copies = ctypes.CDLL(None), vars(os.environ)["_data"]
        libc.calloc.restype, putenv = ctypes.POINTER(ctypes.c_char * 1024), libc.putenv
    except (ImportError, OSError, KeyError, AttributeError):
        return os.environ.__setitem__
    entries: dict[str, Any] = {}  # one for each variable; they must outlive Python's own memory

    def put(name: str, value: str) -> None:
        if name not in entries:
            entries[name] = libc.calloc(1, 1024)
        entries[name].contents.value, copies[name.encode()] = f"{name}={value}".encode(), value.encode()
        putenv(entries[name])

    return put


class Server(Interpreter):
    """Answers the requests of the worker's supervisor."""

    def __init__(self) -> None:
        super().__init__()
        self._requests, self._replies = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(0), "wb")
        with open(os.devnull, "rb") as null:
            os.dup2(null.fileno(), 0)
        os.environ["ENTROPY_INTERPRETER_ID"] = os.environ["ENTROPY_ASSIGNMENT_ID"]  # the supervisor finds subprocesses by it
        self._progress, self._cpu = os.environ["ENTROPY_PROGRESS"], (0, 0)
        self._start = os.getcwd()
        self._working: WorkingFiles | None = None
        self._leftovers: Leftovers | None = None
        # These are imported here because other jobs do not need them, and before the project can hide them.
        self._base64, self._json, self._resource, self._signal = map(__import__, ("base64", "json", "resource", "_signal"))
        self._setenv = variable_setter()
        self._inherited = self._resource.getrusage(self._resource.RUSAGE_SELF).ru_maxrss  # it may be the parent's peak

    def serve(self) -> None:
        """Runs calls until the supervisor closes the socket."""
        limit = int(os.environ.get("ENTROPY_POOL_CALLS", "0"))
        for count, line in enumerate(self._requests, 1):
            request = self._json.loads(line)
            if count == 1:
                self._watch(request.get("own_files", False))
            reply = self._call(request)
            for stream in (sys.__stdout__, sys.__stderr__):
                if stream and not stream.closed:
                    stream.flush()
            if os.access(self._progress, os.F_OK):
                os.remove(self._progress)
            self._reply({**reply, **self._usage(), "last": count == limit or not self.initialized})

    def _watch(self, own_files: bool) -> None:
        """Begins to look for the files that calls write."""
        workdir = self._start if os.path.exists(os.path.join(self._start, os.path.basename(__file__))) else None  # a pool's own cwd stays
        home = os.environ.get("HOME", "")
        if own_files:
            self._leftovers = Leftovers(workdir, home if home.endswith("/.home") else None, self.artifacts)  # only a temporary home is kept
        elif workdir:
            self._working = WorkingFiles(workdir)

    def _load(self, file: IO[bytes]) -> tuple[Any, Any]:
        loaded = super()._load(file)
        if self._leftovers:
            self._leftovers.begin()
        return loaded

    def _initialize(self) -> None:
        super()._initialize()
        if self._working:
            self._working.written()  # the initializer's files, such as a downloaded model, are no call's results
        self._start = os.getcwd()

    def _call(self, request: dict[str, Any]) -> dict[str, Any]:
        for name, key in (("ENTROPY_JOB_ID", "job"), ("ENTROPY_ASSIGNMENT_ID", "assignment"), ("ENTROPY_ATTEMPT", "attempt")):
            self._setenv(name, str(request[key]))
        if "files" in request:
            self._receive(request["files"])
        with io.BytesIO(self._base64.b64decode(request["call"])) if request["call"] else open(_data_files[LARGE_CALL], "rb") as file:
            outcome = (*self.run(file), self._working and self._working.keep(self.artifacts), self.report())
        if self.retries or self._leftovers and (self._leftovers.any() or self.has_tasks()):
            self.save(outcome)
            sys.exit(0)
        if self._leftovers:
            os.chdir(self._start)
            self._signal.alarm(0)  # it would interrupt a later call
        elif sum(map(len, outcome[0])) <= INLINE and len(result := pickle.dumps(outcome, PROTOCOL)) <= INLINE:
            return {"result": self._base64.b64encode(result).decode()}
        pieces = _Pieces()
        pickle.dump(outcome, pieces, PROTOCOL)
        return {"pieces": pieces}

    def _receive(self, files: list[dict[str, Any]]) -> None:
        """Replaces the data files. Those that the last call had too are not sent again."""
        paths = {file["name"]: os.path.join(os.path.dirname(self._progress), "." + DATA + file["sha256"]) for file in files}
        for path in {*_data_files.values()} - {*paths.values()}:
            os.remove(path)
        _data_files.clear()
        _data_files.update(paths)
        for file in files:
            if not file.get("kept"):
                with open(paths[file["name"]], "wb") as out:
                    copy(self._requests, out, file["size"])

    def _usage(self) -> dict[str, int]:
        own, children = map(self._resource.getrusage, (self._resource.RUSAGE_SELF, self._resource.RUSAGE_CHILDREN))
        before, self._cpu = self._cpu, (int((own.ru_utime + children.ru_utime) * 1e9), int((own.ru_stime + children.ru_stime) * 1e9))
        user, system = (max(0, now - then) for now, then in zip(self._cpu, before))
        peak = own.ru_maxrss if own.ru_maxrss > self._inherited else 0
        return {"user": user, "system": system, "max_rss": peak * (1 if sys.platform == "darwin" else 1024)}

    def _reply(self, reply: dict[str, Any]) -> None:
        """Sends a reply with the call's artifacts, and removes them."""
        tree = list(os.walk(self.artifacts, topdown=False))
        paths = [os.path.join(directory, name) for directory, _, names in tree for name in names]
        taken = os.path.join(self.artifacts, RESULT) if "pieces" in reply else ""
        sizes = {path: os.path.getsize(path) for path in paths if os.path.isfile(path) and path != taken}
        reply["files"] = [{"name": os.path.relpath(path, self.artifacts), "size": size} for path, size in sizes.items()]
        if pieces := reply.pop("pieces", ()):
            reply["files"].insert(0, {"name": RESULT, "size": sum(map(len, pieces))})
        self._replies.write(self._json.dumps(reply).encode() + b"\n")
        self._replies.writelines(pieces)
        for path, size in sizes.items():
            with open(path, "rb") as file:
                copy(file, self._replies, size)
        for path in paths:
            os.remove(path)
        for path in (os.path.join(directory, name) for directory, names, _ in tree for name in names):
            (os.remove if os.path.islink(path) else os.rmdir)(path)
        self._replies.flush()


def main() -> None:
    """Runs the job's call file, or serves calls if it has none."""
    call = os.path.join(os.environ["ENTROPY_INPUT_DIR"], CALL)
    if not os.path.exists(call):
        Server().serve()
        return
    interpreter = Interpreter()
    with open(call, "rb") as file:
        interpreter.save((*interpreter.run(file), None, interpreter.report()))


if __name__ == "__main__":
    main()
