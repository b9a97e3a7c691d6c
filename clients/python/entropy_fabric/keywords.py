"""The keywords that describe a job."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, TypedDict, Union

from .values import Amount, Duration, Moment

if TYPE_CHECKING:
    from .array import JobArray
    from .job import Job

Path = Union[str, "os.PathLike[str]"]
Word = Union[str, float, "os.PathLike[str]"]
Dependency = Union[str, "Job", "JobArray", Mapping[str, str]]


class JobKeywords(TypedDict, total=False):
    """The keywords of ``submit`` and ``map``: the keys of a job file (docs/jobs/job-files.md), and
    ``cpus``, ``gpus`` and ``mem`` for the resources that nearly every job names."""

    id: str  # without it one is made; the same ID never makes a second job
    idempotency_key: str  # instead of an ID: it is private to the submitter, or in an actor to that job
    name: str
    inputs: Path | Iterable[Path]  # files and directories to ship
    input_trees: Sequence[Mapping[str, Any]]  # directories that are stored already, as another job's spec has them
    project: Path  # a directory to ship and run in
    links: str | Mapping[str, str]  # "ship" or "keep" for links that leave the project, or either by path
    setup: Path | Mapping[str, Any]  # requirements.txt, uv.lock, environment.yml, a shell command, or {"command": …, "files": […]}
    input_from: Dependency | Iterable[Dependency] | Mapping[str, Dependency]  # jobs whose artifacts are inputs, optionally by directory
    artifacts: str | Iterable[str]  # patterns of files to keep
    artifacts_on: str  # "always" or "success"
    env: Mapping[str, Word]
    secrets: Mapping[str, str]  # variables, by the name of a secret or as file:/path at the worker
    cwd: Path
    cpus: float
    gpus: float
    mem: Amount
    gpu: str  # the model
    gpu_mem: Amount
    resources: Mapping[str, Amount]
    require: Mapping[str, Word]  # labels of the worker
    any_of: Sequence[Mapping[str, Any]]
    nodes: int | str | Mapping[str, Any]  # 4, "2-4", or a map as in a job file
    after: Dependency | Iterable[Dependency]
    hold: bool
    queue: str
    tenant: str
    priority: int
    preemptible: bool
    actor: bool  # it gets a token, children and a mailbox
    persistent: bool  # an actor that is held instead of failing
    restart_stuck: bool
    notify: str  # a target that an admin has defined
    notify_on: str  # "end" or "fail"
    concurrency_key: str
    labels: Mapping[str, Word]
    retry: Mapping[str, Any]
    run_timeout: Duration
    queue_timeout: Duration
    ack_timeout: Duration
    grace: Duration
    not_before: Moment
    not_after: Moment
    checkpoint: bool | Mapping[str, Any]
    disconnect: str | Mapping[str, Any]
    image: str
    handler: str
    payload: Any
