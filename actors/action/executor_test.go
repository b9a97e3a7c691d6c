package action

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/actions"
)

// executor is a simulated executor of orders. A crash loses its tasks but not its spool, which holds the unacknowledged
// results.
type executor struct {
	w     *world
	name  string
	up    bool
	life  int
	tasks map[actions.AttemptID]*task
	spool []*message
}

// task is an attempt held by an executor.
type task struct {
	parcel  *parcel
	started bool
	over    bool
}

// message is a report that is repeated until it is answered.
type message struct {
	typ, id  string
	r        actions.ActionReport
	answered bool
}

func (e *executor) crash() {
	if !e.up {
		return
	}
	e.w.stats["crashes"]++
	e.up = false
	e.life++
	e.tasks = map[actions.AttemptID]*task{}
	e.w.after(time.Duration(e.w.r.IntN(20))*time.Second, func() {
		e.up = true
		for _, m := range e.spool {
			if !m.answered {
				e.tell(m, nil)
			}
		}
	})
}

// tell resends a message until it is answered or the executor crashes.
func (e *executor) tell(m *message, then func(actions.ActionVerdict)) {
	life := e.life
	var again func()
	tries := 0
	again = func() {
		if tries++; m.answered || e.life != life || tries > 200 {
			return
		}
		e.w.send(func() {
			e.w.control.report(m.typ, m.id, m.r, func(v actions.ActionVerdict) {
				if e.life != life || m.answered {
					return
				}
				m.answered = true
				if then != nil {
					then(v)
				}
			})
		})
		e.w.after(time.Duration(min(tries, 15))*time.Second, again)
	}
	again()
}

func (e *executor) message(typ string, o actions.ActionOrder) *message {
	e.w.n++
	id := fmt.Sprintf("r%d", e.w.n)
	e.w.reports[id] = o.AttemptID
	return &message{typ: typ, id: id, r: actions.ActionReport{ActionID: o.ActionID, AttemptID: o.AttemptID, Executor: e.name}}
}

// take receives an order and asks the control plane for permission to execute it.
func (e *executor) take(p *parcel) {
	o := p.order
	if !e.up || e.tasks[o.AttemptID] != nil || len(e.tasks) > 50 {
		return
	}
	t := &task{parcel: p}
	e.tasks[o.AttemptID] = t
	e.tell(e.message(actions.ActionAcceptedType, o), func(v actions.ActionVerdict) {
		p.taken = true
		if v.Verdict != actions.ReportAccepted {
			delete(e.tasks, o.AttemptID)
			return
		}
		if by := e.w.begun[o.AttemptID]; by != "" && by != e.name {
			e.w.fail("attempt %s was begun by %s and by %s", o.AttemptID, by, e.name)
		}
		e.w.begun[o.AttemptID] = e.name
		e.begin(t)
	})
}

func (e *executor) begin(t *task) {
	t.started = true
	life := e.life
	heed := func(v actions.ActionVerdict) { e.heed(t, v) }
	e.tell(e.message(actions.ActionStartedType, t.parcel.order), heed)
	takes := time.Duration(e.w.r.IntN(12000)) * time.Millisecond
	if e.w.r.IntN(10) == 0 {
		takes *= 5 // exceed the timeout
	}
	var beat func()
	beat = func() {
		if e.life == life && !t.over && e.w.r.IntN(6) > 0 {
			e.tell(e.message(actions.ActionProgressType, t.parcel.order), heed)
			e.w.after(3*time.Second, beat)
		}
	}
	beat()
	e.w.after(takes, func() {
		if e.life == life && !t.over {
			e.finish(t, "")
		}
	})
}

// heed handles a verdict. If the verdict cancels the task or rejects its report, the executor stops two times out of three.
func (e *executor) heed(t *task, v actions.ActionVerdict) {
	switch {
	case t.over:
	case v.Cancel && e.w.r.IntN(3) > 0:
		e.finish(t, actions.ActionCanceledType)
	case v.Verdict == actions.ReportAccepted || e.w.r.IntN(3) == 0:
	default:
		t.over = true
		delete(e.tasks, t.parcel.order.AttemptID)
	}
}

// finish spools the task's result and reports it until the control plane answers.
func (e *executor) finish(t *task, typ string) {
	t.over = true
	delete(e.tasks, t.parcel.order.AttemptID)
	if typ == "" {
		typ = actions.ActionSucceededType
		if e.w.r.IntN(4) == 0 {
			typ = actions.ActionFailedType
		}
	}
	m := e.message(typ, t.parcel.order)
	m.r.Kind = []string{"io", "never"}[e.w.r.IntN(20)/19]
	m.r.Final = e.w.r.IntN(30) == 0
	m.r.RetryAfter = int64(e.w.r.IntN(3000))
	e.spool = append(e.spool, m)
	e.tell(m, nil)
	if e.w.chance(10) {
		e.crash()
	}
}

// words formats the counters in stats as text for the test log.
func words(stats map[string]int) string {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(stats)) {
		fmt.Fprintf(&b, " %s=%d", k, stats[k])
	}
	return b.String()
}
