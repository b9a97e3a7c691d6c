package hostcheck

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// ownPathLab has a user with the directory /home/ann/proj, and workers. Each host has its own /home.
type ownPathLab struct {
	*testbed.Bed
	head *testbed.Host
}

func newOwnPathLab(t *testing.T) *ownPathLab {
	t.Helper()
	testenv.Program(t, "setpriv")
	t.Parallel()
	l := &ownPathLab{Bed: testbed.New(t)}
	l.Install("as-service", "../../../scripts/as-service")
	l.Install("unit", "../../../deploy/systemd/entropy-worker.service")
	l.head = l.host("head")
	l.head.Control("")
	l.head.Sh(`mkdir -p /home/ann/proj/bin; cd /home/ann/proj; printf '#!/bin/sh\necho new\n' >bin/version; chmod +x bin/version`)
	return l
}

func (l *ownPathLab) host(name string) *testbed.Host {
	h := l.AddHost(name)
	h.Sh("mount -t tmpfs -o mode=755 home /home")
	return h
}

// service adds a host whose worker has the privileges of the installed service.
func (l *ownPathLab) service(name, runAs, flags string) *testbed.Host {
	h := l.host(name)
	h.WorkerUnder(fmt.Sprintf("env BENCH_UNIT=bin/unit BENCH_RUN_AS=%s as-service", runAs), name, "--resource cpu=4 "+flags)
	return h
}

// expect runs the user's commands, in which $JOB is the given text. They must succeed, and their output must match the pattern.
func (l *ownPathLab) expect(commands, job, pattern string) {
	l.TB.Helper()
	if err := os.WriteFile(l.Dir+"/job", []byte(job), 0o644); err != nil {
		l.TB.Fatal(err)
	}
	// Standard error comes first, so that the order is fixed.
	out, err := l.head.Try("set -e; trap 'cat /tmp/out' EXIT; JOB=$(cat job); export HOME=/home/ann; unset TMPDIR; cd ~/proj; (%s) >/tmp/out", commands)
	if err != nil || !regexp.MustCompile(pattern).MatchString(strings.Join(strings.Fields(out), " ")) {
		l.TB.Errorf("%s\n%s\ngot %v, want %q:\n%s", commands, job, err, pattern, out)
	}
}

const (
	runHere     = `entropy run --here -- bash -ec "$JOB"`
	runBatch    = `entropy sbatch --wait -o out $OPTIONS --wrap "set -e; $JOB" || { cat out; exit 1; }; cat out; rm out`
	oldCheckout = `mkdir -p /home/ann/proj/bin; cd /home/ann/proj; printf '#!/bin/sh\necho old\n' >bin/version; chmod +x bin/version`
)

func TestOwnPathUnderTheService(t *testing.T) {
	l := newOwnPathLab(t)
	node := l.service("n1", "user-account", "")
	node.Sh("mkdir /home/shared /home/bob; mount -t tmpfs data /home/shared; echo data >/home/shared/set; touch /home/bob/x; chmod 700 /home/bob")
	l.expect(runHere+"; readlink latest", `pwd -P; cd ~/proj; bin/version; cat /home/shared/set; whoami; grep NoNewPrivs /proc/self/status
		findmnt -no OPTIONS $PWD; test ! -e /home/bob/x -a ! -w /home -a -z "$SLURM_JOB_ID"
		mkdir -p ~/.cache; echo 1 >~/.cache/a; echo 2 >~/.settings; echo 3 >$TMPDIR/model; mv $TMPDIR/model .; ln -s $PWD/model latest`,
		`/home/ann/proj new data e-\S+ NoNewPrivs: 1 \S*nosuid.* model$`)
	l.expect(runHere, "cat ~/.cache/a ~/.settings latest", "1 2 3")
	l.expect("! "+runHere, "mkdir ../results", "Read-only file system")
	l.expect(runHere, "mkdir ~/results; echo 1 | tee ~/results/a ~/model", `/results on worker n1.* is not saved`)
	l.expect(runHere, "mv ~/model ~/backup; echo 2 >~/model; cat ~/backup ~/model; rm ~/model", "1 2$")
	node.Sh("! ls entropy-homes/*/model && chmod 711 /home")
	l.expect(runHere, "test ! -e /home/ann/proj", "/home cannot be listed")
	node.Sh("chmod 755 /home")
	node.Sh("test ! -e /home/ann && ls entropy-homes/*/results/a && ! ls -d entropy-homes/*/proj && ! grep ann /proc/self/mountinfo")
	l.expect("entropy run --here -- ~/proj/bin/version", "", " new")
	l.expect("PATH=$PWD/bin:$PATH entropy run --here -- version", "", " new")

	node.Sh(oldCheckout + "; echo notes >../notes; mkdir ../.cache")
	l.expect(runHere, "cd ~/proj; bin/version; cat ../notes ~/.cache/a", "new notes 1")
	l.expect(runHere, ": docker; echo $PWD", "containers and ssh sessions see another version.*/scratch$")
	l.expect("! entropy run --here --setup /home/ann/proj/bin/version -- true", "", "setup names /home/ann/proj, but")
	l.expect(`PYTHONPATH=$PWD/bin entropy run --here --setup 'case $PYTHONPATH in /home/*) exit 1; esac' -- bin/version`, "", "new$")
	node.Sh("cp -r /home/ann/proj /home/link; cp -r /home/ann/proj entropy-homes/*/results/..")
	l.expect("ln -s ann/proj /home/link; cd /home/link; export PWD; "+runHere, "/home/link/bin/version", "new$")
	l.expect("cd /home/link; export PWD; ! entropy sbatch --wait --wrap /home/link/bin/version", "", "names /home/link, but")
	node.Sh("chmod 700 /home/ann")
	l.expect(runHere, "cd ~/proj; bin/version; test ! -e ../notes; cat ~/.cache/a", "new 1")

	// A link on the worker must not lead the mount into a system directory or the worker's own.
	for target, why := range map[string]string{"/etc": "is a system directory", l.Dir + "/entropy-homes": "overlaps the worker's own files"} {
		node.Sh("rm -r /home/ann; ln -s %s /home/ann", target)
		l.expect(runHere, "test ! -e /home/ann/proj", why)
	}
}

func TestOwnPathOutsideHome(t *testing.T) {
	l := newOwnPathLab(t)
	node := l.service("n1", "job", "")
	l.expect(runHere+"; cat entropy-home/results", "cd ~/proj; echo 42 >~/results", " 42$")
	l.expect(`entropy submit --wait --id plain --array 1-3 -- sh -ec "$JOB"; entropy fetch plain -O /tmp/plain >&2; cd /tmp/plain; find . -type f`,
		`test -z "$(ls -A ~)"; test {} = 2 || exit 0; mkdir ~/out ~/.cache; touch ~/out/model ~/.cache/a ~/.history $TMPDIR/b`, ` \./entropy-home/out/model$`)
	l.expect(runBatch, "test $HOME = $TMPDIR/.home; bin/version", "new$")
	l.expect("mkdir /tmp/x; cd /tmp/x; "+runHere, "test ! -e /tmp/x; mkdir /tmp/y; echo 1 >/tmp/y/z; touch ~/a", "would make /tmp read-only")
	node.Sh("test -s /tmp/y/z -a ! -e /tmp/x")

	// The worker lacks even the first element of a macOS path. Apptainer needs the user namespace, which a chroot would deny.
	l.expect(`mkdir /tmp/root; unshare -m sh -ec 'mount -t tmpfs root /tmp/root; cd /tmp/root; mkdir -p Users/ann/x
			for d in bin dev etc home lib lib64 proc tmp usr; do [ ! -e /$d ] || { mkdir $d; mount --rbind /$d $d; }; done
			exec chroot . env -C /Users/ann/x HOME=/Users/ann "$@"' sh `+runHere,
		"cd ~/x; pwd -P; whoami; test ! -w /; unshare -Urm id -u", `/Users/ann/x job\d+ 0`)
	node.Sh("test ! -e /Users/ann/x")
}

func TestOwnPathOfEnvironments(t *testing.T) {
	testenv.Program(t, "python3")
	l := newOwnPathLab(t)
	l.service("n1", "user-account", "")
	const run = `python3 -m venv --without-pip $ENV; . $ENV/bin/activate; export ENV
		entropy run --here --setup 'python3 -m venv --without-pip $ENTROPY_ENV_DIR; cd $ENTROPY_ENV_DIR/lib/*/site-packages; echo "print(42)" >built.py' \
		-- bash -ec "$JOB"; test ! -L $ENV/bin; test -z "$(find $ENV/ -name built.py)"`
	for _, env := range []string{".venv", "/home/ann/envs/x", "/home/ann/.cache/envs/x"} {
		l.expect("ENV="+env+"; "+run, `test $VIRTUAL_ENV = $ENTROPY_ENV_DIR; echo $ENTROPY_PROJECT_DIR
			$ENV/bin/python -m built; . $ENV/bin/activate; python -m built`, "/home/ann/proj 42 42")
	}
	l.expect("ENV=.venv; "+run, "python3 -m venv --without-pip .venv; test ! -L .venv/lib; echo private", "private$")
}

func TestOwnPathOfSlurmJobs(t *testing.T) {
	l := newOwnPathLab(t)
	node := l.service("n1", "user-account", "")
	l.expect(runBatch+"; readlink latest", `echo $PWD $SLURM_SUBMIT_DIR; cd ~/proj; srun bin/version
		touch $TMPDIR/a; ln $TMPDIR/a model; ln -s /home/ann/proj/model latest`, "/home/ann/proj /home/ann/proj new model$")
	l.expect(`printf '#!/bin/sh -e\n#ENTROPY --actor\n%s\n' "$JOB" | entropy sbatch --wait; cat inner other`,
		`cd ~/proj; echo 1 >outer; entropy sbatch --wait --wrap 'cd ~/proj; cp outer inner'
		entropy sbatch --wait --chdir $SLURM_SUBMIT_DIR --wrap 'cp inner other'`, "1 1$")

	l.expect(runBatch, `: docker; echo $PWD "$APPTAINER_MOUNT"`, `/scratch type=bind.*/scratch","dst=/home/ann/proj"$`)

	// A program may compute its paths from HOME.
	l.expect(runBatch+"; cat computed", `cd; d=pro; echo 42 | tee ${d}j/computed stray`, "stray on worker n1.* is not saved.* 42 42$")

	// Jobs that run together share their home, and the link in it outlasts the first of them.
	node.Sh("cd entropy-homes/*/; mkfifo -m 666 started proceed")
	l.expect(`entropy submit --here --id long -- bash -ec 'exec 3>>~/log; echo >~/started; read <~/proceed; ~/proj/bin/version >&3; cat ~/log'
		`+runHere+`; entropy run -- sh -c 'echo >~/proceed'; entropy wait long; entropy logs long`, "read <~/started; echo short >>~/log", "short new")

	l.service("n2", "user-account", "")
	l.expect("OPTIONS=-N2; "+runBatch, "cd ~/proj; mkdir sub; cd sub; srun /home/ann/proj/bin/version", "new new$")
	l.expect(`entropy submit --here --wait --nodes 2 --launch first -- sh -ec "$JOB"; cat paths`,
		`exec >paths; pwd -P; $ENTROPY_RSH member-1 "cd $PWD; pwd -P; ~/proj/bin/version"`,
		"/home/ann/proj /home/ann/proj new$")

	node.Sh(oldCheckout)
	l.expect("OPTIONS=-wn1; "+runBatch, "bin/version", "new$")
	l.expect(`! entropy sbatch --wait -w n1 --wrap "$JOB"`, "cd /home/ann/proj; bin/version", "bin/version on worker n1 differs from the shipped file")
}

func TestOwnPathWithoutMount(t *testing.T) {
	l := newOwnPathLab(t)
	node := l.host("n1")
	node.Sh(oldCheckout + "; chown -R nobody /home/ann; install -o nobody -m 600 ~/control/worker.token /home/token")
	node.As(testbed.Nobody).Worker("n1", "--token-file /home/token")
	l.expect("! "+runHere, "cd ~/proj; bin/version", "the worker is not root.*bin/version on worker n1 differs from the shipped file")
	l.expect("PATH=$PWD/bin:$PATH entropy run --here --id plain -- version; entropy job plain", "", " new .*the job's copy is not at /home/ann/proj")
	l.expect(runHere+"; cat entropy-outside/results", "echo 42 >../results", "that is kept in entropy-outside.* 42$")
	l.expect("! USER=ann "+runHere, `/home/"$USER"/proj/bin/version`, "differs from the shipped file")
	node.Sh("mkdir /home/env")
	l.expect(`mkdir -p /home/env/bin; touch /home/env/pyvenv.cfg; VIRTUAL_ENV=/home/env entropy run --here --setup true -- ls /home/env`, "",
		"is not the built environment")
	l.expect(runHere, "echo 42 >../../far", "far on worker n1.* is not saved")
	node.Sh("rm -r /home/ann/proj")
	l.expect("entropy run --here -- ~/proj/bin/version", "", " new")
}

func TestOwnPathAsRoot(t *testing.T) {
	l := newOwnPathLab(t)
	node := l.service("n1", "worker", "")
	l.expect(runHere, "cd ~/proj; pwd -P; ! mkdir ../results", "Read-only file system.* /home/ann/proj$")
	node.Sh("mkdir /home/ann")
	l.expect(runBatch, "cd ~/proj; bin/version", "new$")
	node.Sh("rmdir /home/ann; " + oldCheckout)
	l.expect(runHere, "bin/version | tee ../results", "/home/ann/results on worker n1.* is not saved.* new$")
}

func TestOwnPathUnderAnAllowlist(t *testing.T) {
	l := newOwnPathLab(t)
	l.Sh("echo 'commands: [{path: /bin/pwd}]' >allow.yaml")
	l.service("n1", "job", "--allow allow.yaml")
	l.expect("! entropy run --here -- pwd", "", `use --project \. instead`)
	l.expect("entropy run --project . -- pwd", "", "/scratch")
	l.Sh(`echo "env: [$(env | cut -d= -f1 | paste -sd,)]" >>allow.yaml`)
	l.expect("entropy run --here --id plain -- pwd; entropy job plain", "", "/scratch.*allowlist lacks shipped: true")
	l.expect("! entropy run --here -- ~/proj/bin/version", "", "does not allow commands uploaded with a job")
	l.Sh("echo 'shipped: true' >>allow.yaml")
	l.expect("entropy run --here -- pwd 2>/dev/null", "", "^/home/ann/proj$")
}
