"""Sum three squares with submitit: one job, and an array of two."""

import subprocess

import submitit


def square(n: int) -> int:
    return int(subprocess.check_output(["./square.sh", str(n)]))


executor = submitit.AutoExecutor(folder="logs")
executor.update_parameters(timeout_min=60, mem_gb=1)
# A run that is killed while it saves leaves a temporary file, which would make submitit fail in the next run.
job_id = "${SLURM_ARRAY_JOB_ID:-$SLURM_JOB_ID}${SLURM_ARRAY_TASK_ID:+_$SLURM_ARRAY_TASK_ID}"
executor.update_parameters(slurm_setup=[f"rm -f logs/{job_id}_*.save_tmp"])
jobs = [executor.submit(square, 1), *executor.map_array(square, [2, 3])]
print(sum(job.result() for job in jobs))
