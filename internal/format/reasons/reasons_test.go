package reasons

import (
	"go/scanner"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// released has messages as releases wrote them. Add to it, and never reword a message. Braces mark the words that
// a string literal in dir must still have. A row has no dir if its writer uses the Reason itself, or no longer exists.
var released = []struct {
	in           func(string) bool
	dir, message string
}{
	{LockWait.In, "", "attempt 1 on w1 still runs in the job's directory; wait for it to end, or reconnect that worker"},
	{TransitWait.In, "", "it waits for files in transit: those of job 7, from worker w1"},
	{DirectoryWait.In, "", "w1 cannot use the job's directory yet: stale file handle"},
	{DirectoryDeleted.In, "", "the job's directory /d was deleted or renamed after the job was submitted; restore it"},
	{AccountRefused.In, "", "w1 cannot use the job's account: UID 1 is taken"},
	{NoHome.In, "", "w1 cannot use the job's account: its home directory is missing or not writable"},

	{Requeued.In, "api/jobs", "{stopped }{because }a user requeued the job"},
	{RequeuedByUser.In, "api/jobs", "{stopped }{because a user requeued the job}"},
	{StoppedInUpload.In, "", "stopped while its results were being uploaded"},
	{Salvaged.In, "", "events of this job were damaged, and entropy repair could not save all of its details"},
	{Orphaned.In, "", "its working directory was deleted with the attempt of the job that it belonged to"},
	{NoDirectory.In, "", "the job cannot run in /d: the worker does not have that directory"},
	{NoHeartbeat.In, "", "no heartbeat for 30s"},
	{Removed.In, "", "it was removed"},
	{OutOfMemory.In, "actors/worker/supervisor", "{out of memory: it exceeded} its --mem limit of 1 GiB"},
	{OutOfMemory.In, "actors/worker/supervisor", "exited with code 1; {out of memory: the kernel killed} one of its processes"},
	{OutOfMemory.In, "actors/worker/supervisor", "exited with code 1; {most likely out of memory}: the kernel's OOM killer killed processes"},
	{OutOfMemory.In, "actors/worker/container", "exited with code 137; it {ran out of the container's memory}"},
	{ExitCode(3).In, "actors/worker/supervisor", "{exited with code }3"},
	{Checkpoint(2, 1).In, "", "2 of attempt 1"},

	{Warning.In, "actors/worker/internal/jobdir", "{warning: }a file was not kept"},
	{Warning.In, "actors/worker/internal/ownpath", "{warning: }a file was not kept"},
	{LateSuccess.In, "", "its worker reported a success after the job had ended; check the attempt's output and files before you run the job again"},
	{OutputWaits.In, "", "its latest output or checkpoint waits on worker w1"},
	{OutputLost.In, "actors/worker/supervisor", "{output was lost because} the worker could not write the log"},
	{OutputLost.In, "actors/worker/supervisor", "the worker's disk was full, so some of the {job's output was lost}"},
	{OutputCut.In, "", "stdout has 9 bytes: the log keeps the beginning and the end, and omits 1 bytes in between"},
	{NotStored.In, "actors/worker", "{standard output} was not stored completely"},
	{StderrNotStored.In, "actors/worker", "{standard error} was not stored completely"},
	{LostCommits.In, "", "the job's commits, branches and tags are not kept, in ."},
	{WorkerPaths.In, "", "it had another path on the worker, which is stored in out.txt"},
	{Elsewhere.In, "", "the job's copy is not at /d, because the worker cannot mount"},
	{ElsewhereWarning.In, "", "warning: the job's copy is not at /d, because the worker cannot mount"},
	{AboutCheckpoint.In, "actors/worker", "{the last checkpoint} was not saved"},
	{AboutWorker.In, "actors/worker/supervisor", "{its start was delayed} because the worker was out of a resource"},
	{AboutWorker.In, "actors/worker/internal/homes", "{HOME exceeded} this worker's limit of 1 GiB"},
	{AboutWorker.In, "actors/worker/internal/jobdir", "member 1: {it ran without a lock} against a second copy in its directory"},
	{AboutWorker.In, "actors/worker/internal/jobdir", "{it could have outlived its supervisor}: permission denied"},
	{OtherPython().MatchString, "internal/files/installed", "member 1: {it ran Python }3.9{ instead of }3.12"},
	{Packages().MatchString, "internal/files/installed", "{its packages (}0123abcd{, part }1{ of }2{): }numpy=2.0"},

	{OverQuota.In, "actors/internal/admission", "{quota exceeded: tenant} a has 1 queued jobs and a limit of 1; run: entropy tenant set a {--max-queued} 2"},
	{OverQuota.In, "actors/internal/disk", "{disk quota exceeded: tenant} a uses 2 GiB of its 1 GiB"},
	{OverQuota.In, "actors/internal/disk", "{disk quota exceeded: the journal} holds 2 GiB"},
	{OverQuota.In, "actors/internal/disk", "{storage quota exceeded:} tenant a uses 2 GiB of its 1 GiB"},
	{DiskTooSmall.In, "", "not enough disk space on the control plane for 2 GiB: the disk is too small"},
	{OnlyCopy.In, "", "files of job 7 have not arrived from worker w1, which has the only copy"},
	{NameInUse.In, "", "worker w1 may still be running on a, so b must wait until its lease ends"},
	{NoToken.In, "", "this worker has not joined a cluster and has no token, so it cannot verify the control plane"},
	{NoToken.In, "", "this worker has not joined a cluster and has no token, so it cannot identify its control plane"},
	{SeeMailDocs.In, "", "there is no notification target for tenant a; an admin defines them, see docs/jobs/notifications.md"},
	{AboutJob("7").In, "internal/files/changes", "{job }7{: }its files were not stored"},
	{RetryCommand.In, "fabric/internal/analysis", "{entropy retry }a"},
	{EditCommand.In, "", "entropy edit a --cpus 2"},
	{RuleFailed.In, "cluster/ingest", "{rule }orders: the time is missing"},
	{SuggestsRepair.In, "persistence/journal", "salvage the intact data {with: entropy repair} --data /d"},
	{UnknownEntity.In, "", "list anomalies with entropy surprise; use KIND:* for all entities of a kind"},

	{InARow.In, "actors/analyzer", "3 {long runs in a row since} 10:00"},
	{InARow.In, "actors/analyzer", "3 {cases in a row since} 10:00 have waited"},

	// Only the Python client or the console looks for these.
	{nil, "fabric/internal/history", "{started anew}"},
	{nil, "fabric/internal/history", "{cut off}"},
}

// proves that this release recognizes the texts of earlier releases, and writes the texts that they recognize.
func TestReleasedTexts(t *testing.T) {
	marked := regexp.MustCompile(`\{(.*?)\}`)
	written := map[string][]string{}
	for _, r := range released {
		if message := marked.ReplaceAllString(r.message, "$1"); r.in != nil && !r.in(message) {
			t.Errorf("%q is not recognized", message)
		}
		for _, m := range marked.FindAllStringSubmatch(r.message, -1) {
			if written[r.dir] == nil {
				written[r.dir] = literals(t, r.dir)
			}
			if !slices.ContainsFunc(written[r.dir], func(s string) bool { return strings.Contains(s, m[1]) }) {
				t.Errorf("%s no longer writes %q, which earlier releases look for", r.dir, m[1])
			}
		}
	}
}

// literals returns the strings in the source of a package, without its tests.
func literals(t *testing.T, dir string) (all []string) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join("../../..", dir, "*.go")) // the pattern is valid
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(name, -1, len(text)), text, nil, 0)
		for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
			if value, err := strconv.Unquote(literal); kind == token.STRING && err == nil {
				all = append(all, value)
			}
		}
	}
	return all
}

func TestSimilarTextsAreNotRecognized(t *testing.T) {
	for message, r := range map[string]Reason{
		"exited with code 1; possibly out of memory": OutOfMemory,
		"stopped because it was stuck":               RequeuedByUser,
		"it stopped because a file was missing":      Requeued,
		"write out: disk quota exceeded: no room":    OverQuota,
		"w1 cannot use the job's account: no UID":    NoHome,
		"standard output was not stored completely":  StderrNotStored,
	} {
		if _, _, found := r.Cut(message); found || r.In(message) {
			t.Errorf("%q is taken for %q", message, r)
		}
	}
}

func TestCut(t *testing.T) {
	worker, problem, found := DirectoryWait.Cut("w1 cannot use the job's directory yet: stale file handle")
	if worker != "w1" || problem != "stale file handle" || !found {
		t.Errorf("got %q, %q, %v", worker, problem, found)
	}
}
