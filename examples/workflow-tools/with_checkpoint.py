"""A submitit job that is warned of its time limit, saves its state, and requeues itself.

The optional argument says after how many seconds the warning comes.
"""

import signal
import subprocess
import sys

import submitit

LIMIT_MINUTES = 60


class Total(submitit.helpers.Checkpointable):  # type: ignore[misc]
    def __init__(self) -> None:
        self.squares: list[int] = []

    def __call__(self) -> int:
        if not self.squares:
            self.squares.append(1)
            while True:  # stands for work that outlasts the limit
                signal.pause()
        self.squares[1:] = [int(subprocess.check_output(["./square.sh", n])) for n in ("2", "3")]
        return sum(self.squares)


warn_after = int(sys.argv[1]) if len(sys.argv) > 1 else 10
executor = submitit.AutoExecutor(folder="logs", slurm_max_num_timeout=10)
executor.update_parameters(timeout_min=LIMIT_MINUTES, slurm_signal_delay_s=LIMIT_MINUTES * 60 - warn_after)
# A run that is killed while it saves leaves a temporary file, which would make submitit fail in the next run.
executor.update_parameters(slurm_setup=["rm -f logs/${SLURM_JOB_ID}_*.save_tmp"])
print(executor.submit(Total()).result())
