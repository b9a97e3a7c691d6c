package fleetcmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/jobcmd"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// paint wraps s in an ANSI color code, if color is enabled.
func (t *top) paint(color int, s string) string {
	if !t.color {
		return s
	}
	return fmt.Sprintf("\x1b[%dm%s\x1b[0m", color, s)
}

// ANSI codes. Blue marks running jobs, yellow temporary problems, and red problems that need attention.
const (
	bold, inverse, red, yellow, blue, faint = 1, 7, 31, 33, 34, 2
)

// draw returns the lines of the screen.
func (t *top) draw(rows, columns int) []string {
	n := t.status.Jobs
	waits := n[entropy.Pending] + n[entropy.Scheduled] + n[entropy.Retrying] + n[entropy.Lost]
	hour := t.status.Rates["1h"]
	lines := []string{t.paint(bold, cli.Shorten(fmt.Sprintf("Entropy  %d running, %d waiting, %d workers; last hour: %d succeeded, %d failed",
		n[entropy.Running], waits, t.status.Workers[string(jobs.WorkerAlive)], hour.Succeeded, hour.Failed), columns))}
	for _, line := range attentionLines(&t.needs, max(1, rows/5)) {
		lines = append(lines, t.paint(red, cli.Shorten(line, columns)))
	}
	if t.more && t.view == 'j' {
		lines = append(lines, t.paint(faint, cli.Shorten(fmt.Sprintf("the list is cut after %d rows; press / to find other jobs", len(t.jobs)), columns)))
	}
	head, body := t.body(columns)
	lines = append(lines, "", t.paint(faint, cli.Shorten(head, columns)))
	room := max(1, rows-len(lines)-2)
	from := min(max(0, t.at-room+1), max(0, len(body)-room))
	if t.view == 'l' {
		from = max(0, len(body)-room)
	}
	for i := from; i < min(len(body), from+room); i++ {
		line := body[i].text
		if line = cli.Shorten(line, columns); i == t.at && t.view == 'j' {
			line = t.paint(inverse, line+strings.Repeat(" ", max(0, columns-len([]rune(line)))))
		} else if body[i].color != 0 {
			line = t.paint(body[i].color, line)
		}
		lines = append(lines, line)
	}
	for len(lines) < rows-2 {
		lines = append(lines, "")
	}
	foot := "j jobs  w workers  g GPUs  u queues  / find  ↑↓ select  enter log  c cancel  r retry  h hold  q quit"
	switch {
	case t.typing:
		foot = "find: " + t.find + "▏"
	case t.prompt != "":
		foot = t.prompt
	}
	return append(lines, t.paint(yellow, cli.Shorten(cli.Printable(t.message), columns)), t.paint(faint, cli.Shorten(foot, columns)))
}

type topLine struct {
	text  string
	color int
}

// body returns the header and the rows of the current view.
func (t *top) body(columns int) (head string, lines []topLine) {
	switch t.view {
	case 'w':
		return t.workerLines()
	case 'g':
		return t.gpuLines()
	case 'u':
		return t.queueLines()
	case 'l':
		for line := range strings.Lines(t.log) {
			lines = append(lines, topLine{text: cli.Printable(strings.TrimRight(line, "\r\n"))})
		}
		head = "output of job " + t.logTitle
		if member, ok := strings.CutPrefix(string(t.logOf), string(t.chosen)+"."); ok {
			head += ", member " + member
		}
		return head + "; press Esc to go back", lines
	}
	wide := max(12, min(28, columns/5))
	digits := len("JOB")
	for _, j := range t.jobs {
		digits = max(digits, len(numberOr(j, "")))
	}
	const format = "%-*s  %-9s %-*s %-14s %8s  %s"
	const use = "%5s %9s %4s  %s"
	head = fmt.Sprintf(format, digits, "JOB", "STATE", wide, "NAME", "WORKER", "TIME", fmt.Sprintf(use, "CPU", "MEMORY", "GPU", "DETAILS"))
	for _, j := range t.jobs {
		why := cmp.Or(t.why[j.ID], j.Message, jobcmd.WorkOf(&j.Spec))
		if x := jobcmd.ExpectedOf(j.Expected, t.a.Now()); x != "" && j.State == entropy.Running {
			why = x + "; " + why
		}
		color := map[entropy.State]int{entropy.Running: blue, entropy.Failed: red, entropy.Lost: yellow, entropy.Retrying: yellow}[j.State]
		if j.Progress != nil {
			why = j.Progress.String() + "; " + why
		}
		if j.Array != nil { // its counts take the place of the worker and the usage
			lines = append(lines, topLine{fmt.Sprintf("%-*s  %-9s %-*s %s", digits, numberOr(j, "-"), j.State, wide, cli.Shorten(orName(j), wide),
				cli.Printable(jobcmd.Details(j, t.a.Now()))), color})
			continue
		}
		if j.State == entropy.Running { // only running jobs show usage; the others need the space for their reason
			if j.Activity != nil && len(j.Activity.Notices) > 0 {
				why, color = j.Activity.Notices[0].Text, yellow
			}
			cpu, memory, gpu := jobcmd.CurrentUse(j)
			why = fmt.Sprintf(use, cpu, memory, gpu, why)
		}
		lines = append(lines, topLine{fmt.Sprintf(format, digits, numberOr(j, "-"), j.State, wide, cli.Shorten(orName(j), wide),
			cli.Shorten(cli.Dash(jobcmd.WorkerOf(j)), 14), jobcmd.Took(j, t.a.Now()), cli.Printable(why)), color})
	}
	return head, lines
}

func (t *top) workerLines() (string, []topLine) {
	var lines []topLine
	for i := range t.workers {
		w := &t.workers[i]
		load, color := "", 0
		if l := w.Load; l != nil {
			load = fmt.Sprintf("%3.0f %%  %s  %s free", 100*l.CPU, human.Size(l.MemoryUsed), human.Size(l.DiskFree))
		}
		if w.State != jobs.WorkerAlive || !w.Schedulable() || len(w.Restrictions)+len(w.Alarms) > 0 {
			color = yellow
		}
		lines = append(lines, topLine{fmt.Sprintf("%-20s %-12s %3d of %-4s %s", cli.Shorten(string(w.ID), 20),
			cli.Shorten(WorkerState(&w.Worker), 12), w.Running, slotCount(&w.Worker), load), color})
	}
	return fmt.Sprintf("%-20s %-12s %-10s  %s", "WORKER", "STATE", "RUNNING", "CPU, MEMORY, DISK"), lines
}

func (t *top) gpuLines() (string, []topLine) {
	var lines []topLine
	for i := range t.workers {
		w := &t.workers[i]
		gpus := w.GPUs()
		for k := range gpus {
			d := &gpus[k]
			busy, color := "", 0
			if w.Load != nil {
				for _, l := range w.Load.GPUs {
					if l.UUID == d.UUID {
						busy = fmt.Sprintf("%-20s %3.0f %%  %s of %s", cli.Bar(l.Busy, 1, 20), 100*l.Busy, human.Size(l.MemoryUsed), human.Size(d.Memory))
					}
				}
			}
			if d.Why() != "" || w.State == jobs.WorkerLost {
				busy, color = cli.Printable(w.GPUState(d).Health), red
			}
			lines = append(lines,
				topLine{fmt.Sprintf("%-20s %3d  %-24s %s", cli.Shorten(string(w.ID), 20), d.Index, cli.Shorten(cli.Printable(d.Model), 24), busy), color})
			if held := holderWords(holdersOf(w, d), t.a.Now()); held != "" {
				lines = append(lines, topLine{fmt.Sprintf("%26s%s", "", held), blue})
			}
		}
	}
	if len(lines) == 0 {
		lines = []topLine{{text: "no worker has a GPU"}}
	}
	return fmt.Sprintf("%-20s %3s  %-24s %s", "WORKER", "GPU", "MODEL", "BUSY, MEMORY"), lines
}

func (t *top) queueLines() (string, []topLine) {
	queues := maps.Clone(t.policy.Queues)
	if queues == nil {
		queues = map[string]service.QueuePolicy{}
	}
	if _, ok := queues[jobs.DefaultQueue]; !ok {
		queues[jobs.DefaultQueue] = service.QueuePolicy{}
	}
	var lines []topLine
	for _, name := range slices.Sorted(maps.Keys(queues)) {
		q, state, most, color := queues[name], "open", "no limit", 0
		if q.Paused {
			state, color = "paused", yellow
		}
		if q.MaxRunning > 0 {
			most = strconv.Itoa(q.MaxRunning)
		}
		lines = append(lines, topLine{fmt.Sprintf("%-24s %-8s %s", cli.Shorten(name, 24), state, most), color})
	}
	return fmt.Sprintf("%-24s %-8s %s", "QUEUE", "STATE", "MAX RUNNING"), lines
}
