package notices

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const (
	maxMail = 256 << 10 // bytes of a merged e-mail
	// frameBytes is the space reserved for the header and footer of a message that merges several notifications.
	frameBytes = 300
	// stateRunning labels warnings about running jobs when a merged message counts its jobs by state.
	stateRunning = "running with a warning"
)

// digestOrder lists the states of jobs, the most urgent first.
var digestOrder = []string{string(entropy.Failed), stateHeld, stateNever, stateRunning, string(entropy.Canceled), string(entropy.Succeeded)}

// limit returns the maximum size of a merged message, in bytes.
func (m *mailboxes) limit(to address) int {
	if m.targets[to.target].Kind == notify.Email {
		return maxMail
	}
	return notify.MaxText
}

// fitting returns how many of the queued notifications, from the first on, fit into one message of limit bytes. Job
// notifications always fit, because their list can be truncated. Alarms must be sent in full.
func fitting(letters []*letter, to address, limit int) int {
	for i, l := range letters {
		if limit -= len(l.summary) + 2; to.alarms && i > 0 && limit < frameBytes {
			return i
		}
	}
	return len(letters)
}

// sendMerged sends several notifications as one message. The message's ID is derived from all of their IDs, so a
// receiver drops it as a duplicate only if it has seen exactly the same set before.
func (m *mailboxes) sendMerged(ctx context.Context, to address, letters []*letter) (any, error) {
	if len(letters) == 1 {
		text, fields, err := letters[0].compose(ctx)
		if err != nil {
			return nil, err
		}
		if m.targets[to.target].Merge { // such a webhook may be a push service, which limits messages in bytes
			text = shorten(text, m.limit(to))
		}
		return m.send(ctx, letters[0].task, to, text, fields)
	}
	var ids, texts []string
	for _, l := range letters {
		ids, texts = append(ids, l.task.ActionID()), append(texts, l.summary)
	}
	slices.Sort(ids)
	task := &executor.Task{Order: actions.ActionOrder{ActionID: (&message{cause: strings.Join(ids, " ")}).id()}, Log: letters[0].task.Log}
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
