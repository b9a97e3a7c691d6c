package journeys

import (
	_ "embed"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/diff"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

//go:embed testdata/slurm.txtar
var slurmCases []byte

// casesAtOnce is how many cases run side by side. They mostly wait.
const casesAtOnce = 6

// TestBesideSlurm runs the scripts of testdata/slurm.txtar on a real Slurm and on two Entropy clusters. In one, the
// workers share the user's directory; in the other, they get a copy of it. The test compares what the scripts print and
// the files that they leave.
func TestBesideSlurm(t *testing.T) {
	testenv.Release(t, "slurm")
	t.Parallel()
	soak := testenv.TierSoak.Runs()
	slurm := startSlurm(t)
	shared, shipped := startEntropy(t, false), startEntropy(t, true)
	archive := txtar.Parse(slurmCases)
	var cases sync.WaitGroup
	turns := make(chan struct{}, casesAtOnce)
	for _, file := range archive.Files {
		if strings.HasPrefix(file.Name, "bin/") {
			for _, c := range []*cluster{slurm, shared, shipped} {
				c.install(file.Name, file.Data)
			}
			continue
		} else if strings.HasPrefix(file.Name, "soak-") && !soak {
			continue
		}
		turns <- struct{}{}
		cases.Go(func() {
			defer func() { <-turns }()
			t.Run(file.Name, func(t *testing.T) {
				script := string(archive.Comment) + string(file.Data)
				var want, inCopy string
				var other sync.WaitGroup
				other.Go(func() { want = slurm.transcript(t, file.Name, script) })
				other.Go(func() { inCopy = shipped.transcript(t, file.Name, script) })
				got := shared.transcript(t, file.Name, script)
				if other.Wait(); got != want || want == "" {
					t.Errorf("the results differ or are empty:\n%s", diff.Diff("Slurm", []byte(want), "Entropy", []byte(got)))
				} else if inCopy != want && !strings.HasPrefix(file.Name, "shared-") {
					t.Errorf("the results differ:\n%s", diff.Diff("Slurm", []byte(want), "Entropy, shipped", []byte(inCopy)))
				} else if !strings.Contains(inCopy, "entropy: warning: conflict") && strings.HasPrefix(file.Name, "shared-") {
					t.Errorf("the shipped jobs report no conflict:\n%s", inCopy)
				} else if testing.Verbose() {
					t.Log("\n" + want)
				}
			})
		})
		if strings.HasPrefix(file.Name, "alone-") {
			cases.Wait()
		}
	}
	cases.Wait()
}

// transcript runs a script in a new directory, and returns its output and the files that it left.
func (c *cluster) transcript(t *testing.T, name, script string) string {
	dir := filepath.Join(c.dir, "work", name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Error(err)
	}
	limit := await.Limit
	if strings.HasPrefix(name, "soak-") || strings.HasPrefix(name, "requeue") {
		limit = 5 * time.Minute
	}
	var out, messages strings.Builder
	cmd := exec.CommandContext(await.Context(t, limit), "bash", "-c", script)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = dir, c.env, &out, &messages, time.Second
	if err := cmd.Run(); err != nil {
		t.Errorf("the script ended with %v; it printed:\n%s", err, out.String())
	}
	if messages.Len() > 0 {
		t.Logf("standard error:\n%s", messages.String())
	}
	n := normalizer{dir: dir}
	text, files := n.replace(out.String()), []string(nil)
	if err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || path == ".":
			return err
		case path == "member-1": // skip the extra copy of the second node's files
			return fs.SkipDir
		case !d.Type().IsRegular():
			target, _ := os.Readlink(filepath.Join(dir, path)) // "" for a directory
			files = append(files, n.replace(fmt.Sprintf("-- %s -> %s --\n", path, target)))
			return nil
		}
		data, err := os.ReadFile(filepath.Join(dir, path))
		files = append(files, n.replace(fmt.Sprintf("-- %s --\n%s", path, data)))
		return err
	}); err != nil {
		t.Error(err)
	}
	slices.Sort(files)
	return text + strings.Join(files, "")
}

// normalizer replaces the output that necessarily differs between two clusters: the directory, times and job numbers.
type normalizer struct {
	dir  string
	jobs []int // in the order of their appearance
}

var (
	timeText = regexp.MustCompile(`20\d\d-\d\d-\d\dT\d\d:\d\d:\d\d|\w{3} \w{3} \d\d \d\d:\d\d:\d\d 20\d\d`)
	// Slurm frees a step's CPUs late, so the next srun may report retries.
	retryText  = regexp.MustCompile(`srun: (Job \d+ step creation|Step created).*\n`)
	copyText   = regexp.MustCompile(`/[^\s=]*/scratch|/tmp/entropy-[\w-]{36,}`)
	numberText = regexp.MustCompile(`[1-9]\d*`)
)

func (n *normalizer) replace(text string) string {
	text = strings.NewReplacer(n.dir, "DIR", "slurmstepd-n1:", "slurmstepd:").Replace(text) // Slurm adds "-n1" if a host has several nodes
	text = copyText.ReplaceAllString(text, "DIR")
	text = timeText.ReplaceAllString(retryText.ReplaceAllString(text, ""), "TIME")
	return numberText.ReplaceAllStringFunc(text, func(digits string) string {
		number, err := strconv.Atoi(digits)
		if err != nil || number < firstJob || number >= firstJob+1000 {
			return digits
		}
		if !slices.Contains(n.jobs, number) {
			n.jobs = append(n.jobs, number)
		}
		return fmt.Sprintf("JOB%02d", slices.Index(n.jobs, number)+1)
	})
}
