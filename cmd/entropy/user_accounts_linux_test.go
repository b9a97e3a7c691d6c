package main

import (
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// These are the journeys of --run-as user-account. They need root, which the scripts in journeys never have.

const lasting = "--run-as user-account --slots 3 --resource cpu=3 "

// bedWithHomes returns a bed that every account can enter, so that its workers keep the users' homes inside it.
func bedWithHomes(t *testing.T) *testbed.Bed {
	t.Helper()
	bed := testbed.New(t)
	bed.Sh("chmod go+x %s", os.TempDir()) //nolint:usetesting // the private directory of leftovers.Run
	return bed
}

// runAs runs a script as a user's job, and returns its output.
func runAs(bed *testbed.Bed, user, flags, script string) string {
	bed.TB.Helper()
	return strings.TrimSpace(bed.Sh("id=$(entropy submit --token-file %s.token --no-retry %s -- sh -ec '%s'); "+
		`entropy wait $id >&2 || { entropy logs $id; exit 1; }; entropy logs $id 2>&1`, user, flags, script))
}

// proves S-4: a user's account and home last across workers, restarts and a restore, and never pass to another user.
func TestUserAccountsLast(t *testing.T) {
	testenv.Root(t, "run jobs as other accounts")
	t.Parallel()
	const uids, who = "--uid-range 40000-40003", "echo $(id -u) $(id -g) $USER $HOME"
	bed := bedWithHomes(t)
	control := bed.Control("")
	w1, w2 := bed.Worker("w1", lasting+uids+" --home-size 1Mi"), bed.Worker("w2", lasting+uids)
	bed.Sh("umask 077; entropy policy set %s && entropy user add alice >alice.token && entropy user add bob >bob.token", uids)
	bed.Sh("entropy backup --data control --to $PWD/backups")

	alice := runAs(bed, "alice", "--worker w1", "echo kept >~/notes; "+who)
	home := strings.Fields(alice)[3]
	if got := runAs(bed, "alice", "--worker w2", who); got != alice || !strings.Contains(alice, " e-alice-") {
		t.Fatalf("alice is %q on w1, and %q on w2", alice, got)
	}
	w2.Stop(syscall.SIGTERM)
	bed.Sh(`entropy submit --token-file alice.token --wait --no-retry --array 1-40 -- sh -c 'test -O ~/notes -a -O . -a -O $TMPDIR'`)
	bed.Sh("mkdir -m 700 own && chown %.5s own && cd own && ENTROPY_TOKEN_FILE=../alice.token entropy sbatch --wait --wrap 'echo $XDG_CACHE_HOME >cache'", alice)
	bed.Sh("grep -x %s/.cache own/cache", home)
	runAs(bed, "bob", "", "test ! -r "+home+"/notes; touch ~/own")
	bed.Sh("entropy user rm bob && entropy user add bob --tenant bob >bob.token")
	runAs(bed, "bob", "", "test ! -e ~/own")

	runAs(bed, "alice", "", "mkdir -p ~/.cache/hub; head -c 2M /dev/urandom >~/.cache/hub/model")
	w1.Stop(syscall.SIGTERM)
	w1.Restart()
	w1.Await("removed caches")
	if got := runAs(bed, "alice", "", "test ! -e ~/.cache/hub; cat ~/notes"); !strings.Contains(got, "removed: ~/.cache/hub") {
		t.Errorf("after a cache was removed, alice's job printed %q", got)
	}

	control.Stop(syscall.SIGTERM)
	bed.Sh("entropy verify --data control && mv control lost && entropy restore $PWD/backups --data control")
	control.Restart()
	bed.Until("entropy status")
	runAs(bed, "control/admin", "", `test -z "$(ls -A ~)"`) // takes the last UID
	if got := runAs(bed, "alice", "", "test -s ~/notes; "+who); got != alice {
		t.Errorf("alice was %q, and is %q after the restore", alice, got)
	}
	bed.Sh("entropy submit --id fifth --tenant fifth -- true")
	bed.Until("entropy explain fifth | grep 'all UIDs in 40000-40003 are used'")
}

// proves S-4: a job whose UID a worker refuses loses no attempt. It runs on another worker, or once the advice is followed.
func TestUserAccountIsRefused(t *testing.T) {
	testenv.Root(t, "run jobs as other accounts")
	t.Parallel()
	bed := bedWithHomes(t)
	bed.Control("")
	w := bed.Worker("w1", lasting+"--uid-range 40000-49999")
	bed.Worker("w2", "--run-as job --slots 2 --resource cpu=2")
	bed.Sh("entropy submit --id busy --worker w2 -- sleep 9999 && entropy submit --wait --no-retry --array 1-3 -- true && entropy cancel busy")
	bed.Sh("entropy submit --id waits --worker w1 --no-retry -- true")
	w.Await("outside this worker's range")
	bed.Sh("%s", bed.Until("entropy explain waits | grep -om1 'entropy policy set --uid-range 40000-49999'"))
	bed.Sh("entropy wait waits")
}

func TestJobsOfOneAccountStayApart(t *testing.T) {
	testenv.Root(t, "run jobs as other accounts")
	testenv.Program(t, "python3")
	t.Parallel()
	bed := bedWithHomes(t)
	bed.Control("")
	bed.Sh("entropy policy set --uid-range 40000-49999")
	bed.Worker("w1", lasting+"--uid-range 40000-49999")
	bed.Sh(`entropy submit --id idle -- sleep 9999 && entropy submit --id web --no-retry -- python3 -uc 'import socket
s = socket.create_server(("127.0.0.1", 0)); print(s.getsockname()[1])
while True: s.accept()[0].sendall(b"served\n")'`)
	port := strings.TrimSpace(bed.Until("entropy logs web 2>&1 | grep -x '[0-9][0-9]*'"))
	runAs(bed, "control/admin", "", "setsid sleep 9999 & echo $! >~/pid")
	bed.Until(`pid=$(cat entropy-homes/*/pid) && ! grep -qs 9999 /proc/$pid/cmdline`)

	// A user's other jobs can keep a job's output pipe open, so no other user may get that pipe.
	pipes := map[string]string{}
	bed.Sh("umask 077; entropy user add bob >bob.token")
	for _, user := range []string{"control/admin", "bob", "control/admin", "bob"} {
		pipe := runAs(bed, user, "", "readlink /proc/$$/fd/1")
		if other, seen := pipes[pipe]; seen && other != user {
			t.Errorf("%s and %s both got %s", other, user, pipe)
		}
		pipes[pipe] = user
	}

	// A batch job in a shared directory keeps the submitter's HOME, but not caches that it cannot write.
	bed.Sh(`mkdir -m 777 shared && cd shared && entropy sbatch -W -o out --export PATH,HOME=/usr,XDG_CACHE_HOME=/usr/none,CUDA_CACHE_PATH=$PWD/new/cuda \
		--wrap 'test $HOME = /usr && mkdir -p $XDG_CACHE_HOME $APPTAINER_CACHEDIR $CUDA_CACHE_PATH' && test -d new/cuda`)

	for job, want := range map[string]string{"web": "served\n", "idle": ""} {
		_, local, _ := net.SplitHostPort(testenv.FreeAddress(t))
		forward := bed.Start("forward-"+job, "entropy forward "+job+" "+local+":"+port)
		forward.Await("forwards to")
		if got, _ := bed.Try("bash -c 'head -1 </dev/tcp/127.0.0.1/%s' 2>/dev/null", local); got != want {
			t.Errorf("through job %s: got %q, want %q", job, got, want)
		}
		if job == "idle" {
			forward.Await("held by another job")
		}
	}
	bed.Sh("entropy cancel web idle")
}
