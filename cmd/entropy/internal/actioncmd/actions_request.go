package actioncmd

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// requestFlags holds the flags of "entropy actions request".
type requestFlags struct {
	file                                          string
	id, key, entity, tenant, priority, corr, args string
	notBefore                                     string
	arg, each                                     []string
	atOnce                                        int
	ttl, timeout, heartbeat                       time.Duration
	tries                                         int
	dryRun, approval, wait                        bool
	waitTimeout                                   time.Duration
}

const requestLong = `Request an action and print its ID. An executor that provides COMMAND runs it.

With -f, the request envelope is read from a file ("-" for standard input) and sent
unchanged; see docs/actions/overview.md. The same --id, or the same --idempotency-key
within a tenant, always refers to the same action.

With --each, the command runs once for each entity and the results are collected. The
action succeeds if all of them succeed.

With --wait, the exit code is 0 if the action succeeded, 7 if it failed or was canceled,
and 8 if --wait-timeout expired first.`

func actionsRequestCommand(a *cli.App) *cobra.Command {
	var f requestFlags
	c := &cobra.Command{Use: "request COMMAND | -f FILE", Short: "Request an action and print its ID", Long: requestLong, Args: cli.Argument(0, 1, "a command"),
		Example: `  entropy actions request restart_job --arg job_id=abc123 --entity job:abc123 --wait
  entropy actions request deploy --args '{"version": 7}' --dry-run
  entropy actions request restart_printer --each printer:1,printer:2 --wait
  entropy actions request -f envelope.json`}
	s := c.Flags()
	f.register(s)
	s.StringVarP(&f.file, "file", "f", "", "read the request envelope from `FILE`, or - for standard input")
	s.StringVar(&f.id, "id", "", "the action's `ID` (default: generated)")
	s.StringVar(&f.key, "idempotency-key", "", "requests with the same `KEY` create only one action")
	s.StringVar(&f.notBefore, "not-before", "", "do not run before `TIME`: RFC 3339, or a duration from now")
	s.BoolVar(&f.wait, "wait", false, "wait for the action to finish and show the result")
	cli.DurationVar(s, &f.waitTimeout, "wait-timeout", 0, "stop waiting after `DURATION` and exit with code 8 (default: no limit)")
	return a.Command(c, func(ctx context.Context, args []string) error {
		envelope, err := f.envelope(ctx, a, args)
		if err != nil {
			return err
		}
		return requestAction(ctx, a, envelope, &f)
	})
}

// register adds the flags that describe the action.
func (f *requestFlags) register(s *pflag.FlagSet) {
	s.StringVar(&f.entity,
		"entity", "", "target `ENTITY`, such as job:abc123 (built-in job commands also take a number or name); actions on the same entity run in order")
	s.StringSliceVar(&f.each, "each", nil, "run the command for each `ENTITY` in this comma-separated list and collect the results")
	s.IntVar(&f.atOnce, "at-once", 0, "with --each, run at most `N` at a time (default 10)")
	s.StringVar(&f.tenant, "tenant", "", "`TENANT` that owns the action")
	s.StringVar(&f.priority, "priority", "", "`PRIORITY`: low, normal, high or a number")
	s.StringVar(&f.corr, "correlation-id", "", "`ID` that groups the action with related events")
	s.StringVar(&f.args, "args", "", "the command's arguments as a `JSON` object")
	s.StringArrayVar(&f.arg, "arg", nil, "one argument as `KEY=VALUE`; a string unless the command declares another type (repeatable)")
	cli.DurationVar(s, &f.ttl, "ttl", 0, "how long the action may wait for an executor (default 10m, after up to 24h for an approval)")
	cli.DurationVar(s, &f.timeout, "timeout", 0, "time limit for each attempt (default: the TTL)")
	cli.DurationVar(s, &f.heartbeat, "heartbeat", 0, "longest time allowed between the executor's heartbeats (default: no limit)")
	s.IntVar(&f.tries, "max-attempts", 0, "try at most `N` times (default 1)")
	s.BoolVar(&f.dryRun, "dry-run", false, "make the executor report what it would do, without doing it")
	s.BoolVar(&f.approval, "approval", false, "require approval by another user")
}

// envelope builds the request envelope from the flags, or reads it from --file.
func (f *requestFlags) envelope(ctx context.Context, a *cli.App, args []string) (json.RawMessage, error) {
	if f.file != "" {
		if len(args) > 0 {
			return nil, cli.Usagef("COMMAND and -f cannot be used together")
		}
		return readEnvelope(a, f.file)
	}
	if len(args) == 0 {
		return nil, cli.Usagef("the command is missing").WithHint("pass a command, or an envelope with -f; list the commands with: entropy actions commands")
	}
	if err := cli.NotNegative(map[string]time.Duration{"ttl": f.ttl, "timeout": f.timeout, "heartbeat": f.heartbeat, "wait-timeout": f.waitTimeout}); err != nil {
		return nil, err
	}
	spec := actions.ActionSpec{Command: args[0], TTL: seconds(f.ttl), Timeout: seconds(f.timeout), Heartbeat: seconds(f.heartbeat),
		Retry: actions.ActionRetry{Max: f.tries}, DryRun: f.dryRun, Approval: f.approval}
	err := f.resolveJobs(ctx, a, args[0])
	if err != nil {
		return nil, err
	}
	if spec.Args, err = f.arguments(ctx, a, args[0]); err != nil {
		return nil, err
	}
	if spec, err = f.forEach(spec); err != nil {
		return nil, err
	}
	if spec.NotBefore, err = cli.Moment("not-before", f.notBefore, a.Now()); err != nil {
		return nil, err
	}
	attrs, err := json.Marshal(&spec)
	if err != nil {
		return nil, err
	}
	if f.id == "" && f.key == "" {
		f.id = entropy.NewID()
	}
	tags := map[string]string{"action": args[0]}
	if f.tenant != "" {
		tags["tenant"] = f.tenant
	}
	if f.priority != "" {
		tags["priority"] = f.priority
	}
	return json.Marshal(entropy.Event{ID: f.id, TS: a.Now().UTC(), Type: actions.ActionRequestedType, EntityID: f.entity, CorrelationID: f.corr,
		IdempotencyKey: f.key, Source: entropy.Source{System: "cli"}, Tags: tags, Attrs: attrs})
}

// resolveJobs replaces job numbers and names in --entity and --each with job IDs. It does so only for the built-in job
// commands, because for any other command job:17 may refer to a job in another system.
func (f *requestFlags) resolveJobs(ctx context.Context, a *cli.App, command string) error {
	if !slices.Contains([]string{"restart_job", "retry_step", "cancel_job"}, command) {
		return nil
	}
	client, err := a.Connect()
	if err != nil {
		return err
	}
	targets := append([]string{f.entity}, f.each...)
	p := a.NewPatience(cli.SendPatience)
	for i, target := range targets {
		err := p.Do(ctx, func() (err error) {
			targets[i], err = a.ResolveEntity(ctx, client, target)
			return err
		})
		if entropy.ErrorCode(err) == entropy.CodeForbidden { // a producer token can request actions but cannot look up jobs
			return nil
		} else if err != nil {
			return err
		}
	}
	f.entity, f.each = targets[0], targets[1:]
	return nil
}

// seconds rounds d up to whole seconds, so that a short duration does not become zero.
func seconds(d time.Duration) int64 { return int64((d + time.Second - 1) / time.Second) }

// forEachTimeout is the overall timeout of an --each action. The action for each entity has its own limits.
const forEachTimeout = 24 * time.Hour

// forEach wraps spec in an action that runs it for every entity in --each. Without --each it returns spec.
func (f *requestFlags) forEach(spec actions.ActionSpec) (actions.ActionSpec, error) {
	if len(f.each) == 0 {
		if f.atOnce != 0 {
			return spec, cli.Usagef("--at-once requires --each")
		}
		return spec, nil
	}
	if f.entity != "" {
		return spec, cli.Usagef("--entity and --each cannot be used together")
	}
	args, err := json.Marshal(actions.ForEach{Entities: f.each, Action: spec, AtOnce: f.atOnce})
	return actions.ActionSpec{Command: actions.CommandForEach, Args: args, TTL: spec.TTL, Timeout: seconds(forEachTimeout), DryRun: spec.DryRun}, err
}

// arguments joins --args and --arg into one object.
func (f *requestFlags) arguments(ctx context.Context, a *cli.App, command string) (json.RawMessage, error) {
	if f.args == "" && len(f.arg) == 0 {
		return nil, nil
	}
	all := make(map[string]any)
	if f.args != "" {
		var given map[string]json.RawMessage // decoding would round large integers
		if err := json.Unmarshal([]byte(f.args), &given); err != nil {
			return nil, cli.Usagef("--args is not a JSON object: %v", err)
		}
		for k, v := range given {
			all[k] = v
		}
	}
	types := argumentTypes{}
	if len(f.arg) > 0 {
		types = askArgumentTypes(ctx, a, command)
	}
	for _, kv := range f.arg {
		k, v, ok := strings.Cut(kv, "=")
		if !ok || k == "" {
			return nil, cli.Usagef("--arg %q is not of the form KEY=VALUE", kv)
		}
		all[k] = types.value(k, v)
	}
	return json.Marshal(all)
}

// readEnvelope reads a request envelope. It adds an ID if there is no ID or idempotency key, so that the CLI can
// safely retry the request during an outage.
func readEnvelope(a *cli.App, file string) (json.RawMessage, error) {
	in := a.Stdin
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, cli.Usagef("cannot read the envelope: %v", err)
		}
		defer f.Close() //nolint:errcheck // it was only read
		in = f
	}
	b, err := io.ReadAll(io.LimitReader(in, actions.MaxActionSize+1))
	if err != nil {
		return nil, cli.Usagef("cannot read the envelope: %v", err)
	}
	all := make(map[string]json.RawMessage)
	if err := json.Unmarshal(b, &all); err != nil {
		return nil, cli.Usagef("%s is not a valid envelope: %v", file, err).WithHint("see the example in docs/actions/overview.md")
	}
	if all == nil {
		return nil, cli.Usagef("%s is not a valid envelope: it is null", file)
	}
	if all["id"] != nil || all["idempotency_key"] != nil {
		return b, nil
	}
	all["id"] = json.RawMessage(`"` + entropy.NewID() + `"`)
	return json.Marshal(all)
}

func requestAction(ctx context.Context, a *cli.App, envelope json.RawMessage, f *requestFlags) error {
	client, err := a.Connect()
	if err != nil {
		return err
	}
	result, err := cli.Patiently(ctx, a, func() (entropy.ActionResult, error) {
		return client.RequestAction(ctx, entropy.ActionRequest{Envelope: envelope})
	})
	if err != nil {
		return err
	}
	if result.Duplicate {
		a.Notef("this action was already requested; its state is %s", result.Action.Describe())
	}
	if !f.wait {
		return a.One(result, func() error { return a.Printf("%s\n", result.Action.ID) })
	}
	return awaitAction(ctx, a, client, result.Action.ID, f.waitTimeout)
}

// explainWaitAfter is how long --wait waits before it explains why no executor has accepted the action.
const explainWaitAfter = 2 * time.Second

// awaitAction waits for an action to finish and prints it.
func awaitAction(ctx context.Context, a *cli.App, client cli.Client, id entropy.ActionID, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	p := a.NewPatience(cli.WatchPatience)
	looked := false
	for {
		wait := service.MaxWait
		if !looked {
			wait = explainWaitAfter
		}
		if limit > 0 {
			wait = min(wait, max(time.Until(deadline), 0))
		}
		info, err := client.WaitAction(ctx, id, wait)
		switch {
		case err != nil:
			if err := p.Failed(ctx, err); err != nil {
				return err
			}
			continue
		case !info.State.Terminal() && limit > 0 && !time.Now().Before(deadline):
			return cli.Outcome{Code: cli.ExitTimedOut, Message: "action " + string(id) + " is still " + string(info.State)}
		case !info.State.Terminal():
			p.OK()
			if why := info.Waits(); !looked && why != "" {
				a.Notef("the action is waiting %s", cli.Printable(why))
			}
			looked = true
			continue
		}
		if err := showAction(a, &info); err != nil {
			return err
		}
		return actionOutcome(&info)
	}
}

// actionOutcome returns the error that sets the exit code for a finished action, or nil if it succeeded.
func actionOutcome(info *entropy.ActionInfo) error {
	if info.State == entropy.ActionSucceeded {
		return nil
	}
	return cli.Outcome{Code: cli.ExitJobFailed, Message: "action " + string(info.ID) + " " + info.Describe()}
}
