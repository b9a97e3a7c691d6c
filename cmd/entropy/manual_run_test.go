package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// The map "elsewhere" lists the manual's commands that other tests run, and names those tests. The map notRun lists the
// commands that no test runs, with the reason. In both, a key is a substring of "PAGE: COMMAND".
var elsewhere = map[string]string{
	"ledger.md: entropy import --times":     "the journey import-replace",
	"entropy import --source erp":           "the journey import-suppliers",
	"examples/README.md: ":                  "the test beside the page",
	"docs/actions/writing-an-executor.md: ": "TestShellIsAnExecutor of fabric",
	"docs/actions/nats.md: karma":           "TestShellAsksAndHears of fabric",
	"docs/jobs/actors.md: shop":             "the journey actor-events, with another client",
	"docs/jobs/actors.md: curl":             "the journey actor-events",
	"docs/actions/nats.md: screen":          "TestShellAsksAndHears of fabric",
	"pip install ./clients/python":          "clients/python",
	"scikit-learn.md: python3 search.py":    "test_the_manual of clients/python/tests/with_joblib.py",
	"--backup-to ":                          "TestBackupsByThemselves of fabric",
	"entropy service ":                      "the TestUnits tests of deploy",
	"entropy backup":                        "TestRestoreDrill of fabric",
	"entropy standby":                       "TestStandbyTakesOver of fabric",
	"entropy promote":                       "TestStandbyTakesOver of fabric",
	"entropy restore":                       "TestRestoreDrill of fabric",
	"entropy verify --data":                 "TestVerifyAsAPersonDoes, and those of persistence/journal",
	"entropy repair":                        "TestRepair of persistence/journal",
	"run --in ":                             "the journey run-in, which has a running job",
	"run --gpus 1 --pty":                    "TestRunAsIfItRanHere, which has a terminal",
	"--setup environment.yml":               "TestJourneys, which has conda-forge in make soak",
	"--setup package-lock.json":             "the journey project-npm",
	"Rscript install.R":                     "the journey project-recipes, in make soak",
	"entropy forward $JOB":                  "TestRunAsIfItRanHere, which has a free port",
	"--listen 0.0.0.0":                      "examples/two-hosts",
	"entropy worker --token-file":           "examples/two-hosts",
	" --notify ops ":                        "TestJobsArraysAndSchedulesAreReportedOnce of fabric, which has a target",
	"power.md: entropy worker ":             "the journey evacuate",
	"docs/jobs/multi-node.md: ":             "examples/several-hosts, and TestRingShrinksAndGrows and TestMPILosesHost of fabric",
}

var notRun = map[string]string{
	"make build":                 "TestReadmeFirstCommand of scripts builds the program",
	"./my-worker":                "it is the reader's own program",
	"README.md: make test":       "it runs the tests themselves",
	"README.md: nats ":           "it needs the NATS CLI, and runs until it is interrupted",
	"self-healing.md: entropy":   "it needs a failing worker; the journey black-hole runs these commands",
	"entropy worker pair":        "it needs a worker that shows a code; TestPairing of fabric does the same by the API",
	"sudo ":                      "it changes the machine",
	"-- cat /var/lib/entropy/":   "it needs a root worker, and fails on purpose",
	"git+https":                  "it fetches from another host",
	" --image ":                  "it fetches an image from another host",
	"nats pub":                   "it needs the tool of NATS",
	"--each printer":             "it needs printers",
	"entropy score":              "it computes for minutes, or needs a log of yours",
	"--clickhouse":               "it needs a server of ClickHouse",
	"suggestions accept":         "it needs a suggestion",
	"rules reset":                "it needs an action of a rule that was judged",
	"from-the-image":             "it is the result of such an image",
	"docs/jobs/checkpoints.md: ": "they are lines of a job's program",
	"docs/jobs/pytorch.md: ":     "it needs PyTorch; TestPyTorchThroughCuts of fabric runs the example in make soak",
	"nats-server":                "it needs a server of NATS",
	"entropy control --nats":     "it needs a server of NATS",
}

// keysOf returns the keys of table that match the command c.
func keysOf(c statement, table map[string]string) (keys []string) {
	page := c.page
	if strings.HasPrefix(page, "examples/") {
		page = "examples/README.md"
	}
	for key := range table {
		if strings.Contains(page+": "+c.text, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// standIns are the programs and files that the manual assumes a reader has. Some replace system programs, so that a
// one-minute job takes three seconds and pkill sees only this test cluster's processes.
var standIns = map[string]string{
	"bin/sleep": "#!/bin/sh\nexec /bin/sleep $(($1 * 50))e-3\n",
	"bin/pkill": `#!/bin/sh
for p in $(pgrep -f -- "$3"); do
	[ "$p" != $$ ] && tr '\0' '\n' <"/proc/$p/environ" | grep -qF "$HOME/bin:" && kill -9 "$p" || continue
	# A reader is slower than the exit, which frees the ports.
	while [ "$(ls "/proc/$p/task" 2>/dev/null | wc -l)" -gt 1 ] || grep -qs '^State:.[^Z]' "/proc/$p/status"; do /bin/sleep 0.01; done
done
exit 0
`,
	"bin/nvidia-smi": "#!/bin/sh\n[ $# = 0 ] && echo no device\n",
	"bin/jupyter":    "#!/bin/sh\necho http://127.0.0.1:8888/lab?token=1234 >&2\nexec sleep 60\n",
	"bin/crontab":    "#!/bin/sh\necho MAILTO=me\necho '30 2 * * 1-5 echo \"good night\"'\necho '*/10 * * * * true'\n",
	"bin/journalctl": "#!/bin/sh\necho '{\"__REALTIME_TIMESTAMP\": \"1769877720000000\", \"_HOSTNAME\": \"lab-1\", \"SYSLOG_IDENTIFIER\": \"sshd\", \"MESSAGE\": \"hello\"}'\n",
	"train":          "#!/bin/sh\necho trained\n",
	"train.sh":       "#!/bin/sh\n#SBATCH --job-name=train\necho trained\n",
	"sweep":          "#!/bin/sh\n",
	"infer":          "#!/bin/sh\n",
	"events.jsonl":   `{"ts": "2026-01-31T16:42:00Z", "event_type": "step.done", "entity_id": "order:7", "source": {"system": "shop"}, "tags": {"step": "pack"}, "attrs": {"duration_ms": 3820}}` + "\n",
	"hf.token":       "hf_1234\n",
	"orders.csv":     "order_id,date,status\n7,2026-01-31 16:42,placed\n7,2026-01-31 16:50,packed\n",
	"orders.yaml":    "rules: [{name: orders, match: {order_id: '*'}, event_type: 'order.{status}', entity_id: 'order:{order_id}', ts: date}]\n",
}

// manualLab is a shared cluster for the pages that do not start their own. The cluster and the reader's shell run as an
// unprivileged user, even if root runs the tests.
type manualLab struct {
	dir     string
	program string // a copy of the binary, because the unprivileged user may be unable to read the original
	*role
}

// nobody is the UID under which the manual's commands run if root starts the tests.
const nobody = 65534

// asReader makes cmd run in the directory home, as an unprivileged user who owns that directory.
func asReader(t *testing.T, cmd *exec.Cmd, home string) {
	t.Helper()
	cmd.Dir, cmd.Env = home, environment(home)
	if os.Geteuid() != 0 {
		return
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	err := filepath.WalkDir(home, func(name string, _ fs.DirEntry, err error) error {
		return errors.Join(err, os.Lchown(name, nobody, nobody))
	})
	if err != nil {
		t.Fatal(err)
	}
}

func startManualLab(t *testing.T) *manualLab {
	t.Helper()
	l := &manualLab{dir: openDir(t)}
	t.Cleanup(func() { leftovers.Sweep(l.dir) })
	l.program = filepath.Join(l.dir, "entropy")
	if out, err := exec.Command("cp", program.Entropy(t), l.program).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	l.furnish(t, l.dir)
	up := exec.Command(l.program, "up", "--data", filepath.Join(l.dir, "data"), "--listen", anyPort, "--no-discovery", "--name", "lab-1", "--slots", "8", "--resource", "gpu=8")
	asReader(t, up, l.dir)
	l.role = serving(testbed.Start(t, up))
	return l
}

// furnish installs the standIns and the entropy binary in dir.
func (l *manualLab) furnish(t *testing.T, dir string) {
	t.Helper()
	err := os.MkdirAll(filepath.Join(dir, "bin"), 0o755)
	if err == nil {
		err = os.Symlink(l.program, filepath.Join(dir, "bin", "entropy"))
	}
	for name, text := range standIns {
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// copyCheckout copies into dir the repository files that the manual's commands use.
func copyCheckout(t *testing.T, dir string) {
	t.Helper()
	root := filepath.Join("..", "..")
	rules, err := os.ReadFile(filepath.Join(root, "actors/analyzer/rule/standard.yaml"))
	err = errors.Join(err, os.WriteFile(filepath.Join(dir, "rules.yaml"), rules, 0o644))
	for _, name := range []string{"examples", "actors/analyzer/rule"} {
		err = errors.Join(err, os.CopyFS(filepath.Join(dir, name), os.DirFS(filepath.Join(root, name))))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// environment returns the environment variables of a reader with the given home directory.
func environment(home string) []string {
	var env []string
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "ENTROPY_") && !strings.HasPrefix(v, "XDG_") {
			env = append(env, v)
		}
	}
	// A program with the race detector waits for a second before it ends, unless it is told not to.
	return append(env, "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"), "HOME="+home, "TMPDIR="+home, "XDG_STATE_HOME="+home, "PATH="+filepath.Join(home, "bin")+":"+os.Getenv("PATH"))
}

const anyPort = "127.0.0.1:0"

// reader simulates a user who types one page's commands into a shell.
type reader struct {
	dir      string
	shell    io.Writer
	codes    *bufio.Reader // yields the exit code of each command, one per line
	address  string        // where this page's own control plane listens
	bus      string        // where that control plane's NATS server listens
	commands int
}

// read runs the commands of a page, in a fresh directory.
func (l *manualLab) read(t *testing.T, page string, commands []statement) {
	for _, c := range commands {
		for _, name := range outsideProgram.FindAllString(c.text, -1) {
			testenv.Program(t, strings.Replace(name, "pkill", "pgrep", 1)) // the stand-in for pkill calls pgrep
		}
	}
	r := l.open(t, page)
	for _, c := range commands {
		began := time.Now()
		code, output := r.run(t, c)
		t.Logf("%s (%.1f s)\n%s", c, time.Since(began).Seconds(), output)
		if code != 0 {
			t.Errorf("%s\nexit %d: %s", c, code, output)
		}
		if says := prints.FindStringSubmatch(c.text); says != nil && lastLine(output) != says[1] {
			t.Errorf("%s\nit prints %s", c, output)
		}
	}
}

// outsideProgram matches the external programs that a page may need.
var outsideProgram = regexp.MustCompile(`\b(python3|curl|jq|pgrep|pkill)\b`)

// prints matches a comment that gives a command's expected final output, such as "# prints 42, the answer".
var prints = regexp.MustCompile(`# prints ([^,\n]+)(,.*)?$`)

func lastLine(output string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	return lines[len(lines)-1]
}

// open starts a shell in a directory that contains the files that the page assumes.
func (l *manualLab) open(t *testing.T, page string) *reader {
	t.Helper()
	r := &reader{dir: filepath.Join(l.dir, strings.NewReplacer("/", "-", ".md", "").Replace(page)), address: anyPort, bus: "nats://127.0.0.1:4222"}
	l.furnish(t, r.dir)
	copyCheckout(t, r.dir)
	codes, theirs, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	shell := exec.Command("bash", "-s")
	asReader(t, shell, r.dir)
	shell.ExtraFiles = []*os.File{theirs}
	shell.Env = append(shell.Env, "ENTROPY_SERVER="+l.url, "ENTROPY_TOKEN_FILE="+filepath.Join(l.dir, "data", "admin.token"))
	in, err := shell.StdinPipe()
	if err == nil {
		err = shell.Start()
	}
	theirs.Close()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		logs, _ := filepath.Glob(filepath.Join(r.dir, ".*.log"))
		for _, file := range logs {
			if b, err := os.ReadFile(file); err == nil && t.Failed() {
				t.Logf("%s", b)
			}
		}
		in.Close()
		leftovers.Sweep(r.dir)
		shell.Wait()
		codes.Close()
	})
	r.shell, r.codes = in, bufio.NewReader(codes)
	return r
}

// meet reads the addresses from the startup message of a control plane that the page started. The first time, it also
// points the shell at that control plane and unsets the shared cluster's token.
func (r *reader) meet(greeting string) {
	url := urlPattern.FindString(greeting)
	if r.address == anyPort {
		fmt.Fprintf(r.shell, "export ENTROPY_SERVER=%s; unset ENTROPY_TOKEN_FILE\n", url)
	}
	r.address = strings.TrimPrefix(url, "http://")
	if bus := busPattern.FindString(greeting); bus != "" {
		r.bus = bus
	}
}

var busPattern = regexp.MustCompile(`nats://\S*\d`)

// stays matches the commands that run until they are interrupted. The test runs them in the background.
var stays = regexp.MustCompile(`^(bin/)?entropy (up|control|forward|events --follow|worker --)`)

// run runs one command and returns its exit code, and what it printed.
func (r *reader) run(t *testing.T, c statement) (code int, output string) {
	t.Helper()
	r.commands++
	file := filepath.Join(r.dir, fmt.Sprintf(".output-%d", r.commands))
	text := strings.NewReplacer("/tmp/", r.dir+"/", "/usr/local/bin/", r.dir+"/bin/", "127.0.0.1:7600", r.address, "nats://127.0.0.1:4222", r.bus, "bin/entropy", "entropy").Replace(c.text)
	if err := errors.Join(os.WriteFile(file, nil, 0o666), os.Chmod(file, 0o666)); err != nil {
		t.Fatal(err)
	}
	staying, way := stays.MatchString(c.text), "2>&1"
	if staying {
		way = "2>" + file + ".log &"
		text = strings.Replace(text, "entropy up", "entropy up --no-discovery --listen "+r.address, 1)
	}
	fmt.Fprintf(r.shell, "{\n%s\n} 3>&- </dev/null >%s %s\necho $? >&3\n", text, file, way)
	type answer struct {
		line string
		err  error
	}
	answers := make(chan answer, 1)
	go func() {
		line, err := r.codes.ReadString('\n')
		answers <- answer{line, err}
	}()
	a := await.Value(t, c.String(), answers)
	if _, err := fmt.Sscan(a.line, &code); err != nil {
		t.Fatalf("%s\nthe shell has ended: %v, %v", c, a.err, err)
	}
	if staying && strings.Contains(c.text, "entropy up") { // wait until the control plane is ready; other background commands are not awaited
		await.Until(t, "a control plane does not greet", func() bool {
			b, _ := os.ReadFile(file)
			output = string(b)
			return strings.Contains(output, "Next")
		})
		r.meet(output)
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return code, string(b)
}
