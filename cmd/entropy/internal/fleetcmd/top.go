package fleetcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/jobcmd"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
)

const topLong = `Show a live view of jobs, workers, GPUs, queues and job output in the terminal.

The keys are listed at the bottom of the screen. The view refreshes every two seconds and
after each key press.`

func topCommand(a *cli.App) *cobra.Command {
	var find string
	c := &cobra.Command{Use: "top", Short: "Watch jobs, workers, GPUs and queues", Long: topLong,
		Args: cli.Argument(0, 0, ""), Example: "  entropy top\n  entropy top --find vision"}
	c.Flags().StringVar(&find, "find", "", "show only jobs that match all of these `WORDS`")
	return a.Command(c, func(ctx context.Context, _ []string) error {
		screen, ok := terminal.Is(a.Stdout)
		keyboard, typed := terminal.Is(a.Stdin)
		if !ok || !typed {
			return cli.Usagef("top needs a terminal").WithHint("in a script, use entropy status -o json, or entropy jobs -o json")
		}
		client, err := a.Connect()
		if err != nil {
			return err
		}
		t := &top{a: a, client: client, find: find, color: a.Env("NO_COLOR") == "" && a.Env("TERM") != "dumb"}
		return t.run(ctx, screen, keyboard)
	})
}

// topInterval is the refresh interval of top.
const topInterval = 2 * time.Second

// top holds the screen state of "entropy top". One goroutine owns it.
type top struct {
	a      *cli.App
	client cli.Client
	color  bool

	view      byte // 'j' jobs, 'w' workers, 'g' GPUs, 'u' queues or 'l' log
	find      string
	typing    bool // key presses edit the search text
	at        int
	chosen    entropy.JobID
	logOf     entropy.JobID // the job whose log is shown: the chosen one, or a member of it
	logTitle  string        // the number and name of the chosen job
	prompt    string        // pending confirmation prompt, which the y key accepts
	onConfirm func(context.Context) error
	message   string
	offline   string // the message of the last refresh that failed

	status  entropy.Status
	needs   service.Attention
	jobs    []*entropy.Job
	more    bool // jobs is incomplete
	workers []entropy.WorkerInfo
	policy  entropy.Policy
	why     map[entropy.JobID]string
	log     string
}

func (t *top) run(ctx context.Context, screen, keyboard *os.File) error {
	restore, err := terminal.Raw(keyboard)
	if err != nil {
		return err
	}
	defer restore()
	fmt.Fprint(screen, "\x1b[?1049h\x1b[?25l")       // switch to the alternate screen and hide the cursor
	defer fmt.Fprint(screen, "\x1b[?25h\x1b[?1049l") // restore both
	keys := make(chan string)
	go readKeys(ctx, keyboard, keys)
	resized := make(chan os.Signal, 1)
	signal.Notify(resized, cli.SignalResized)
	defer signal.Stop(resized)
	tick := time.NewTicker(topInterval)
	defer tick.Stop()
	t.view = 'j'
	for t.refresh(ctx); ; {
		rows, columns, err := terminal.Size(screen)
		if err != nil || rows < 4 || columns < cli.LeastWidth {
			rows, columns = 24, 80
		}
		fmt.Fprint(screen, "\x1b[H"+strings.Join(t.draw(rows, columns), "\x1b[K\r\n")+"\x1b[K\x1b[J")
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-resized:
		case <-tick.C:
			t.refresh(ctx)
		case k, ok := <-keys:
			if !ok || !t.press(ctx, k) {
				return nil
			}
			t.refresh(ctx)
		}
	}
}

// keyNames maps the byte sequences of special keys to names. Longer sequences must come first.
var keyNames = [][2]string{{"\x1b[A", "up"}, {"\x1bOA", "up"}, {"\x1b[B", "down"}, {"\x1bOB", "down"},
	{"\x1b", "escape"}, {"\r", "enter"}, {"\n", "enter"}, {"\x7f", "back"}, {"\b", "back"}, {"\x03", "quit"}, {"\x04", "quit"}}

// otherKey matches the escape sequence of a key that top ignores, such as Left or Page Down.
var otherKey = lazyregexp.New(`^\x1b[\[O]([C-~]|[0-9;]+[@-~])`)

// keysIn splits terminal input into keys. One read may contain several.
func keysIn(said string) (keys []string) {
next:
	for said != "" {
		if other := otherKey().FindString(said); other != "" {
			said = said[len(other):]
			continue
		}
		for _, k := range keyNames {
			if rest, ok := strings.CutPrefix(said, k[0]); ok {
				keys, said = append(keys, k[1]), rest
				continue next
			}
		}
		r, n := utf8.DecodeRuneInString(said)
		keys, said = append(keys, string(r)), said[n:]
	}
	return keys
}

// readKeys sends each key press to the channel, as a character or as a name from keyNames.
func readKeys(ctx context.Context, from *os.File, to chan<- string) {
	defer close(to)
	b := make([]byte, 64)
	for {
		n, err := from.Read(b)
		if err != nil {
			return
		}
		for _, k := range keysIn(string(b[:n])) {
			select {
			case to <- k:
			case <-ctx.Done():
				return
			}
		}
	}
}

// topTimeout limits each of the two steps of a screen refresh: fetching the current view's data, and fetching the
// problems that need attention.
const topTimeout = 5 * time.Second

// refresh fetches the data for the current view, and then the list of problems that need attention. That list has its
// own timeout, so that a slow reply is not reported as a lost connection.
func (t *top) refresh(ctx context.Context) {
	if err := t.fetchView(ctx); err != nil {
		t.offline = "not connected: " + entropy.AsError(err).Message
		t.message = t.offline
		return
	}
	if t.message == t.offline {
		t.message = ""
	}
	ctx, cancel := context.WithTimeout(ctx, topTimeout)
	defer cancel()
	t.needs = attention(ctx, t.client, &t.status)
}

func (t *top) fetchView(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, topTimeout)
	defer cancel()
	if t.status, err = t.client.Status(ctx); err != nil {
		return err
	}
	switch t.view {
	case 'j', 'l':
		page, more, err := jobcmd.Rows(ctx, t.client, entropy.JobFilter{OmitEnv: true, Search: t.find, Limit: 200})
		if err != nil {
			return err
		}
		t.jobs, t.more = page.Jobs, more
		if i := slices.IndexFunc(t.jobs, func(j *entropy.Job) bool { return j.ID == t.chosen }); i >= 0 && t.view == 'j' {
			t.at = i
		}
		t.explain(ctx)
		if t.view == 'l' && t.chosen != "" {
			chunk, err := t.client.Log(ctx, entropy.LogQuery{JobID: t.logOf, Stream: "stdout", Offset: -32 << 10})
			if t.log = string(chunk.Data); err != nil {
				t.log = entropy.AsError(err).Message
			}
		}
	case 'w', 'g':
		t.workers, err = t.client.Workers(ctx)
	case 'u':
		t.policy, err = t.client.Policy(ctx)
	}
	return err
}

// explain fetches the reasons why the first ten pending jobs are waiting.
func (t *top) explain(ctx context.Context) {
	t.why = map[entropy.JobID]string{}
	for _, j := range t.jobs {
		if j.State == entropy.Pending && j.Array == nil && len(t.why) < 10 {
			if x, err := t.client.Explain(ctx, j.ID); err == nil {
				t.why[j.ID] = x.Summary
			}
		}
	}
}

// press handles a key press. It returns false if top should quit.
func (t *top) press(ctx context.Context, k string) bool {
	switch {
	case t.prompt != "":
		t.prompt = ""
		if k == "y" {
			t.message = "done"
			if err := t.onConfirm(ctx); err != nil {
				t.message = entropy.AsError(err).Message
			}
		}
	case k == "quit":
		return false
	case t.typing:
		t.typed(k)
	case k == "q" || k == "escape" && t.view == 'j':
		return false
	case k == "escape":
		t.view = 'j'
	case k == "j" || k == "w" || k == "g" || k == "u":
		t.view, t.at, t.message = k[0], 0, ""
	case k == "/":
		t.typing, t.view, t.find = true, 'j', ""
	case k == "up":
		t.move(-1)
	case k == "down":
		t.move(1)
	case t.view == 'j' && t.job() != nil:
		t.change(ctx, k, t.job())
	}
	return true
}

func (t *top) typed(k string) {
	switch k {
	case "enter", "escape":
		t.typing = false
	case "up", "down":
	case "back":
		t.find = string([]rune(t.find)[:max(0, len([]rune(t.find))-1)])
	default:
		if cli.Printable(k) == k {
			t.find += k
		}
	}
}

func (t *top) job() *entropy.Job {
	if t.at < len(t.jobs) {
		return t.jobs[t.at]
	}
	return nil
}

func (t *top) move(by int) {
	t.at = max(0, t.at+by)
	if t.view == 'j' {
		t.at = min(t.at, max(0, len(t.jobs)-1))
		if j := t.job(); j != nil {
			t.chosen = j.ID
		}
	}
}

// change handles a key that acts on the selected job. Keys that modify the job ask for confirmation first.
func (t *top) change(ctx context.Context, k string, j *entropy.Job) {
	name := orName(j)
	if j.Array != nil {
		name = "the array " + name
	}
	ask := func(what string, do jobcmd.Changer) {
		t.prompt, t.onConfirm = what+" "+name+"? y/n", func(ctx context.Context) error {
			_, err := do(t.client, ctx, j.ID, entropy.Operation{ID: entropy.NewID()})
			return err
		}
	}
	switch k {
	case "enter", "l":
		t.openLog(ctx, j)
	case "c":
		ask("cancel", cli.Client.Cancel)
	case "r":
		ask("retry", cli.Client.Retry)
	case "h":
		if j.Held || j.Array != nil && j.Array.Held > 0 {
			ask("release", cli.Client.Release)
		} else {
			ask("hold", cli.Client.Hold)
		}
	}
}

// openLog shows the output of a job. For an array, it prefers a running member, then a failed one.
func (t *top) openLog(ctx context.Context, j *entropy.Job) {
	t.view, t.chosen, t.logOf, t.log = 'l', j.ID, j.ID, ""
	t.logTitle = strings.TrimSpace(numberOr(j, string(j.ID)) + " " + cli.Printable(j.Spec.Name))
	if j.Array == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, topTimeout)
	defer cancel()
	var err error
	if t.logOf, err = jobcmd.SampleMember(ctx, t.client, j, entropy.Running, entropy.Failed, entropy.Succeeded); err != nil {
		t.view, t.message = 'j', entropy.AsError(err).Message
	}
}

func orName(j *entropy.Job) string { return cmp.Or(cli.Printable(j.Spec.Name), string(j.ID)) }
