package fabric_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// calendarLab is a control plane with the default policy, in virtual time. It is closed between its working days,
// because simulating the ticks of an idle day would take minutes.
type calendarLab struct {
	*model
	ctx context.Context
}

func inCalendarLab(t *testing.T, f func(l *calendarLab)) {
	testenv.Integration(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		noGossip := func(c *fabric.ControlConfig) { c.Gossip.Off = true } // its sockets would stop virtual time
		f(&calendarLab{&model{t: t, dir: t.TempDir(), options: []func(*fabric.ControlConfig){noGossip}}, t.Context()})
	})
}

// day opens the control plane with a worker whose runners count messages, calls work, prunes, and lets a day pass.
func (l *calendarLab) day(work func()) {
	l.control = l.open(l.dir)
	ctx, cancel := context.WithCancel(l.ctx)
	var running sync.WaitGroup
	defer func() { cancel(); running.Wait(); l.control.Close(); <-time.After(oneDay) }()
	l.register()
	running.Go(func() { fabric.RunRelays(ctx, l.control) })
	running.Go(func() {
		for seq := uint64(1); ctx.Err() == nil; seq++ {
			claim, _ := l.worker.Claim(ctx, jobs.ClaimRequest{Incarnation: l.incarnation, ClaimSeq: seq, Want: 1, Wait: entropy.Duration(time.Second)})
			for i := range claim.Assignments {
				running.Go(func() { l.runRunner(&claim.Assignments[i]) })
			}
		}
	})
	work()
	<-time.After(20 * time.Second) // the runners end, and the ledger catches up
	_, err := fabric.PruneAt(ctx, l.control, time.Now(), false)
	l.must(err)
}

func (l *calendarLab) runRunner(a *jobs.Assignment) {
	_, err := l.worker.Ack(l.ctx, jobs.AckRequest{Incarnation: l.incarnation, Items: []entropy.Held{{JobID: a.JobID, AssignmentID: a.AssignmentID}}})
	token := core.WithPrincipal(l.ctx, core.Principal{Role: core.RoleJob, Name: string(a.JobID), Token: string(a.AssignmentID)})
	for reply := (jobs.LoanReply{}); err == nil && !reply.End; {
		request := jobs.LoanRequest{Want: 100}
		for _, loan := range reply.Loans {
			n, _ := strconv.Atoi(string(loan.State)) // a new actor has none
			count := fmt.Append(nil, n+1)
			request.Commits = append(request.Commits, jobs.LoanCommit{Loan: loan.ID,
				Commit: jobs.TurnCommit{State: count, Turns: []jobs.TurnResult{{Number: loan.Messages[0].Number, Reply: count}}}})
		}
		reply, err = l.control.Service().ExchangeLoans(token, a.JobID, request)
	}
	if err == nil {
		_, err = l.worker.Complete(l.ctx, jobs.CompleteRequest{Incarnation: l.incarnation, Items: []jobs.Completion{{JobID: a.JobID,
			AssignmentID: a.AssignmentID, SpoolID: "spool", CompletionSeq: uint64(time.Now().UnixNano()), Outcome: jobs.OutcomeSucceeded}}})
	}
	if err != nil {
		l.t.Error(err)
	}
}

var counterSpec = entropy.JobSpec{Command: []string{"count"}}

// ask defines a missing kind, as the Go library does.
func (l *calendarLab) ask(kind, name, key string) (count string, _ error) {
	r, err := l.control.Service().SendNamed(l.ctx, jobs.NamedMessage{To: jobs.ActorName{Kind: kind, Name: name}, Body: []byte("1"),
		Key: key, Wait: entropy.Duration(time.Second), Define: &counterSpec})
	return string(r.Reply), err
}

// askEach asks a kind's first actors at once, which must all reply with count.
func (l *calendarLab) askEach(kind string, actors, count int) {
	var callers sync.WaitGroup
	for i := range actors {
		callers.Go(func() {
			if got, err := l.ask(kind, strconv.Itoa(i), entropy.NewID()); err != nil || got != strconv.Itoa(count) {
				l.t.Errorf("%s/%d replied %q, want %d; error %v", kind, i, got, count, err)
			}
		})
	}
	callers.Wait()
}

func (l *calendarLab) number(query string, args ...any) (n int) {
	db, err := sql.Open("sqlite3", filepath.Join(l.dir, fabric.JournalFile))
	l.must(err)
	defer db.Close()
	l.must(db.QueryRow(query, args...).Scan(&n))
	return n
}

// rows counts the rows of all the journal's tables.
func (l *calendarLab) rows() map[string]int {
	db, err := sql.Open("sqlite3", filepath.Join(l.dir, fabric.JournalFile))
	l.must(err)
	defer db.Close()
	var list []byte
	var tables []string
	l.must(db.QueryRow("SELECT json_group_array(name) FROM sqlite_schema WHERE type = 'table'").Scan(&list))
	l.must(json.Unmarshal(list, &tables))
	rows := map[string]int{}
	for _, table := range tables {
		rows[table] = l.number("SELECT count(*) FROM " + table)
	}
	return rows
}

// proves P-4 (retention)
func TestSteadyAsksDoNotGrowTheJournal(t *testing.T) {
	inCalendarLab(t, func(l *calendarLab) {
		const actors, rounds = 20, 3
		count := 0
		month := func() (pages int, rows map[string]int) {
			for range 31 {
				l.day(func() {
					for range rounds {
						count++
						l.askEach("counter", actors, count)
					}
				})
			}
			return l.number("SELECT page_count - freelist_count FROM pragma_page_count, pragma_freelist_count"), l.rows()
		}
		pages, rows := month()
		pagesLater, rowsLater := month()
		if pagesLater > pages+pages/20 { // B-trees that rows pass through are not equally full at all times
			l.t.Errorf("the journal grew from %d to %d pages", pages, pagesLater)
		}
		// These have a row for each start, for each day's usage, and for each value that a job of the actors' block ever had.
		exempt := []string{"start", "usage", "job_block"}
		for table, n := range rowsLater {
			margin := rows[table]/20 + 10 // a row for each day would exceed it
			if table == "batch_seal" {    // how many commits share a batch varies; without pruning, the rows would double
				margin = rows[table] * 2 / 3
			}
			if !slices.Contains(exempt, table) && n > rows[table]+margin {
				l.t.Errorf("the table %s grew from %d to %d rows", table, rows[table], n)
			}
		}
	})
}

func TestKeyOutlastsItsMessage(t *testing.T) {
	inCalendarLab(t, func(l *calendarLab) {
		for i, step := range []struct {
			daysLater int
			count     string
			code      entropy.Code
		}{{0, "1", ""}, {5, "1", ""}, {1, "1", ""}, {20, "", entropy.CodeConflict}, {0, "", entropy.CodeConflict}, {0, "7", ""}} {
			<-time.After(time.Duration(step.daysLater) * oneDay)
			l.day(func() {
				if count, err := l.ask("counter", "ann", "key"); count != step.count || entropy.ErrorCode(err) != step.code {
					l.t.Errorf("step %d: the reply is %q, %v", i, count, err)
				}
				_, err := l.ask("counter", "ann", "") // it supersedes the state
				l.must(err)
				l.settle(70)
			})
		}
	})
}

// defineAsRelease060 stores a kind without a period for its history.
func (l *calendarLab) defineAsRelease060(name string) {
	l.must(l.control.Service().DefineKind(l.ctx, name, counterSpec))
	kinds, err := l.control.Service().Kinds(l.ctx, "")
	l.must(err)
	k := kinds[0]
	k.History = 0
	attrs, err := json.Marshal(k)
	l.must(err)
	e := entropy.Event{ID: entropy.NewID(), TS: time.Now(), Type: jobs.ActorKindDefined, Source: entropy.Source{System: "entropy"}, Attrs: attrs, Schema: 1}
	l.must(k.Apply(e))
	entity, version := k.Entity()
	l.must(fabric.AppendAsIs(l.ctx, l.control, core.Change{Entity: entity, Expected: version - 1, Events: []entropy.Event{e}, State: &k}))
}

func TestBuiltInRuleYields(t *testing.T) {
	ofKind := map[string]string{jobs.LabelKind: "counter"}
	for name, c := range map[string]struct {
		stored           bool
		rule             service.RetentionRule
		history, runners bool // are kept for nine days
		advised          bool
	}{
		"no rule":               {},
		"a stored kind":         {stored: true, history: true, advised: true},
		"its own rule":          {stored: true, rule: service.RetentionRule{Labels: ofKind, Jobs: jobs.DefaultHistory}},
		"forever":               {rule: service.RetentionRule{Labels: ofKind}, history: true},
		"all jobs":              {rule: service.RetentionRule{Jobs: entropy.Duration(10 * oneDay)}, history: true, runners: true},
		"only all jobs' output": {rule: service.RetentionRule{Output: entropy.Duration(oneDay)}},
		"its queue, forever":    {rule: service.RetentionRule{Queue: "default"}, history: true, runners: true, advised: true},
	} {
		t.Run(name, func(t *testing.T) {
			inCalendarLab(t, func(l *calendarLab) {
				if c.stored {
					l.day(func() { l.defineAsRelease060("counter") })
				}
				l.day(func() {
					l.changeRetention(func(r *service.Retention) { r.Set(c.rule) })
					l.must(l.control.Service().DefineKind(l.ctx, "counter", counterSpec))
					l.askEach("counter", 1, 1)
					l.askEach("counter", 1, 2)
				})
				<-time.After(8 * oneDay)
				l.day(func() {
					l.settle(70)
					sizes, err := fabric.ActorHistory(l.ctx, l.control, 1)
					tooSmall, _ := fabric.ActorHistory(l.ctx, l.control, 1<<20)
					if err != nil || sizes["counter"] > 0 != c.advised || tooSmall != nil {
						l.t.Errorf("the unlimited history is %v, and %v below the threshold; error %v", sizes, tooSmall, err)
					}
				})
				messages := l.number("SELECT count(*) FROM (SELECT type FROM event UNION ALL SELECT type FROM kept_event) WHERE type = ?", jobs.JobMessageReceived)
				if runners := l.number("SELECT count(*) FROM job") - 1; messages > 0 != c.history || runners > 0 != c.runners {
					l.t.Errorf("%d messages and %d runners are left", messages, runners)
				}
				l.day(func() { l.askEach("counter", 1, 3) })
			})
		})
	}
}
