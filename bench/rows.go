package main

// slots is how many jobs run at once in the everyday rows.
const slots = 4

// The columns of the everyday table.
const (
	byEntropy  = "Entropy"
	byPlain    = "plain tool"
	byParallel = "GNU parallel"
	bySlurm    = "Slurm"
	byDask     = "Dask"
)

// row is an everyday workload. Its scripts run in bash, in an empty directory. $N is the number of jobs and $E is the
// entropy binary.
type row struct {
	name    string
	work    string // description for the table; %d is the number of jobs
	tool    string // name of the plain tool that serves as the baseline
	jobs    int    // 0 means a single operation
	far     bool   // run Entropy with simulated slow disks and network latency; see entropyLab
	prepare string // not timed
	scripts map[string]string
}

func everydayRows(programs int) []row {
	const (
		sleep  = "sleep .1; echo {} | tee r"
		array  = "$E submit --wait --array 1-$N "
		tenths = array + "--artifact r -- sh -c '" + sleep + "'"
		xargs  = "xargs -P4 -I{} sh -c '" + sleep + "{}'"
		random = "head -c 1G /dev/urandom >big"
		split  = "mkdir o; head -c 7200000 /dev/urandom | split -b 8000 -a 3 - o/"
	)
	return []row{
		{name: "true", work: "%d × `/bin/true`", tool: "`xargs -P4`", jobs: programs, scripts: map[string]string{
			byEntropy:  array + "-- /bin/true",
			byPlain:    "seq $N | xargs -P4 -n1 /bin/true",
			byParallel: "seq $N | parallel -j4 /bin/true",
			bySlurm:    slurmArray("/bin/true"),
			byDask:     daskArray + "/bin/true",
		}},
		{name: "echo", work: "%d × one line of output", tool: "`xargs -P4`", jobs: programs, scripts: map[string]string{
			byEntropy:  array + "-- /bin/echo {}",
			byPlain:    "seq $N | xargs -P4 -n1 /bin/echo",
			byParallel: "seq $N | parallel -j4 /bin/echo",
			bySlurm:    slurmArray("/bin/echo $SLURM_ARRAY_TASK_ID"),
			byDask:     daskArray + "/bin/echo {}",
		}},
		{name: "100ms", work: "%d × 0.1 s with a result file", tool: "`xargs -P4`", jobs: 300, scripts: map[string]string{
			byEntropy:  tenths,
			byPlain:    "seq $N | " + xargs,
			byParallel: "seq $N | parallel -j4 '" + sleep + "{}'",
			bySlurm:    slurmArray("sleep .1; echo $SLURM_ARRAY_TASK_ID | tee r$SLURM_ARRAY_TASK_ID"),
			byDask:     daskArray + "sh -c '" + sleep + "{}'",
		}},
		{name: "100ms-far", work: "%d of the same; 10 ms a flush, 20 ms a round trip", tool: "`xargs -P4`", jobs: 300, far: true, scripts: map[string]string{
			byEntropy: tenths,
			byPlain:   "seq $N | " + slowFlushes + " " + xargs, // xargs never flushes, but must pay strace's overhead as Entropy does
		}},
		{name: "loop", work: "%d submissions from a shell loop", tool: "`curl`", jobs: 100, scripts: map[string]string{
			byEntropy: "for i in $(seq $N); do $E submit --hold -- true; done",
			byPlain:   "for i in $(seq $N); do curl -fs $ENTROPY_SERVER/readyz; done",
			bySlurm:   "for i in $(seq $N); do sbatch --hold --wrap=true; done",
		}},
		{name: "chain", work: "a failure down a chain of 1,000 jobs", tool: "Entropy, ten chains of 100", prepare: writeChains, scripts: map[string]string{
			byEntropy: "n=1000; " + failChain,
			byPlain:   "n=100; for i in $(seq 10); do " + failChain + "; done",
		}},
		{name: "tree-in", work: "5,000 input files of 8 kB", tool: "`tar`, `sync`",
			prepare: "for d in $(seq 0 49); do mkdir -p tree/$d; head -c 800000 /dev/urandom | split -d -b 8000 - tree/$d/; done", scripts: map[string]string{
				byEntropy: "$E submit --wait --input tree -- test -s tree/7/07",
				byPlain:   "mkdir copy; tar c tree | tar x -C copy; sync -f .",
			}},
		{name: "tree-out", work: "900 result files of 8 kB, downloaded", tool: "`tar`, `sync`", scripts: map[string]string{
			byEntropy: "$E submit --id out --wait --artifact 'o/*' -- sh -c '" + split + "'; $E artifacts get out -O got",
			byPlain:   split + "; mkdir copy; tar c o | tar x -C copy; sync -f .",
		}},
		{name: "big-in", work: "an input of 1 GiB", tool: "SHA-256, `cp`, `sync`", prepare: random, scripts: map[string]string{
			byEntropy: "$E submit --wait --input big -- test -s big",
			byPlain:   "openssl sha256 big; cp big copy; sync copy; rm copy",
		}},
		{name: "big-again", work: "%d jobs that read that input again", tool: "`xargs -P4`", jobs: 12,
			prepare: random + "; $E submit --wait --input big -- true", scripts: map[string]string{
				byEntropy: array + "--input big -- sh -c 'cat big >/dev/null'",
				byPlain:   "seq $N | xargs -P4 -I{} sh -c 'cat big >/dev/null'",
			}},
	}
}

// writeChains writes job files in which each job waits for the one before, and the first fails.
const writeChains = `for n in 100 1000; do
	printf 'jobs:\n  - {name: j1, command: [/bin/false], retry: {no_retry: true}}\n' >$n.yaml
	for i in $(seq 2 $n); do echo "  - {name: j$i, command: [/bin/true], after: [j$((i-1))]}"; done >>$n.yaml
done`

// failChain submits the chain of $n jobs, and checks that all of them have failed.
const failChain = `{ $E submit --wait -f $n.yaml 2>&1 || true; } | grep "$n of $n jobs did not succeed"`

// slurmArray returns a script that runs a command $N times on Slurm and checks that each run made an output file. The
// script polls squeue itself, because "sbatch --wait" polls with a backoff that would add up to 32 s.
func slurmArray(command string) string {
	return "sbatch --array=1-$N --wrap='" + command + `'; while [ -n "$(squeue -h -t PD,R,CG)" ]; do sleep .05; done; [ $(ls slurm-*.out | wc -l) = $N ]`
}

// daskArray is a script prefix that runs the command appended to it $N times on Dask, and gathers the output.
const daskArray = `$DASK_PYTHON -c '
import distributed, os, subprocess, sys
command, here = sys.argv[1:], os.getcwd()
def run(i): return subprocess.check_output([word.replace("{}", str(i)) for word in command], cwd=here)
with distributed.Client(os.environ["DASK_SCHEDULER"]) as c: c.gather(c.map(run, range(int(os.environ["N"])), pure=False))
' `
