"""What a job is: from keywords to the submission that the API reads."""

from __future__ import annotations

import os
import posixpath
import re
import shlex
from typing import Any, Dict, Iterable, List, Mapping, Optional, Tuple

from .attempt import STABLE
from .content import Blob
from .errors import InvalidRequest
from .inputs import Shipment
from .keywords import JobKeywords, Word
from .lossless import MAX_ARGUMENTS, snapshot
from .values import amount, memory, moment, seconds, word

_plain = "name artifacts_on queue tenant priority preemptible actor persistent restart_stuck notify notify_on concurrency_key gpu image handler".split()
_durations = "run_timeout queue_timeout ack_timeout grace".split()
_moments = "not_before not_after".split()
_shorthands = {"cpus": "cpu", "gpus": "gpu", "mem": "mem"}


def retry_policy(value: Any) -> Dict[str, Any]:
    """Returns a copy of the keyword ``retry``."""
    if isinstance(value, (int, str)):
        raise TypeError('retry takes a mapping, such as {"max_attempts": 3}, not %r' % (value,))
    return dict(value or {})


def submission(command: Optional[Iterable[Word]], job: Mapping[str, Any], placeholder: Optional[str] = None) -> Tuple[Dict[str, Any], List[Blob]]:
    """Returns the submission of a job, and the files that it ships. Placeholder is what
    stands for an array's items in its command."""
    for key in job:
        if key not in JobKeywords.__annotations__:
            import difflib

            near = difflib.get_close_matches(key, JobKeywords.__annotations__, 1)
            raise TypeError("unknown job keyword %r%s" % (key, "; did you mean %s?" % near[0] if near else ""))
    job = {k: v for k, v in job.items() if v is not None}
    spec: Dict[str, Any] = {k: job[k] for k in _plain if k in job}
    spec.update({k: seconds(job[k]) for k in _durations if k in job})
    spec.update({k: moment(job[k]) for k in _moments if k in job})
    for key in ("env", "secrets", "labels", "require"):
        if job.get(key):
            spec[key] = {word(k): word(v) for k, v in job[key].items()}
    if "payload" in job:
        spec["payload"] = snapshot("payload", job["payload"], MAX_ARGUMENTS)
    if "cwd" in job:
        spec["cwd"] = os.fspath(job["cwd"])
    if "artifacts" in job:
        spec["artifacts"] = [word(a) for a in _several(job["artifacts"])]
    if "gpu_mem" in job:
        spec["gpu_mem"] = memory(job["gpu_mem"], "gpu_mem")
    if "retry" in job:
        spec["retry"] = retry_policy(job["retry"])
    _resources(spec, job)
    if "any_of" in job:
        spec["any_of"] = [_need(need) for need in job["any_of"]]
    if job.get("checkpoint") not in (None, False):
        spec["checkpoint"] = {} if job["checkpoint"] is True else dict(job["checkpoint"])
    if "disconnect" in job:
        spec["disconnect"] = {"worker": job["disconnect"]} if isinstance(job["disconnect"], str) else dict(job["disconnect"])
    if "nodes" in job:
        spec["nodes"] = dict(job["nodes"]) if isinstance(job["nodes"], Mapping) else job["nodes"]
        spec.setdefault("disconnect", {}).setdefault("worker", "stop")
    if "input_trees" in job:
        spec["input_trees"] = [dict(tree) for tree in job["input_trees"]]
    if "after" in job:
        spec["after"] = [_dependency(d) for d in _several(job["after"])]
    if "input_from" in job:
        spec["after"] = spec.get("after", []) + _sources(job["input_from"])
    files = Shipment(_several(job.get("inputs", ())), job.get("project"), job.get("links"))
    if "setup" in job:
        spec["setup"] = setup_of(job["setup"])
        _ship_setup(spec["setup"], files)
    if command is not None:
        spec["command"] = _words(command)
        _ship_command(spec, files, placeholder)
    blobs = files.describe(spec)
    body: Dict[str, Any] = {"spec": spec}
    if job.get("hold"):
        body["hold"] = True
    if "idempotency_key" in job:
        body["idempotency_key"] = word(job["idempotency_key"])
    if any(k in job for k in _moments):  # a duration gives another time in each attempt
        body[STABLE] = {k: str(job[k]) for k in _moments if k in job}
    return body, blobs


def _several(value: Any) -> Iterable[Any]:
    """One thing, or several."""
    one = isinstance(value, (str, os.PathLike, Mapping)) or hasattr(value, "id")
    return [value] if one else value


def _resources(spec: Dict[str, Any], job: Mapping[str, Any]) -> None:
    resources = dict(job.get("resources") or {})
    for key, name in _shorthands.items():
        if key in job:
            if name in resources:
                raise InvalidRequest("%s and resources[%r] are both given" % (key, name), "remove one of them", "invalid")
            resources[name] = job[key]
    resources = {name: memory(n, name) if name == "mem" else amount(n) for name, n in resources.items() if n != 0}
    if resources:
        spec["resources"] = resources


def _need(need: Mapping[str, Any]) -> Dict[str, Any]:
    """Reads one of several ways in which a job can be satisfied."""
    read: Dict[str, Any] = {k: v for k, v in need.items() if k not in (*_shorthands, "resources")}
    _resources(read, need)
    return read


def _dependency(d: Any) -> Dict[str, str]:
    """Reads what must end first: a job, "ID", "ID:end", "ID:failure", or a map."""
    if isinstance(d, Mapping):
        return dict(d)
    job, _, on = (d if isinstance(d, str) else d.id).partition(":")
    return {"job": job, "on": on} if on else {"job": job}


def _sources(sources: Any) -> List[Dict[str, str]]:
    """Reads the jobs whose results are inputs. Without a directory, "into" is ".", and the client looks up the job's name."""
    if isinstance(sources, Mapping):
        return [{**_dependency(job), "into": word(directory)} for directory, job in sources.items()]
    found = []
    for source in _several(sources):
        directory, _, job = source.rpartition("=") if isinstance(source, str) else ("", "", source)
        found.append({"into": directory or ".", **_dependency(job)})
    return found


def setup_of(setup: Any) -> Dict[str, Any]:
    """Reads a setup: a command, a file that has a recipe, or a map."""
    if not isinstance(setup, Mapping):
        return {"command": word(setup)}
    return {k: [posixpath.normpath(word(f)) for f in _several(v)] if k == "files" else word(v) for k, v in setup.items()}


def _ship_setup(setup: Dict[str, Any], files: Shipment) -> None:
    """Makes sure that the job has the files of its setup. Without a project, those of the current directory become inputs."""
    command = setup.get("command", "").strip()
    required = list(setup.get("files", ()))
    if re.fullmatch(r"(\S*/)?([\w.-]*requirements[\w.-]*\.txt|uv\.lock|environment[\w.-]*\.ya?ml)", command):
        required.append(posixpath.normpath(command))
        if posixpath.basename(command) == "uv.lock":
            required.append(posixpath.normpath(posixpath.join(command, "..", "pyproject.toml")))
    optional = [command]
    if command in ("uv.lock", "pyproject.toml"):
        optional += ["uv.lock", "uv.toml", ".python-version"]
    if re.fullmatch(r"[\w.-][\w./-]*\.(txt|lock|ya?ml|toml)", command):  # the worker recognizes it by its content
        required.append(posixpath.normpath(command))
    for name in required + optional + [posixpath.normpath(w) for w in re.findall(r"[^\s\"';&|<>()=]+", command)]:
        if files.has(name):
            continue
        if not files.project and "/" not in name and (os.path.isfile(name) or name in required and os.path.isdir(name)):
            files.add(name)
        elif name in required:
            files.refuse_excluded(name)
            raise InvalidRequest("the setup needs %s, which is neither in the project nor an input" % name, "correct the path", "invalid")


def changes(changed: Mapping[str, Any]) -> Tuple[Dict[str, Any], List[Blob]]:
    """Returns the changes of a retry, and the content that it ships."""
    allowed = ("cpus", "gpus", "mem", "resources", "gpu", "gpu_mem", "run_timeout", "env", "project", "links", "setup")
    for key in changed:
        if key not in allowed:
            raise TypeError("a retry cannot change %r, only %s" % (key, ", ".join(allowed)))
    body, blobs = submission(None, {k: v for k, v in changed.items() if k != "setup"})
    if changed.get("setup"):
        body["spec"]["setup"] = setup_of(changed["setup"])
    return body["spec"], blobs


def _words(command: Iterable[Word]) -> List[str]:
    if isinstance(command, (str, bytes)):
        text = command if isinstance(command, str) else command.decode("utf-8", "replace")
        try:
            words = shlex.split(text)
        except ValueError:
            words = [text]
        raise InvalidRequest("the command must be a list of arguments, not a string: it is run without a shell",
                             "write %r, or [\"sh\", \"-c\", …] for a shell" % words, "invalid")
    return [word(w) for w in command]


_interpreters = re.compile(r"(sh|bash|dash|zsh|ksh|python[0-9.]*|perl|ruby|Rscript|julia|node|lua|php)")


def _ship_command(spec: Dict[str, Any], files: Shipment, placeholder: Optional[str]) -> None:
    """Sees to it that the job finds its program. It begins in a fresh directory, so a program
    of this machine, as in ./train, is shipped; a script that was forgotten is named."""
    command = spec["command"]
    if not command or spec.get("cwd") or os.path.isabs(command[0]) or placeholder and placeholder in command[0]:
        return
    results = {d.get("into") for d in spec.get("after", ())}
    if "/" in command[0]:
        name = posixpath.normpath(command[0])
        if files.has(name, executable=True) or name.split("/")[0] in results:
            return
        files.refuse_excluded(name)
        if not os.path.isfile(command[0]):
            if spec.get("image") or "." in results:
                return  # a program of the image, or among the results of another job
            raise InvalidRequest("the command %s is neither a local file nor an input, and a job starts in an empty directory" % command[0],
                                 "correct the path, use its absolute path on the workers, or set cwd", "invalid")
        name = posixpath.basename(name)
        if files.has(name):
            raise InvalidRequest("the command %s and the input %s would have the same path in the job" % (command[0], name), "rename one of them", "invalid")
        files.add(command[0])
        files.has(name, executable=True)
        command[0] = "./" + name
        return
    if len(command) < 2 or spec.get("image") or not _interpreters.fullmatch(command[0]):
        return
    script = command[1]
    if not script or script[0] == "-" or os.path.isabs(script) or files.has(posixpath.normpath(script)):
        return
    files.refuse_excluded(script)
    if not os.path.isfile(script):
        return
    name = posixpath.basename(script)
    if files.has(name):
        raise InvalidRequest("the job sees the input %s as %s, in its working directory" % (script, name), "write [%r, %r, …]" % (command[0], name), "invalid")
    raise InvalidRequest("%s is not an input, and a job starts in an empty directory, so %s would not find it" % (script, command[0]),
                         "ship it: inputs=[%r]" % script, "invalid")
