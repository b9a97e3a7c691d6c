package notices

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const (
	maxMail = 256 << 10 // bytes of a merged e-mail
	// frameBytes is the room for the first and last line of a merged message.
	frameBytes = 300
	// stateRunning is the state under which a merged message counts the notices about running jobs.
	stateRunning = "running with a warning"
)

// digestOrder lists the states of jobs, the most urgent first.
var digestOrder = []string{string(entropy.Failed), stateRunning, string(entropy.Canceled), string(entropy.Succeeded)}

// limit returns the maximum size of a merged message, in bytes.
func (m *mailboxes) limit(to address) int {
	if m.targets[to.target].Kind == notify.Email {
		return maxMail
	}
	return notify.MaxText
}

// fitting returns how many of the leading letters fit into one merged message. A list of jobs may be truncated, but
// every alarm is sent in full.
func fitting(letters []*letter, to address, limit int) int {
	for i, l := range letters {
		if limit -= len(l.summary) + 2; to.alarms && i > 0 && limit < frameBytes {
			return i
		}
	}
	return len(letters)
}

// sendMerged sends letters as one message. The message's ID is derived from the letters' IDs, so a receiver
// deduplicates it only against a message with the same letters.
func (m *mailboxes) sendMerged(ctx context.Context, to address, letters []*letter) (any, error) {
	if len(letters) == 1 {
		text, fields, err := letters[0].compose(ctx)
		if err != nil {
			return nil, err
		}
		if m.targets[to.target].Merge { // push services count bytes
			text = shorten(text, m.limit(to))
		}
		return m.send(ctx, letters[0].task, to, text, fields)
	}
	var ids, texts []string
	for _, l := range letters {
		ids, texts = append(ids, l.task.ActionID()), append(texts, l.summary)
	}
	slices.Sort(ids)
	task := &executor.Task{Order: entropy.ActionOrder{ActionID: (&message{cause: strings.Join(ids, " ")}).id()}, Log: letters[0].task.Log}
	task.Order.Attempt = slices.MaxFunc(letters, func(a, b *letter) int { return a.task.Order.Attempt - b.task.Order.Attempt }).task.Order.Attempt
	text := fmt.Sprintf("[%d messages] %s", len(letters), strings.Join(texts, "\n\n"))
	if !to.alarms {
		text = jobDigest(ctx, letters, m.limit(to)-frameBytes)
	}
	return m.send(ctx, task, to, text, map[string]any{"kind": "merged", "count": len(letters)})
}

// shorten cuts the middle out of a text of more than limit bytes, because a job's error is at the end.
func shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return human.Ellipsis(text, limit/2) + strings.ToValidUTF8(text[len(text)-limit/2:], "")
}

// jobDigest counts jobs by state and lists them, the most urgent first. Their details follow while there is room.
func jobDigest(ctx context.Context, letters []*letter, room int) string {
	slices.SortStableFunc(letters, func(a, b *letter) int {
		return cmp.Compare(slices.Index(digestOrder, a.state), slices.Index(digestOrder, b.state))
	})
	var b strings.Builder
	fmt.Fprintf(&b, "%d jobs: %s\n", len(letters), countStates(letters))
	for i, l := range letters {
		if room -= len(l.summary) + 1; room < 0 {
			return b.String() + "\nNot listed: " + countStates(letters[i:]) + "\n\nMore: entropy jobs"
		}
		b.WriteString("\n" + l.summary)
	}
	for _, l := range letters {
		text, _, err := l.compose(ctx)
		if room -= len(text) + 2; err != nil || room < 0 {
			return b.String() + "\n\nMore about each: entropy job NUMBER"
		}
		b.WriteString("\n\n" + text)
	}
	return b.String()
}

func countStates(letters []*letter) string {
	counts := make(map[string]int)
	for _, l := range letters {
		counts[l.state]++
	}
	var parts []string
	for _, state := range digestOrder {
		if counts[state] > 0 {
			parts = append(parts, fmt.Sprint(counts[state], " ", state))
		}
	}
	return strings.Join(parts, ", ")
}
