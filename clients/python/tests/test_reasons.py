"""The client recognizes the texts of earlier releases."""

from __future__ import annotations

import unittest

import fabric  # noqa: F401  puts the package on the path

from entropy_fabric import reasons


class Reasons(unittest.TestCase):
    def test_routine_notes(self) -> None:
        for note, routine in {
            "member 1: its packages (0123abcd, part 1 of 2): numpy=2.0": True,
            "its start was delayed because the worker was out of a resource": True,
            "the job's copy is not at /d, because the worker cannot mount": True,
            "warning: the job's copy is not at /d, because the worker cannot mount": False,
            "the last checkpoint was not saved": False,
        }.items():
            self.assertEqual(reasons.is_routine(note), routine, note)
            self.assertEqual(reasons.lists_packages(note), "numpy" in note, note)

    def test_incomplete_output(self) -> None:
        note = "standard error was not stored completely: the disk is full"
        self.assertTrue(reasons.output_not_stored(note, "stderr"))
        self.assertFalse(reasons.output_not_stored(note, "stdout"))
        self.assertFalse(reasons.output_waits(note))
        self.assertTrue(reasons.output_waits("its latest output or checkpoint waits on worker w1"))
