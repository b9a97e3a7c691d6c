package api

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/alarms"
)

// checkTimeout is how long a worker has to start or finish a test job.
const checkTimeout = entropy.Duration(5 * time.Minute)

// checkWorker runs a test job on the calling worker and responds with an explanation of the job's state. The caller
// cannot influence the job's spec, and gets one test job per registration.
func (s *Server) checkWorker(w *response, r *http.Request) error {
	var host jobs.WorkerHost
	if err := readWorker(w, r, smallBody, &host); err != nil {
		return err
	}
	ctx := r.Context()
	name := core.PrincipalFrom(ctx).Name
	all, err := s.conf.Service.Workers(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(all, func(w entropy.WorkerInfo) bool { return string(w.ID) == name && w.State == jobs.WorkerAlive })
	if i < 0 {
		return entropy.Errorf(entropy.CodeConflict, "worker %s is not connected", name)
	}
	if holder := all[i].Host(); !holder.Same(host) {
		return entropy.Errorf(entropy.CodeConflict, "worker %s runs on another machine: %s", name, holder).WithHint("%s", host.CopyAdvice())
	}
	key := fmt.Sprintf("check-%.64s-%d", all[i].SpoolID, all[i].Incarnation)
	results, err := s.conf.Service.Submit(ctx, []entropy.Submission{{IdempotencyKey: key, Spec: entropy.JobSpec{
		Name: "worker-check", Command: []string{"true"}, Require: map[string]string{jobs.LabelWorker: name},
		Retry: entropy.RetryPolicy{MaxAttempts: 1}, QueueTimeout: checkTimeout, RunTimeout: checkTimeout}}})
	if err != nil {
		return err
	}
	if err := results[0].Err(); err != nil {
		return err
	}
	x, err := s.conf.Service.Explain(ctx, results[0].ID)
	busy := all[i].Running >= all[i].Capacity() || all[i].Labels[alarms.LabelSupervisor] != ""
	if err == nil && x.State == entropy.Pending && (!all[i].Schedulable() || busy) {
		if _, err = s.conf.Service.Cancel(ctx, x.JobID, entropy.Operation{}); err == nil {
			x.State = entropy.Canceled // x's summary still explains why the job was pending
		}
	}
	return w.result(x, err)
}
