package workspace

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/collect"
)

// site holds the directories of a run under test.
type site struct {
	t         *testing.T
	work, art string
}

func newSite(t *testing.T) *site { return &site{t, t.TempDir(), t.TempDir()} }

// write creates files in dir, each with its own name as its content. A name of the form "a -> b" creates a symlink.
func (s *site) write(dir string, names ...string) {
	s.t.Helper()
	for _, name := range names {
		name, target, link := strings.Cut(name, " -> ")
		p := filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(p), 0o700)
		if link {
			err = errors.Join(err, os.Symlink(target, p))
		} else {
			err = errors.Join(err, os.WriteFile(p, []byte(name), 0o644))
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *site) collect(w Wanted, globs ...string) (names []string, found collect.Found, err error) {
	s.t.Helper()
	w.Workdir, w.Artifacts, w.Globs = s.work, s.art, globs
	found, err = collect.Find(s.t.Context(), w)
	for i, a := range found.Artifacts {
		names = append(names, a.Name)
		f, err := Open(found.Files[i])
		if err != nil {
			s.t.Fatalf("%s cannot be opened for upload: %v", a.Name, err)
		}
		f.Close()
	}
	slices.Sort(names)
	return names, found, err
}

// proves W-7: a file that cannot be collected is reported by name, and the other files are still collected.
func TestOddFilesAreLeftOut(t *testing.T) {
	s := newSite(t)
	s.write(s.work, "out/good.txt", "out/dangling -> nowhere", "out/loop -> loop", "out/passwd -> /etc/passwd", "out/up -> ../../x",
		"out/a\nb", "out/Gr\xfcn", "out/Gr\xfcnes/x", "out/round -> ../out", "out/latin -> Gr\xfcn")
	if err := unix.Mkfifo(s.work+"/out/pipe", 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: s.work + "/out/socket", Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	odd := []string{`"out/dangling"`, `"out/loop"`, `"out/passwd"`, `"out/up"`, `"out/a\nb"`, `"out/Gr\xfcn"`, `"out/Gr\xfcnes"`, `"out/latin"`, `"out/pipe"`, `"out/socket"`}
	for _, glob := range []string{"out/*", "out", "**", "out/"} {
		names, found, err := s.collect(Wanted{}, glob)
		if err != nil || !slices.Contains(names, "out/good.txt") || len(names) != 1 {
			t.Errorf("%s: %q, %v", glob, names, err)
		}
		text := strings.Join(found.Notes, "\n")
		for _, name := range odd {
			if !strings.Contains(text, name) {
				t.Errorf("%s: the notes do not name %s:\n%s", glob, name, text)
			}
		}
	}
	for _, glob := range []string{"out/pipe", "out/passwd", "out/dang*", "out/none", "none/*", "{out/good.txt,out/none}", "good.txt/"} {
		_, _, err := s.collect(Wanted{}, glob)
		if !errors.Is(err, collect.ErrMissing) {
			t.Errorf("%s: %v, and not that it is missing", glob, err)
		}
		if _, _, err := s.collect(Wanted{Failed: true}, glob); err != nil {
			t.Errorf("%s of a run that failed: %v", glob, err)
		}
	}
}

// proves W-7: a symlink is followed if its target is inside the run's directories.
func TestLinksWithin(t *testing.T) {
	s := newSite(t)
	s.write(s.work, "run7/model.bin", "run7/log/1", "latest -> run7", "abs -> "+s.work+"/run7/model.bin", "run7/back -> ..")
	s.write(s.art, "best -> "+s.work+"/run7/model.bin")
	for glob, want := range map[string]string{
		"latest":       "best latest/log/1 latest/model.bin",
		"latest/*.bin": "best latest/model.bin",
		"abs":          "abs best",
		"none/../abs":  "",
	} {
		names, found, err := s.collect(Wanted{}, glob)
		if got := strings.Join(names, " "); want != "" && (got != want || err != nil) || want == "" && err == nil {
			t.Errorf("%s: %s, %v %q", glob, got, err, found.Notes)
		}
	}
}

// proves W-7: patterns match the same files as in a shell. The test compares them with a real shell.
func TestGlobsAreThoseOfAShell(t *testing.T) {
	s := newSite(t)
	s.write(s.work, "top.txt", "a/1.txt", "a/b/2.txt", "a/b/c/3.txt", "a/.hidden/4.txt", ".rc", "out-{}.txt", "x1", "x2", "xa", "we*ird", "sub -> a/b", "a/.dot.txt")
	cases := [][2]string{
		{"**/*.txt", "a/1.txt a/b/2.txt a/b/c/3.txt out-{}.txt top.txt"},
		{"a/**/*.txt", "a/1.txt a/b/2.txt a/b/c/3.txt"},
		{"a/**/**/3.txt", "a/b/c/3.txt"},
		{"*.txt", "out-{}.txt top.txt"},
		{"./top.txt", "top.txt"},
		{"a//b/./*.txt", "a/b/2.txt"},
		{"out-{}.txt", "out-{}.txt"},
		{`{top,out-\{\}}.*`, "out-{}.txt top.txt"},
		{"x[!a]", "x1 x2"},
		{"x[12]", "x1 x2"},
		{`we\*ird`, "we*ird"},
		{"sub/*.txt", "sub/2.txt"},
		{".r*", ".rc"},
		{"a/{b/{2,c/3},1}.t{x,}t", "a/1.txt a/b/2.txt a/b/c/3.txt"},
	}
	script := "shopt -s globstar nullglob\n"
	for _, c := range cases {
		script += "for f in " + c[0] + `; do [ -f "$f" ] && realpath -sz --relative-to=. "$f"; done | sort -zu | tr '\0' ' '; echo` + "\n"
	}
	var theirs []string // the shell's matches, if a shell is available
	if shell, err := exec.LookPath("bash"); err == nil {
		cmd := exec.Command(shell, "-c", script)
		cmd.Dir = s.work
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		theirs = strings.Split(string(out), "\n")
	}
	for i, c := range cases {
		names, _, _ := s.collect(Wanted{}, c[0])
		if got := strings.Join(names, " "); got != c[1] {
			t.Errorf("%s: %s, want %s", c[0], got, c[1])
		}
		if theirs != nil && strings.TrimSpace(theirs[i]) != c[1] {
			t.Errorf("%s means %s to a shell, not %s", c[0], theirs[i], c[1])
		}
	}
	for glob, want := range map[string]string{"a/": "a/.dot.txt a/.hidden/4.txt a/1.txt a/b/2.txt a/b/c/3.txt", "a/**": "a/1.txt a/b/2.txt a/b/c/3.txt", "*/": ""} {
		if names, _, err := s.collect(Wanted{}, glob); want != "" && strings.Join(names, " ") != want || err != nil {
			t.Errorf("%s: %s, %v", glob, names, err)
		}
	}
}

// proves W-7: if two files have the same name, the one in the artifact directory is kept. Modes are recorded, and a
// file that predates the run gets a note.
func TestWhatIsRecorded(t *testing.T) {
	s := newSite(t)
	s.write(s.work, "x", "run.sh", "same")
	s.write(s.art, "same")
	if err := errors.Join(os.WriteFile(s.art+"/x", []byte("other"), 0o644), os.Chmod(s.work+"/run.sh", 0o750)); err != nil {
		t.Fatal(err)
	}
	names, found, err := s.collect(Wanted{Since: time.Now().Add(time.Hour)}, "x", "*")
	if err != nil || strings.Join(names, " ") != "run.sh same x" {
		t.Fatalf("%q, %v", names, err)
	}
	for _, a := range found.Artifacts {
		if a.Name == "x" && a.Size != 5 || (a.Name == "run.sh") != (a.Mode == 0o750) {
			t.Errorf("%+v", a)
		}
	}
	text := strings.Join(found.Notes, "\n")
	if !strings.Contains(text, `"x": ENTROPY_ARTIFACT_DIR has a file with the same name`) || !strings.Contains(text, `not changed by this attempt: "run.sh"`) {
		t.Errorf("notes: %s", text)
	}
}

// proves W-7: a failed run's artifacts are kept, unless the job requests them only on success. A successful run that
// lacks a requested artifact becomes a permanent failure.
func TestGather(t *testing.T) {
	s := newSite(t)
	s.write(s.work, "report.txt")
	for _, c := range []struct {
		outcome jobs.Outcome
		reason  entropy.Reason
		on      string
		glob    string
		files   int
		becomes entropy.Reason
	}{
		{jobs.OutcomeSucceeded, "", "", "report.txt", 1, ""},
		{jobs.OutcomeFailed, entropy.ReasonExit, "", "report.txt", 1, entropy.ReasonExit},
		{jobs.OutcomeFailed, entropy.ReasonTimeout, "", "none", 0, entropy.ReasonTimeout},
		{jobs.OutcomeFailed, entropy.ReasonExit, jobs.ArtifactsOnSuccess, "report.txt", 0, entropy.ReasonExit},
		{jobs.OutcomeStopped, entropy.ReasonCancel, "", "report.txt", 1, entropy.ReasonCancel},
		{jobs.OutcomeStopped, entropy.ReasonPreempt, "", "report.txt", 0, entropy.ReasonPreempt},
		{jobs.OutcomeSucceeded, "", "", "{report.txt,none}", 1, entropy.ReasonArtifact},
	} {
		x := spool.Exit{Completion: jobs.Completion{Outcome: c.outcome, Reason: c.reason}}
		spec := entropy.JobSpec{Artifacts: []string{c.glob}, ArtifactsOn: c.on}
		if err := Gather(context.Background(), &x, &spec, Wanted{Workdir: s.work}); err != nil {
			t.Fatal(err)
		}
		got := &x.Completion
		if len(got.Artifacts) != c.files || len(x.Files) != c.files || got.Reason != c.becomes || got.Permanent != (c.becomes == entropy.ReasonArtifact) {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
