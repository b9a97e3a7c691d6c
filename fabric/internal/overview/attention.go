package overview

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/fabric/internal/problems"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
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
		s.alarm(ctx, alarm)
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

// alarm adds an alarm. It names a held actor, which the alarm's own text must not, because notification targets get that.
func (s *survey) alarm(ctx context.Context, a service.Alarm) {
	c := service.Concern{Kind: service.ConcernAlarm, Key: "alarm:" + alarms.Key(a), Title: alarms.Line(a)}
	if a.Job != "" {
		c.Job, _ = s.conf.Service.Job(ctx, a.Job) // without the job, the alarm stands alone
	}
	if j := c.Job; j != nil && j.RunnerOf() == "" {
		name := cmp.Or(j.Spec.Name, strconv.FormatUint(j.Number, 10))
		if j.Spec.Named != nil {
			name = j.Spec.Named.String()
		}
		c.Title = "actor " + name + " is held: " + c.Title
	}
	s.add(c)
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
