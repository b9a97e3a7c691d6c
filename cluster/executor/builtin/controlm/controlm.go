// Package controlm executes controlm_run, controlm_hold, controlm_free and
// controlm_rerun over the Automation API of Control-M, in the folders that the
// settings allow.
//
// Paths, bodies and answers are those of the published documentation of its run
// service: POST /run/order, POST /run/job/{jobId}/hold, free and rerun, and
// GET /run/job/{jobId}/status and get, /run/jobs/status and /run/status/{runId}, with
// the header x-api-key.
//
// The API has no idempotency keys. Hold, free and rerun look at the job first and
// do nothing when it is as it should be. Ordered jobs carry the action's ID as a
// variable: by it an order whose answer was lost is looked up before it is repeated.
package controlm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
)

// Config says where Control-M is and what may be touched.
type Config struct {
	Endpoint string           `json:"endpoint"` // as in https://controlm:8443/automation-api
	Token    builtin.Secret   `json:"token"`    // of the header x-api-key
	Folders  []string         `json:"folders"`  // "server/folder", each part may have * and ?; none means none
	Timeout  entropy.Duration `json:"timeout"`  // of one request; 0 means 60 s
	MaxWait  entropy.Duration `json:"max_wait"` // longest Retry-After that is waited for here; 0 means 30 s
	Poll     entropy.Duration `json:"poll"`     // between two looks at a run that is waited for; 0 means 10 s
	CA       string           `json:"ca"`       // file of certificates that are trusted beside the system's
}

type api struct {
	Config
	client *http.Client
}

// Register gives the commands to an executor.
func Register(to executor.Registry, conf Config) error {
	conf.Timeout = cmp.Or(conf.Timeout, entropy.Duration(time.Minute))
	conf.MaxWait = cmp.Or(conf.MaxWait, entropy.Duration(30*time.Second))
	if conf.Poll <= 0 {
		conf.Poll = entropy.Duration(10 * time.Second)
	}
	var errs []error
	if u, err := url.Parse(conf.Endpoint); err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" || u.User != nil || u.RawQuery != "" {
		errs = append(errs, errors.New("controlm: the endpoint must be a URL such as https://controlm:8443/automation-api"))
	}
	if err := conf.Token.Validate(); err != nil {
		errs = append(errs, fmt.Errorf("controlm: token: %w", err))
	}
	for _, f := range conf.Folders {
		if _, err := path.Match(f, ""); err != nil || strings.Count(f, "/") != 1 {
			errs = append(errs, fmt.Errorf("controlm: the folder %q is not server/folder", f))
		}
	}
	client, err := builtin.NewClient(true, conf.CA) // the endpoint is a setting, so it may be private
	if err != nil {
		errs = append(errs, fmt.Errorf("controlm: %w", err))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	a := &api{Config: conf, client: client}
	to.Handle("controlm_run", a.run, executor.DryRun(), builtin.Args("orders a Control-M folder, or some of its jobs",
		"ctm* string the server", "folder* string", "jobs string job names, with commas or wildcards (default: all)",
		"hold boolean", "ignore_criteria boolean", "order_date string",
		"variables object", "wait boolean wait for the jobs to finish"))
	for verb, done := range map[string]func(*status, int) bool{
		"hold":  func(s *status, _ int) bool { return bool(s.Held) },
		"free":  func(s *status, _ int) bool { return !bool(s.Held) },
		"rerun": func(s *status, runs int) bool { return runs > 0 && s.Runs > runs || s.active() },
	} {
		to.Handle("controlm_"+verb, a.job(verb, done), executor.DryRun(), builtin.Args(verb+"s a Control-M job",
			"job_id string server:orderID (default: the entity)", "runs integer for rerun: the expected number of runs so far"))
	}
	return nil
}

// flag is a boolean that older versions write as text.
type flag bool

func (f *flag) UnmarshalJSON(b []byte) error {
	*f = flag(strings.Trim(string(b), `"`) == "true")
	return nil
}

// status is the part of a job's status that is looked at.
type status struct {
	JobID  string `json:"jobId"`
	Name   string `json:"name"`
	Folder string `json:"folder"`
	Server string `json:"ctm"`
	Type   string `json:"type"`
	Status string `json:"status"`
	Held   flag   `json:"held"`
	Gone   flag   `json:"deleted"`
	Runs   int    `json:"numberOfRuns"`
}

// active reports whether the job runs or is going to.
func (s *status) active() bool {
	return s.Status == "Executing" || strings.HasPrefix(s.Status, "Wait")
}

func (a *api) allowed(server, folder string) error {
	for _, f := range a.Folders {
		if ok, _ := path.Match(f, server+"/"+folder); ok {
			return nil
		}
	}
	return builtin.NotAllowedf("the folder %s/%s is not in the allowed folders", server, folder)
}

// job makes the handler of a verb that acts on one job, unless that is done.
func (a *api) job(verb string, done func(*status, int) bool) executor.Handler {
	return func(ctx context.Context, t *executor.Task) (any, error) {
		var args struct {
			JobID string `json:"job_id"` // server:orderID
			Runs  int    `json:"runs"`   // of rerun: the number of runs that whoever asks has seen
		}
		if err := t.Args(&args); err != nil {
			return nil, err
		}
		if args.JobID == "" || strings.ContainsAny(args.JobID, "/?#%\\") || args.Runs < 0 || args.Runs > 0 && verb != "rerun" {
			return nil, executor.Invalidf("job_id must be server:order, and runs is valid only for controlm_rerun")
		}
		place := "/run/job/" + url.PathEscape(args.JobID)
		var now status
		if err := a.call(ctx, http.MethodGet, place+"/status", nil, &now); err != nil {
			return nil, err
		}
		if now.Server == "" { // older versions leave it out; the order's ID begins with it
			now.Server, _, _ = strings.Cut(args.JobID, ":")
		}
		if err := a.allowed(now.Server, now.Folder); err != nil {
			return nil, err
		}
		result := map[string]any{"job_id": args.JobID, "name": now.Name, "was": now.Status, "runs": now.Runs}
		switch {
		case t.DryRun():
			result["would"] = verb
			return result, nil
		case done(&now, args.Runs):
			result["already"] = true
			return result, nil
		}
		var answer struct {
			Message string `json:"message"`
			Status  string `json:"status"` // of rerun
		}
		if err := a.call(ctx, http.MethodPost, place+"/"+verb, struct{}{}, &answer); err != nil {
			return nil, err
		}
		if answer.Message != "" {
			result["message"] = answer.Message
		}
		return result, nil
	}
}
