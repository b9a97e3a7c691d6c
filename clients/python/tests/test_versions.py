"""Behavior that depends on the version of Python."""

import pathlib
import subprocess
import sys
import tempfile
import unittest
from typing import Any
from unittest import mock

from fabric import entropy_fabric

from entropy_fabric.task import Command


def python(program: str, path: pathlib.Path, seed: int = 0) -> bytes:
    """Runs a program that sees only the standard library and one directory or archive."""
    env = {"PYTHONPATH": str(path), "PYTHONHASHSEED": str(seed)}
    return subprocess.check_output([sys.executable, "-SBc", program], env=env, cwd="/")


def bundle(imports: str, seed: int) -> bytes:
    program = f"import sys, {imports}; from entropy_fabric import bundle; sys.stdout.buffer.write(bundle._archive())"
    return python(program, pathlib.Path(entropy_fabric.__file__).resolve().parents[1], seed)


class Versions(unittest.TestCase):
    def test_the_shipped_library_is_reproducible_bytecode(self) -> None:
        archive = bundle("os", seed=1)
        self.assertTrue(archive == bundle("asyncio, entropy_fabric.pool", seed=2), "the archives differ")
        with tempfile.TemporaryDirectory() as home:
            file = pathlib.Path(home, "library.zip")
            file.write_bytes(archive)
            self.assertIn(b"library.zip/entropy_fabric/pool.pyc", python("from entropy_fabric import pool; print(pool.__file__)", file))

    @unittest.skipIf(sys.version_info < (3, 14), "annotations are evaluated at once")
    def test_a_handler_may_name_a_type_that_is_not_imported(self) -> None:
        names: dict[str, Any] = {}
        exec("def double(task: Task, n: int): return 2 * n", names)
        command = Command("double", names["double"], dry_run=False)
        self.assertEqual(command.described()["args"]["properties"], {"n": {"type": "integer"}})
        self.assertEqual(command.run(mock.Mock(dry_run=False, args={"n": 21})), 42)
