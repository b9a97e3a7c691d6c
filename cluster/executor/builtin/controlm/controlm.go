// Package controlm executes controlm_run, controlm_hold, controlm_free and controlm_rerun through the Control-M
// Automation API, in the folders that the settings allow.
//
// Requests and responses follow the published documentation of the API's run service: POST /run/order,
// POST /run/job/{jobId}/hold, free and rerun, and GET /run/job/{jobId}/status and get, /run/jobs/status and
// /run/status/{runId}, with the header x-api-key.
//
// The API has no idempotency keys. Hold, free and rerun therefore check the job first, and do nothing if it is
// already in the desired state. Ordered jobs carry the action's ID in a variable. If an order's response is lost,
// the executor searches for that ID before ordering again.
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

// Config sets the Control-M endpoint and the folders that actions may use.
type Config struct {
	Endpoint string           `json:"endpoint"` // as in https://controlm:8443/automation-api
	Token    builtin.Secret   `json:"token"`    // sent in the x-api-key header
	Folders  []string         `json:"folders"`  // "server/folder" patterns, with * and ?; an empty list allows nothing
	Timeout  entropy.Duration `json:"timeout"`  // per request; 0 means 60 s
	MaxWait  entropy.Duration `json:"max_wait"` // longest Retry-After to wait for within an attempt; 0 means 30 s
	Poll     entropy.Duration `json:"poll"`     // interval between status checks of a run; 0 means 10 s
	CA       string           `json:"ca"`       // file of CA certificates to trust in addition to the system's
}

type api struct {
	Config
	client *http.Client
}

// Register registers the Control-M commands.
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
	client, err := builtin.NewClient(true, conf.CA) // the operator sets the endpoint, so private addresses are allowed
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

// flag is a boolean that older Control-M versions encode as a string.
type flag bool

func (f *flag) UnmarshalJSON(b []byte) error {
	*f = flag(strings.Trim(string(b), `"`) == "true")
	return nil
}

// status holds the fields of a job's status that this package uses.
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

// active reports whether the job is running or waiting to run.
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

// job returns a handler that applies verb to one job, unless the "done" function reports that the job is already in the
// target state.
func (a *api) job(verb string, done func(*status, int) bool) executor.Handler {
	return func(ctx context.Context, t *executor.Task) (any, error) {
		var args struct {
			JobID string `json:"job_id"` // server:orderID
			Runs  int    `json:"runs"`   // for rerun: the run count that the requester last saw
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
		if now.Server == "" { // older Control-M versions omit the server, but the job ID starts with it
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
			Status  string `json:"status"` // set by rerun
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
