"""Sum three squares on two Dask workers, each of which is a job."""

import subprocess

import dask
from dask_jobqueue import SLURMCluster
from distributed import Client

# The address at which the jobs reach this program.
ADDRESS = "127.0.0.1"


def square(n: int) -> int:
    return int(subprocess.check_output(["./square.sh", str(n)]))


# By default, Dask cancels the job of a lost worker after 15 s, which may be before it runs again.
dask.config.set({"distributed.deploy.lost-worker-timeout": "1h"})

scheduler = {"host": ADDRESS, "dashboard": False, "dashboard_address": f"{ADDRESS}:0"}
worker = ["--host", ADDRESS, "--no-dashboard", "--dashboard-address", f"{ADDRESS}:0"]  # remove this on a real cluster
with SLURMCluster(cores=1, memory="1GB", nanny=False, death_timeout=600, scheduler_options=scheduler, worker_extra_args=worker) as cluster:
    cluster.scale(2)
    with Client(cluster, timeout=600) as client:
        print(sum(client.gather(client.map(square, [1, 2, 3]))))
