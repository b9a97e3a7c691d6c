package journal

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"log/slog"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	jobsapi "github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/analysis/accounting"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// toFormat13 undoes the schema of format 14.
const toFormat13 = `ALTER TABLE job DROP dir; PRAGMA user_version=13;`

// toFormat12 also undoes format 13.
const toFormat12 = toFormat13 + `DROP INDEX job_group; ALTER TABLE job DROP grp; DELETE FROM job_block WHERE field = 8; PRAGMA user_version=12;`

// toFormat11 also undoes format 12, in a journal from which no job was pruned.
const toFormat11 = toFormat12 + `
	DROP TABLE job_block; DROP TABLE array_row; DROP TABLE storage; DROP TABLE storage_tenant; DROP TABLE storage_change;
	DELETE FROM usage; ALTER TABLE usage RENAME TO pruned_usage; ALTER TABLE job DROP search; ALTER TABLE job DROP title; ALTER TABLE job DROP retry_of;
	ALTER TABLE job DROP principal; ALTER TABLE job DROP member; ALTER TABLE job DROP duration_ms; PRAGMA user_version=11`

func oneOf[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

// randomLab is a random history, and a naive reference for the questions that rows answer.
type randomLab struct {
	*testing.T
	rng    *rand.Rand
	j      *Journal
	now    time.Time
	jobs   []*tracker // including the pruned ones
	arrays map[entropy.JobID]*jobsapi.Array
}

func (l *randomLab) submit() (changes []core.Change) {
	r, id := l.rng, name("Job_%d", len(l.jobs))
	s := entropy.JobSpec{Name: oneOf(r, "", "fit", "Äpfel", "Zeta"), Tenant: oneOf(r, "", "lab"), Queue: oneOf(r, "", "gpu"), Env: map[string]string{"KEY": "hunter2"},
		Command: []string{oneOf(r, "sh", "python"), oneOf(r, "a", "50%", strings.Repeat("long ", 300))}, Labels: oneOf(r, nil, map[string]string{"team": "x"})}
	if s.Retry.MaxAttempts = 2; r.IntN(2) == 0 {
		s.Labels = map[string]string{oneOf(r, groupLabels...): oneOf(r, "a", "b", name("%d", len(l.jobs)/20)), "team": oneOf(r, "x", "y")}
	}
	if r.IntN(8) == 0 {
		changes, members := layOut(l.T, entropy.JobID(id), 1+r.IntN(12), s)
		l.jobs, l.arrays[entropy.JobID(id)] = append(l.jobs, members...), changes[0].State.(*jobsapi.Array)
		return changes
	}
	k, first := newTracker(id), submitCmd(s)
	k.now, first.Principal, l.jobs = l.now, oneOf(r, personPrefix+"ann", personPrefix+"bob", "admin:ann"), append(l.jobs, k)
	return []core.Change{k.change(l, first)}
}

func (l *randomLab) step() []core.Change {
	r := l.rng
	if l.now = l.now.Add(time.Duration(1+r.IntN(200)) * time.Second); len(l.jobs) == 0 || r.IntN(25) == 0 {
		return l.submit()
	}
	k := oneOf(r, l.jobs[max(0, len(l.jobs)-20):]...)
	commands := []jobsapi.JobCommand{jobsapi.Wake{}, jobsapi.Assign{AssignmentID: entropy.AssignmentID(name("a%d", l.now.Unix())),
		WorkerID: oneOf[entropy.WorkerID](r, "w1", "w2"), Incarnation: 1, ClaimSeq: uint64(l.now.Unix()), TTL: time.Minute}}
	if len(k.job.Attempts) > 0 {
		t := oneOf(r, k.job.Attempts...)
		commands = append(commands, jobsapi.Ack{AssignmentID: t.AssignmentID, WorkerID: t.WorkerID},
			jobsapi.Reattach{AssignmentID: t.AssignmentID, WorkerID: t.WorkerID, Incarnation: 1, TTL: time.Minute})
		if t.StartedAt != nil {
			commands = append(commands, jobsapi.EndLease{AssignmentID: t.AssignmentID, Cause: jobsapi.CauseWorkerLost, Silence: time.Second, Eligible: 3},
				jobsapi.Complete{WorkerID: t.WorkerID, JobID: k.job.ID, AssignmentID: t.AssignmentID,
					Outcome: oneOf(r, jobsapi.OutcomeSucceeded, jobsapi.OutcomeFailed), Usage: &jobsapi.Usage{Wall: entropy.Duration(l.now.Sub(*t.StartedAt) / 2)}})
		}
	}
	cmd := oneOf(r, commands...)
	if r.IntN(60) == 0 {
		cmd = jobsapi.Cancel{}
	} else if r.IntN(20) == 0 {
		set := oneOf(r, entropy.JobSpec{Name: "Äpfel", Queue: "gpu"}, entropy.JobSpec{Command: []string{"sh", strings.Repeat("long ", 300)}})
		cmd = jobsapi.Edit{Change: jobsapi.SpecChange{Set: set}}
	}
	if d, err := k.job.Decide(cmd, l.now); err != nil || len(d.Events) == 0 {
		return nil
	}
	k.now = l.now.Add(-time.Millisecond)
	c := k.change(l, cmd)
	c.Before = oneOf(r, c.Before, nil)
	return []core.Change{c}
}

// listing returns the IDs that a query must list.
func (l *randomLab) listing(jobs []*entropy.Job, q RowQuery) (ids []entropy.JobID) {
	var rows []*entropy.Job
	groups := map[driver.Value][]*entropy.Job{}
	for _, j := range jobs {
		groups[groupOf(j)] = append(groups[groupOf(j)], j)
	}
	for _, j := range jobs {
		switch a, group := j.Spec.Array, groups[groupOf(j)]; {
		case q.Collapse && q.Filter.Group && groupOf(j) != nil:
			if j == group[0] && slices.ContainsFunc(group, q.Filter.Selects) {
				tally := jobsapi.ArrayTally{States: map[entropy.State]int64{}}
				for _, member := range group {
					tally.States[member.State]++
				}
				rows = append(rows, &entropy.Job{ID: j.ID, Spec: j.Spec, Principal: j.Principal, State: tally.State()})
			}
		case !q.Filter.Selects(j):
		case a == nil || !q.Collapse:
			rows = append(rows, j)
		case len(rows) == 0 || rows[len(rows)-1].ID != a.Of:
			tally, err := l.j.Members(bg, a.Of)
			noError(l.T, err)
			whole := l.arrays[a.Of].Job(&tally)
			if s := tally.States; s[entropy.Running]+s[entropy.Succeeded]+s[entropy.Failed] > 0 {
				whole.StartedAt = &whole.CreatedAt
			}
			rows = append(rows, whole)
		}
	}
	key := func(j *entropy.Job) string {
		return map[string]string{"name": strings.ToLower(cmp.Or(j.Spec.Name, j.Spec.Command[0])), "state": stateKey(j.State),
			"owner": strings.TrimPrefix(j.Principal, personPrefix), "duration": keyOf(int64(j.Elapsed(l.now)))}[q.Sort]
	}
	if slices.SortStableFunc(rows, func(a, b *entropy.Job) int { return cmp.Compare(key(a), key(b)) }); !q.Ascending {
		slices.Reverse(rows)
	}
	for _, j := range rows {
		ids = append(ids, j.ID)
	}
	return ids
}

func (l *randomLab) filter() (f entropy.JobFilter) {
	r := l.rng
	for range r.IntN(4) {
		at := epoch0.Add(time.Duration(r.Int64N(int64(l.now.Sub(epoch0)))))
		oneOf(r, func() { f.User = oneOf(r, "ann", "admin:ann", "t", "nobody") }, func() { f.Tenant = oneOf(r, "lab", "default") },
			func() { f.Search = oneOf(r, "äPFEL", "hunter2", "long sh", "job_1", "%", "w2", "team=x gpu") }, func() { f.Queue = oneOf(r, "gpu", "default") },
			func() { f.States = []entropy.State{oneOf(r, entropy.States...), oneOf(r, entropy.States...)} }, func() { f.Name = "fit" },
			func() { f.Labels = map[string]string{"team": "x"} }, func() { f.Since = at }, func() { f.Until = at }, func() { f.ActiveSince = at })()
	}
	f.Limit = 3 + r.IntN(40)
	return f
}

func (l *randomLab) checkListings(when string) {
	var jobs []*entropy.Job
	noError(l.T, l.j.EachJob(bg, func(_ int64, j *entropy.Job) { jobs = append(jobs, j) }))
	for range testenv.Count(40, 500) {
		q := RowQuery{Filter: l.filter(), Collapse: l.rng.IntN(2) == 0, Ascending: l.rng.IntN(2) == 0, Now: l.now,
			Sort: oneOf(l.rng, "", "name", "state", "owner", "duration")}
		q.Filter.Group = l.rng.IntN(3) > 0
		var got []entropy.JobID
		for more := true; more && len(got) <= len(jobs); {
			rows, err := l.j.Rows(bg, q)
			noError(l.T, err)
			for _, row := range rows {
				got, q.After, q.AfterKey = append(got, cmp.Or(row.Array, row.Job.ID)), row.No, row.Key
			}
			more = len(rows) == q.Filter.Limit
		}
		if want := l.listing(jobs, q); !slices.Equal(got, want) {
			l.Fatalf("%s: %+v\nlists %v\n want %v", when, q, got, want)
		}
		if n, err := l.j.CountJobs(bg, q.Filter); err != nil || !q.Collapse && int(n) != len(got) {
			l.Fatalf("%s: %+v counts %d of %d jobs: %v", when, q, n, len(got), err)
		}
	}
}

func (l *randomLab) check(when string) {
	verifiedFile(l, l.j.path)
	l.checkListings(when)
	for _, by := range []string{"user", "tenant", "queue", "worker"} {
		q := service.UsageQuery{By: by, Tenant: oneOf(l.rng, "", "lab"), Since: epoch0.Add(time.Duration(l.rng.IntN(20)) * time.Hour)}
		want, _ := accounting.NewReport(q, l.now)
		for _, k := range l.jobs {
			accounting.Past(k.job, new(accounting.History), want.Add)
			accounting.Running(k.job, l.now, want.Add)
		}
		got, err := l.j.Usage(bg, q)
		if err != nil || got.Total.CPULostHours == 0 || !slices.EqualFunc(got.Rows, want.Result().Rows, func(a, b service.UsageRow) bool {
			return a.Name == b.Name && a.Attempts == b.Attempts && math.Abs(a.CPUHours-b.CPUHours)+math.Abs(a.CPULostHours-b.CPULostHours)+math.Abs(a.WaitHours-b.WaitHours) < 1e-6
		}) {
			l.Fatalf("%s: usage %+v\nwant %+v: %v", when, got.Rows, want.Result().Rows, err)
		}
	}
}

// proves O-2, P-4
func TestRowsEqualAReplay(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Count(1, 5)) {
		l := &randomLab{T: t, rng: rand.New(rand.NewPCG(seed, 1)), now: epoch0, arrays: map[entropy.JobID]*jobsapi.Array{}}
		cfg := Config{Path: filepath.Join(t.TempDir(), "journal.db"), Now: func() time.Time { return l.now }, unsafe: true}
		repair := func(when string) {
			_, err := Repair(bg, cfg.Path, cfg.Path+".new")
			noError(t, err)
			cfg.Path += ".new"
			l.j = open(t, cfg)
			l.check(when)
		}
		for l.j = open(t, cfg); len(l.jobs) < 200; {
			must(t, l.j, slices.Concat(l.step(), l.step(), l.step(), l.step())...)
		}
		l.now = l.now.Add(time.Minute)
		l.check("as written")
		noError(t, l.j.Close())
		raw(t, cfg.Path, toFormat12)
		verifiedFile(t, cfg.Path)
		l.j = open(t, cfg)
		l.check("after the migration of format 12")
		noError(t, l.j.Close())
		raw(t, cfg.Path, toFormat11)
		verifiedFile(t, cfg.Path)
		old, err := newReader(bg, cfg.Path)
		noError(t, err)
		if n, err := old.CountJobs(bg, entropy.JobFilter{}); err != nil || n != int64(len(l.jobs)) {
			t.Errorf("%d of %d jobs before the migration: %v", n, len(l.jobs), err)
		}
		_, err = old.Jobs(bg, entropy.JobFilter{Search: "job"})
		wantCode(t, err, entropy.CodeInvalid)
		noError(t, old.Close())
		l.j = open(t, cfg)
		l.check("after the migration")
		noError(t, l.j.Close())
		raw(t, cfg.Path, toFormat11)
		repair("after a repair of format 11")
		c := Cut{Upto: l.j.Seq(), Gone: map[int64]bool{}}
		noError(t, l.j.EachEnded(bg, l.now, func(e Ended) error { c.Gone[e.No] = e.No < 150; return nil }))
		noError(t, l.j.EachArray(bg, func(a StoredArray) { c.Gone[a.No] = true }))
		if report, err := l.j.Cut(bg, c); err != nil || report.Jobs == 0 {
			t.Fatalf("cut: %+v, %v", report, err)
		}
		l.check("after a prune")
		repair("after a repair")
	}
}

// proves P-4: an interrupted backfill resumes, reports its progress, and counts no job twice.
func TestBackfillResumes(t *testing.T) {
	t.Parallel()
	checkBackfillResumes(t, func(string) {})
}

// checkBackfillResumes fails a backfill's second transaction, calls meanwhile, and then lets the backfill finish.
func checkBackfillResumes(t *testing.T, meanwhile func(path string)) {
	var log strings.Builder
	cfg := Config{Path: filepath.Join(t.TempDir(), "journal.db"), Now: func() time.Time { return epoch0.Add(time.Hour) }, unsafe: true,
		Logger: slog.New(slog.NewTextHandler(&log, nil))}
	j := open(t, cfg)
	var changes []core.Change
	for i := range backfillJobs + 10 {
		k := newTracker(name("job-%d", i))
		if changes = append(changes, k.submit(t, spec())); i%5 == 0 {
			changes = append(changes, k.assign(t, "w", 1), k.ack(t), k.succeed(t))
		}
	}
	must(t, j, changes...)
	noError(t, j.Close())
	raw(t, cfg.Path, toFormat11, `CREATE TRIGGER crash BEFORE INSERT ON meta WHEN new.v = '1010' BEGIN SELECT raise(FAIL, 'crash'); END`)
	if _, err := Open(bg, cfg); err == nil || !strings.Contains(err.Error(), "crash") {
		t.Fatalf("the second transaction did not fail: %v", err)
	}
	raw(t, cfg.Path, "DROP TRIGGER crash")
	meanwhile(cfg.Path)
	verifiedFile(t, cfg.Path)
	j = open(t, cfg)
	verifiedFile(t, cfg.Path)
	if r, err := j.Usage(bg, service.UsageQuery{}); err != nil || r.Total.Attempts != 202 || !strings.Contains(log.String(), "jobs_done=1000 jobs=1010") {
		t.Errorf("%+v, %v; log:\n%s", r.Total, err, &log)
	}
}

func TestVerifyChecksRows(t *testing.T) {
	t.Parallel()
	for _, damage := range []string{"UPDATE job SET search = ''", "DELETE FROM job_block WHERE field = 2", "UPDATE array_row SET finished_ms = 0",
		"UPDATE job SET grp = 'x'", "UPDATE job SET dir = '/x/'", "DELETE FROM job_block WHERE field = 8"} {
		j := open(t, Config{unsafe: true})
		runArray(t, j, "array", 2)
		raw(t, j.path, damage)
		if r, err := j.Verify(bg, nil); err != nil || r.ProblemCount == 0 {
			t.Errorf("%s went unnoticed: %v", damage, err)
		}
	}
}

// proves O-2: a listing reads its page from an index, in order.
func TestListingPlans(t *testing.T) {
	t.Parallel()
	type filter = entropy.JobFilter
	const blocks = "SEARCH b USING PRIMARY KEY (field=? AND member=? AND "
	j, failed := open(t, Config{}), []entropy.State{entropy.Failed}
	for _, c := range []struct {
		q    RowQuery
		want string
	}{
		{RowQuery{Filter: filter{User: "ann"}}, blocks + "value=? AND block>?"},
		{RowQuery{Filter: filter{Tenant: "lab"}}, blocks + "value=? AND block>?"},
		{RowQuery{Filter: filter{Tenant: "lab", States: failed}}, "job_state (state=? AND rowid>? AND rowid<?)"},
		{RowQuery{Filter: filter{Held: true}}, "job_state"},
		{RowQuery{Filter: filter{ActiveSince: epoch0}}, "job_state (state=? AND rowid>?"},
		{RowQuery{Filter: filter{Name: "fit", States: failed}}, "job_name"},
		{RowQuery{Filter: filter{Queue: "gpu"}}, "job_queue"},
		{RowQuery{Filter: filter{Labels: map[string]string{"a": "b"}}}, "(key=? AND value=? AND ordinal>?"},
		{RowQuery{Filter: filter{Array: "a"}}, "(kind=? AND target=? AND ordinal>?"},
		{RowQuery{Filter: filter{Parent: "a"}}, "(kind=? AND target=? AND ordinal>?"},
		{RowQuery{Collapse: true}, blocks},
		{RowQuery{Filter: filter{Group: true}, Collapse: true}, blocks},
		{RowQuery{Sort: "state"}, "job_state"},
		{RowQuery{Sort: "name", After: 1}, blocks + "(value,block)<"},
		{RowQuery{Sort: "owner", After: 1, Ascending: true, Collapse: true}, blocks + "(value,block)>"},
		{RowQuery{Sort: "duration", After: 1}, blocks + "(value,block)<"},
	} {
		var steps []string
		err := j.with(bg, func(conn *conn) error {
			p, err := j.plan(context.Background(), conn, &c.q.Filter)
			for _, s := range c.q.statements(&p) {
				if !strings.HasPrefix(s.sql, "SELECT j.ordinal, j.duration_ms") { // unfinished jobs are sorted
					err = errors.Join(err, conn.each(bg, "EXPLAIN QUERY PLAN "+s.sql, s.args, func(row []driver.Value) error {
						steps = append(steps, str(row[3]))
						return nil
					}))
				}
			}
			return err
		})
		if got := strings.Join(steps, "\n"); err != nil || !strings.Contains(got, c.want) || strings.Contains(got, "SCAN") || strings.Contains(got, "B-TREE") {
			t.Errorf("want %s, got %v:\n%s", c.want, err, got)
		}
	}
}

func TestUntrack(t *testing.T) {
	t.Parallel()
	j := open(t, Config{unsafe: true})
	table := j.Storage()
	for want, step := range slices.Backward([]func(context.Context, string) error{table.Untrack, table.Track}) {
		noError(t, step(bg, jobsapi.DefaultTenant))
		must(t, j, newTracker(name("job-%d", want)).submit(t, spec()))
		tracked, err := table.Tracked(bg)
		noError(t, err)
		if n, err := table.Backlog(bg, jobsapi.DefaultTenant); err != nil || int(n) != want || len(tracked) != want {
			t.Errorf("%d changes of %v, want %d: %v", n, tracked, want, err)
		}
	}
}
