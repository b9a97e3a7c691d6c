"""Sum three squares on two blocks of Parsl's workers, each of which is a job.

The optional argument says after how many seconds a silent block counts as lost.
"""

import sys

import parsl
from parsl.executors import HighThroughputExecutor
from parsl.providers import SlurmProvider

# The address at which the jobs reach this program.
ADDRESS = "127.0.0.1"


def square(n: int) -> int:
    import subprocess

    return int(subprocess.check_output(["./square.sh", str(n)]))


if __name__ == "__main__":
    executor = HighThroughputExecutor(
        address=ADDRESS,
        max_workers_per_node=1,
        heartbeat_period=2,
        heartbeat_threshold=int(sys.argv[1]) if len(sys.argv) > 1 else 30,
        provider=SlurmProvider(init_blocks=2, max_blocks=2, exclusive=False, cmd_timeout=600),
    )
    with parsl.load(parsl.Config([executor], retries=5, strategy="none", usage_tracking=0)):
        parts = [parsl.python_app(square)(n) for n in (1, 2, 3)]
        print(sum(part.result() for part in parts))
