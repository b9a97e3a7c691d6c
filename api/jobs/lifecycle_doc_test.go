package jobs_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/golden"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves J-1: the reference page on states, and the list of all transitions, are generated from the transition tables.
func TestLifecycleDoc(t *testing.T) {
	testenv.Integration(t)
	testenv.SkipUnderRace(t)
	golden.Check(t, "../../docs/reference/states.md", statesPage())
	golden.Check(t, "TRANSITIONS.md", transitionsPage())
}

const generatedNote = `<!-- Generated from the tables in the code. Do not edit: run "make generate". -->`

// statesPage returns the manual's page, which has the diagrams and the attributes of job events.
func statesPage() []byte {
	var b strings.Builder
	b.WriteString("# States of jobs, workers and actions\n\n" + generatedNote + `

Each arrow is labeled with the events that cause it. The [transition tables](../../api/jobs/TRANSITIONS.md) also list the
events that change no state.

## Job

`)
	writeJobDiagram(&b)
	b.WriteString(`
A job that you cancel keeps running until its worker confirms the end of its processes, or its lease ends.

### Event attributes

Each event has these fields in ` + "`attrs`" + `. Fields in parentheses are optional.

| event | attrs |
|---|---|
`)
	attrs := seenAttrs()
	attrs[jobs.JobTurnsCommitted], attrs[jobs.JobEffectsDelivered] = "(`principal`), (`assignment_id`), `mail`", "`mail`" // no JobCommand produces these
	for _, typ := range jobs.JobEventTypes {
		fmt.Fprintf(&b, "| `%s` | %s |\n", typ, attrs[typ])
	}
	b.WriteString("\n## Worker\n\n")
	writeWorkerDiagram(&b)
	b.WriteString("\nDraining and quarantined are flags beside the state. Only `worker.resumed` clears them.\n")
	b.WriteString("\n## Action\n\n")
	writeActionDiagram(&b)
	return []byte(b.String())
}

// transitionsPage returns the page beside the code, which lists every transition.
func transitionsPage() []byte {
	var jobRows, workerRows, actionRows transitionTable
	for _, x := range jobs.JobTransitions {
		jobRows.add(string(x.From), x.Event, string(x.To), x.Note)
	}
	for _, x := range jobs.WorkerTransitions {
		workerRows.add(string(x.From), x.Event, string(x.To), x.Note)
	}
	for _, x := range actions.ActionTransitions {
		actionRows.add(string(x.From), x.Event, string(x.To), x.Note)
	}
	var b strings.Builder
	b.WriteString("# Transitions of jobs, workers and actions\n\n" + generatedNote + `

These tables list every state transition and the event that causes it. Entropy rejects any other transition. The manual has
the [diagrams](../../docs/reference/states.md).

## Job
`)
	jobRows.write(&b)
	b.WriteString(`
"Late" means after the attempt's lease had ended. ` + "`cancel_requested`" + ` is a flag, not a state: a running job keeps
running until its worker confirms the end of its processes or its lease ends, and is canceled then, whatever
its worker reports.

## Worker
`)
	workerRows.write(&b)
	b.WriteString("\n## Action\n")
	actionRows.write(&b)
	b.WriteString("\n`cancel_requested` is a flag here, too. Progress reports from executors are kept in memory and are not events.\n")
	return []byte(b.String())
}

func orDash(s string) string {
	if s == "" {
		return "–"
	}
	return s
}

// transitionTable has the rows of a table of transitions.
type transitionTable []transitionRow

type transitionRow struct{ from, event, to, note string }

// add adds a transition. Transitions that differ only in their source share a row.
func (t *transitionTable) add(from, event, to, note string) {
	if to == from {
		to = "unchanged"
	}
	if i := slices.IndexFunc(*t, func(r transitionRow) bool { return r.event == event && r.to == to && r.note == note }); i >= 0 {
		(*t)[i].from += ", " + from
		return
	}
	*t = append(*t, transitionRow{orDash(from), event, to, note})
}

func (t *transitionTable) write(b *strings.Builder) {
	b.WriteString("\n| from | event | to | note |\n|---|---|---|---|\n")
	for _, r := range *t {
		fmt.Fprintf(b, "| %s | `%s` | %s | %s |\n", r.from, r.event, r.to, r.note)
	}
}

// edges groups the events of a transition table by source and target state, in table order.
type edges struct {
	order  []string
	labels map[string][]string
}

func (e *edges) add(from, to, event string) {
	if e.labels == nil {
		e.labels = make(map[string][]string)
	}
	if from == "" {
		from = "[*]"
	}
	k := from + " --> " + to
	if e.labels[k] == nil {
		e.order = append(e.order, k)
	}
	e.labels[k] = append(e.labels[k], event[strings.Index(event, ".")+1:])
}

func (e *edges) write(b *strings.Builder, ends ...string) {
	b.WriteString("```mermaid\nstateDiagram-v2\n")
	for _, k := range e.order {
		fmt.Fprintf(b, "    %s: %s\n", k, strings.Join(e.labels[k], ", "))
	}
	for _, s := range ends {
		fmt.Fprintf(b, "    %s --> [*]\n", s)
	}
	b.WriteString("```\n")
}

func writeJobDiagram(b *strings.Builder) {
	var e edges
	for _, x := range jobs.JobTransitions {
		if x.From != x.To { // self-transitions would clutter the diagram
			e.add(string(x.From), string(x.To), x.Event)
		}
	}
	e.write(b, "succeeded", "failed", "canceled")
}

func writeWorkerDiagram(b *strings.Builder) {
	var e edges
	for _, x := range jobs.WorkerTransitions {
		if string(x.From) != string(x.To) || x.Event == jobs.WorkerRegistered {
			e.add(string(x.From), string(x.To), x.Event)
		}
	}
	e.write(b)
}

func writeActionDiagram(b *strings.Builder) {
	var e edges
	for _, x := range actions.ActionTransitions {
		if x.From != x.To {
			e.add(string(x.From), string(x.To), x.Event)
		}
	}
	e.write(b)
}

// seenAttrs runs many random jobs and lists the attributes seen on each event type. Attributes that were not always
// present are in parentheses.
func seenAttrs() map[string]string {
	count := make(map[string]int)
	keys := make(map[string]map[string]int)
	for seed := range uint64(2400) {
		r := newRandomJob(seededChooser{rand.New(rand.NewPCG(seed, 3))})
		if seed >= 2000 {
			r.asActor()
		}
		r.seen = func(e jobs.JobEvent) {
			var m map[string]json.RawMessage
			if err := json.Unmarshal(must(json.Marshal(&e.Attrs)), &m); err != nil {
				panic(err)
			}
			count[e.Type]++
			if keys[e.Type] == nil {
				keys[e.Type] = make(map[string]int)
			}
			for k := range m {
				keys[e.Type][k]++
			}
		}
		for range 60 {
			r.step(panicker{})
		}
	}
	return describeAttrs(count, keys)
}

func describeAttrs(count map[string]int, keys map[string]map[string]int) map[string]string {
	order := attrOrder()
	out := make(map[string]string)
	for typ, seen := range keys {
		var names []string
		for _, k := range slices.SortedFunc(maps.Keys(seen), func(a, b string) int { return order[a] - order[b] }) {
			if seen[k] == count[typ] {
				names = append(names, "`"+k+"`")
			} else {
				names = append(names, "(`"+k+"`)")
			}
		}
		out[typ] = strings.Join(names, ", ")
	}
	return out
}

// attrOrder maps the JSON name of each JobAttrs field to its position in the struct.
func attrOrder() map[string]int {
	order := make(map[string]int)
	typ := reflect.TypeFor[jobs.JobAttrs]()
	for i := range typ.NumField() {
		name, _, _ := strings.Cut(typ.Field(i).Tag.Get("json"), ",")
		order[name] = i
	}
	return order
}

// panicker is a fataler that panics, for code that has no testing.T.
type panicker struct{}

func (panicker) Helper() {}

func (panicker) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
