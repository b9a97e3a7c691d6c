package overview

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/problems"
	"github.com/entropy-fabric/entropy/internal/analysis/incident"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/format/shell"
	"github.com/entropy-fabric/entropy/internal/rights"
)

const (
	// window is how long a failed job is listed as needing attention, unless it is retried or dismissed.
	window = 24 * time.Hour
	// maxOfKind limits how many problems of one kind a response lists.
	maxOfKind = 50
	// maxPages limits the pages of lost jobs or of actions read for one response.
	maxPages = 20
	// maxExplained limits the calls to Explain for one response.
	maxExplained = 1000
	// oldAnomaly is the age from which an open anomaly is shown with its full date.
	oldAnomaly = 30 * 24 * time.Hour
	// analyzerTimeout bounds the wait for an analyzer that is busy.
	analyzerTimeout = 5 * time.Second
)

// survey collects the problems that need attention, for one call of [Overview.Attention].
type survey struct {
	*Overview
	service.Attention

	tenant    string // the calling user's tenant; "" for callers who see all tenants
	dismissed dismissals
	list      problems.Snapshot
}

// Attention returns the problems that need human attention and that the caller may see. A user sees the workers, and their own
// jobs and actions. If one check fails, it is listed in the result's Unchecked field, and the other checks still run.
func (o *Overview) Attention(ctx context.Context, status *entropy.Status) service.Attention {
	s := &survey{Overview: o, tenant: core.PrincipalFrom(ctx).Within(), list: o.conf.Problems.Of(ctx, status),
		Concerns: []service.Concern{}, Anomalies: []analysis.DeviationGroup{}, Unchecked: []string{}}
	s.dismissed, _ = o.dismissed() // without the file, dismissed concerns are shown again
	for _, alarm := range status.AlarmDetails {
		s.add(service.Concern{Kind: service.ConcernAlarm, Key: "alarm:" + alarms.Key(alarm), Title: alarms.Line(alarm)})
	}
	for _, source := range []struct {
		name  string
		check func(context.Context) error
	}{{"workers", s.workers}, {"approvals", s.approvals}, {"lost jobs", s.stuck},
		{"idle jobs", s.idle}, {"waiting jobs", s.unrunnable}, {"held arrays", s.heldArrays}, {"failed jobs", s.failures},
		{"kinds of actors", s.kinds}, {"anomalies", s.anomalies}} {
		if err := source.check(ctx); err != nil {
			s.Unchecked = append(s.Unchecked, "cannot check "+source.name+": "+entropy.AsError(err).Message)
		}
	}
	if n := status.DeadLetters; n > 0 && s.tenant == "" {
		s.add(service.Concern{Kind: service.ConcernDeadLetters, Key: "dead_letters", Count: n,
			Title: human.Count(n, "dead letter"), Detail: "failed actions can be replayed or dropped"})
	}
	return s.Attention
}

func (s *survey) add(c service.Concern) {
	if c.At == nil || !s.dismissed.hide(c.Key, *c.At) {
		s.Concerns = append(s.Concerns, c)
	}
}

// workerKey and anomalyKey return the keys of the concerns that can be dismissed.
func workerKey(id string) string { return "worker:" + id }

func anomalyKey(entity, step string) string { return "anomaly:" + entity + "/" + step }

func (s *survey) workers(context.Context) error {
	for i := range s.list.Open {
		w := s.list.Open[i].Lost
		if w == nil {
			continue
		}
		c := service.Concern{Kind: service.ConcernWorker, Key: workerKey(string(w.ID)), Worker: w.ID, Detail: w.Reason,
			Title: "worker " + string(w.ID) + " is lost", At: w.LostAt, Dismissible: w.LostAt != nil && s.tenant == ""}
		if _, silence, ok := reasons.NoHeartbeat.Cut(w.Reason); ok { // the duration is as of the loss, not current
			c.Detail = "it was declared lost after " + silence + " without a heartbeat"
		}
		s.add(c)
	}
	for i := range s.list.Workers {
		w := &s.list.Workers[i]
		if w.State == jobs.WorkerLeft || w.State == jobs.WorkerLost {
			continue
		}
		if w.Quarantined {
			s.add(service.Concern{Kind: service.ConcernWorker, Key: workerKey(string(w.ID)), Worker: w.ID, Detail: w.Reason,
				Title: "worker " + string(w.ID) + " is quarantined"})
		}
		for _, d := range w.Devices {
			if index := strconv.Itoa(d.Index); d.Aside != "" {
				s.add(service.Concern{Kind: service.ConcernGPU, Key: "gpu:" + string(w.ID) + "/" + index, Worker: w.ID, Device: index,
					Title: "GPU " + index + " of " + string(w.ID) + " gets no jobs", Detail: d.Aside})
			}
		}
	}
	return s.list.WorkersErr
}

// eachPage calls the read function with the cursor of each page, until it returns an empty cursor. It fails after
// maxPages pages, so that the response shows the check as incomplete.
func eachPage(read func(cursor string) (next string, err error)) (err error) {
	cursor := ""
	for range maxPages {
		if cursor, err = read(cursor); err != nil || cursor == "" {
			return err
		}
	}
	return entropy.Errorf(entropy.CodeUnavailable, "there are too many, and only the newest were examined")
}

func (s *survey) approvals(ctx context.Context) error {
	listed := 0
	return eachPage(func(cursor string) (string, error) {
		page, err := s.conf.Service.Actions(ctx, entropy.ActionFilter{States: []actions.ActionState{actions.ActionAwaiting}, Limit: entropy.MaxBatch, Cursor: cursor})
		for _, a := range page.Actions {
			if s.tenant != "" && !rights.Requested(core.PrincipalFrom(ctx), a) {
				continue
			}
			if listed++; listed > maxOfKind {
				s.Omitted++
				continue
			}
			s.add(service.Concern{Kind: service.ConcernApproval, Key: "action:" + string(a.ID), Action: string(a.ID), At: &a.CreatedAt,
				Title: "action " + a.Spec.Command + " awaits approval", Detail: "requested by " + a.Principal})
		}
		return page.Next, err
	})
}

// anomalies adds the analyzer's open alarms, and the recent ones that the "entropy surprise" command lists by default.
func (s *survey) anomalies(ctx context.Context) error {
	if s.conf.Analyzer == nil || s.tenant != "" {
		return nil
	}
	if s.list.AnalyzerErr != nil {
		return s.list.AnalyzerErr
	}
	ctx, cancel := context.WithTimeout(ctx, analyzerTimeout)
	defer cancel()
	all, err := s.conf.Analyzer.Deviations(ctx, entropy.DeviationFilter{Bounded: true, Recent: true, Limit: entropy.MaxBatch})
	if err != nil {
		return err
	}
	recent := make(map[string]bool, len(all))
	for i := range all {
		recent[all[i].ID] = true
	}
	for i := range s.list.Open {
		if d := s.list.Open[i].Deviation; d != nil && !d.Muted && !recent[d.ID] {
			all = append(all, *d)
		}
	}
	groups := analysis.GroupDeviations(all)
	last, old := map[bool]int{true: 1}, s.conf.Now().Add(-oldAnomaly)
	slices.SortStableFunc(groups, func(a, b analysis.DeviationGroup) int {
		return cmp.Or(last[!a.Open]-last[!b.Open], last[a.Last.Before(old)]-last[b.Last.Before(old)], cmp.Compare(b.Bits, a.Bits))
	})
	s.Anomalies = groups[:min(len(groups), maxOfKind)]
	for i := range groups {
		switch g := &groups[i]; {
		case analysis.IsPeerChannel(g.Channel), g.Channel == incident.Silent: // already reported among the status alarms
		case g.Open && i >= maxOfKind:
			s.Omitted++
		case g.Open:
			s.add(service.Concern{Kind: service.ConcernAnomaly, Key: anomalyKey(g.EntityID, g.Step),
				Dismissible: true, Entity: g.EntityID, Step: g.Step, At: &g.Last,
				Title: "anomaly in " + g.EntityID + ", step " + g.Step, Detail: describeAnomaly(g, s.list.Open, s.conf.Now())})
		}
	}
	return nil
}

// describeAnomaly explains an open anomaly. In an imported history, one stays open for years if its series ended with it.
func describeAnomaly(g *analysis.DeviationGroup, open []problems.Problem, now time.Time) string {
	text := cmp.Or(append(slices.Clone(g.Why), g.Channel)...)
	if overdue := describeOverdue(g, open); overdue != "" {
		text += "; overdue: " + overdue + "; see entropy surprise --open --each"
	} else if g.Entities > 1 {
		text += "; other entities had similar anomalies; see entropy surprise --each"
	}
	if now.Sub(g.Last) > oldAnomaly {
		text += "; it dates from " + g.Last.Format(time.DateOnly) +
			"; to end it, run: entropy surprise adopt " + shell.Words(g.EntityID) + " " + shell.Words(g.Step)
	}
	return text
}
