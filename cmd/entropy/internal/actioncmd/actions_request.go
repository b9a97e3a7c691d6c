package actioncmd

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// requestFlags are the flags of actions request.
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

const requestLong = `Ask for an action and print its ID. It is carried out by an executor of COMMAND.

With -f the envelope is read from a file, or from standard input for "-", and sent
as it is; see docs/actions/overview.md. The same --id, or the same --idempotency-key of a
tenant, always means the same action.

With --each it is asked for of each of these entities, and what becomes of all of them
is gathered: the action succeeds when all have.

With --wait: exit code 0 when it succeeded, 7 when it failed or was canceled, 8 when
the timeout was reached first.`

func actionsRequestCommand(a *cli.App) *cobra.Command {
	var f requestFlags
	c := &cobra.Command{Use: "request COMMAND | -f FILE", Short: "Ask for an action and print its ID", Long: requestLong, Args: cli.Argument(0, 1, "a command"),
		Example: `  entropy actions request restart_job --arg job_id=abc123 --entity job:abc123 --wait
  entropy actions request deploy --args '{"version": 7}' --dry-run
  entropy actions request restart_printer --each printer:1,printer:2 --wait
  entropy actions request -f envelope.json`}
	s := c.Flags()
	f.register(s)
	s.StringVarP(&f.file, "file", "f", "", "the envelope's `FILE`, - for standard input")
	s.StringVar(&f.id, "id", "", "the action's `ID` (default: made)")
	s.StringVar(&f.key, "idempotency-key", "", "a `KEY` that names what is to be done once")
	s.StringVar(&f.notBefore, "not-before", "", "`TIME` at which it is carried out: RFC 3339, or a duration from now")
	s.BoolVar(&f.wait, "wait", false, "wait for its end and show it")
	cli.DurationVar(s, &f.waitTimeout, "wait-timeout", 0, "`LIMIT` after which to exit with 8 (default: none)")
	return a.Command(c, func(ctx context.Context, args []string) error {
		envelope, err := f.envelope(ctx, a, args)
		if err != nil {
			return err
		}
		return requestAction(ctx, a, envelope, &f)
	})
}

// register adds the flags that say what is to be done.
func (f *requestFlags) register(s *pflag.FlagSet) {
	s.StringVar(&f.entity, "entity", "", "the `ENTITY` it acts on, as in job:abc123: actions of one are carried out in order")
	s.StringSliceVar(&f.each, "each", nil, "ask for it of each `ENTITY` of these, and gather what becomes of them")
	s.IntVar(&f.atOnce, "at-once", 0, "of --each: `N` at the same time (default 10)")
	s.StringVar(&f.tenant, "tenant", "", "for whom")
	s.StringVar(&f.priority, "priority", "", "low, normal, high or a number")
	s.StringVar(&f.corr, "correlation-id", "", "what it belongs to")
	s.StringVar(&f.args, "args", "", "the arguments, a `JSON` object")
	s.StringArrayVar(&f.arg, "arg", nil, "one argument, `KEY=VALUE`; may be repeated. It is text, unless the command wants another type")
	cli.DurationVar(s, &f.ttl, "ttl", 0, "how long it may wait to be taken (default 10m)")
	cli.DurationVar(s, &f.timeout, "timeout", 0, "how long an attempt may take (default: the TTL)")
	cli.DurationVar(s, &f.heartbeat, "heartbeat", 0, "how long its executor may be silent (default: no limit)")
	s.IntVar(&f.tries, "max-attempts", 0, "attempts in all (default 1)")
	s.BoolVar(&f.dryRun, "dry-run", false, "have the executor say what it would do")
	s.BoolVar(&f.approval, "approval", false, "let somebody else approve it first")
}

// envelope makes the request, or reads it.
func (f *requestFlags) envelope(ctx context.Context, a *cli.App, args []string) (json.RawMessage, error) {
	if f.file != "" {
		if len(args) > 0 {
			return nil, cli.Usagef("a command and -f exclude each other")
		}
		return readEnvelope(a, f.file)
	}
	if len(args) == 0 {
		return nil, cli.Usagef("the command is missing").WithHint("name it, as in entropy actions request restart_job, or give the envelope with -f")
	}
	if err := cli.NotNegative(map[string]time.Duration{"ttl": f.ttl, "timeout": f.timeout, "heartbeat": f.heartbeat, "wait-timeout": f.waitTimeout}); err != nil {
		return nil, err
	}
	spec := entropy.ActionSpec{Command: args[0], TTL: seconds(f.ttl), Timeout: seconds(f.timeout), Heartbeat: seconds(f.heartbeat),
		Retry: entropy.ActionRetry{Max: f.tries}, DryRun: f.dryRun, Approval: f.approval}
	var err error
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
	return json.Marshal(entropy.Event{ID: f.id, TS: a.Now().UTC(), Type: entropy.ActionRequestedType, EntityID: f.entity, CorrelationID: f.corr,
		IdempotencyKey: f.key, Source: entropy.Source{System: "cli"}, Tags: tags, Attrs: attrs})
}

// seconds rounds up: what is given as less than a second is not nothing.
func seconds(d time.Duration) int64 { return int64((d + time.Second - 1) / time.Second) }

// gatherFor is how long an action for many entities may take: each has its own limits.
const gatherFor = 24 * time.Hour

// forEach returns what is asked for of all entities of --each.
func (f *requestFlags) forEach(spec entropy.ActionSpec) (entropy.ActionSpec, error) {
	if len(f.each) == 0 {
		if f.atOnce != 0 {
			return spec, cli.Usagef("--at-once is for --each")
		}
		return spec, nil
	}
	if f.entity != "" {
		return spec, cli.Usagef("--entity and --each exclude each other")
	}
	args, err := json.Marshal(entropy.ForEach{Entities: f.each, Action: spec, AtOnce: f.atOnce})
	return entropy.ActionSpec{Command: entropy.CommandForEach, Args: args, TTL: spec.TTL, Timeout: seconds(gatherFor), DryRun: spec.DryRun}, err
}

// arguments joins --args and --arg into one object.
func (f *requestFlags) arguments(ctx context.Context, a *cli.App, command string) (json.RawMessage, error) {
	if f.args == "" && len(f.arg) == 0 {
		return nil, nil
	}
	all := make(map[string]any)
	if f.args != "" {
		if err := json.Unmarshal([]byte(f.args), &all); err != nil {
			return nil, cli.Usagef("--args is not a JSON object: %v", err)
		}
	}
	types := argumentTypes{}
	if len(f.arg) > 0 {
		types = askArgumentTypes(ctx, a, command)
	}
	for _, kv := range f.arg {
		k, v, ok := strings.Cut(kv, "=")
		if !ok || k == "" {
			return nil, cli.Usagef("--arg %q is not KEY=VALUE", kv)
		}
		all[k] = types.value(k, v)
	}
	return json.Marshal(all)
}

// readEnvelope reads an envelope, and gives it an ID when it has none: the CLI
// repeats the request over an outage.
func readEnvelope(a *cli.App, file string) (json.RawMessage, error) {
	in := a.Stdin
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, cli.Usagef("the envelope cannot be read: %v", err)
		}
		defer f.Close() //nolint:errcheck // it was only read
		in = f
	}
	b, err := io.ReadAll(io.LimitReader(in, entropy.MaxActionSize+1))
	if err != nil {
		return nil, cli.Usagef("the envelope cannot be read: %v", err)
	}
	all := make(map[string]json.RawMessage)
	if err := json.Unmarshal(b, &all); err != nil {
		return nil, cli.Usagef("%s is not an envelope: %v", file, err).WithHint("docs/actions/overview.md has an example")
	}
	if all["id"] != nil || all["idempotency_key"] != nil {
		return b, nil
	}
	all["id"] = json.RawMessage(`"` + entropy.NewID() + `"`)
	return json.Marshal(all)
}

func requestAction(ctx context.Context, a *cli.App, envelope json.RawMessage, f *requestFlags) error {
	service, err := a.Connect()
	if err != nil {
		return err
	}
	var result entropy.ActionResult
	err = a.NewPatience(cli.SendPatience).Do(ctx, func() (err error) {
		result, err = service.RequestAction(ctx, entropy.ActionRequest{Envelope: envelope})
		return err
	})
	if err != nil {
		return err
	}
	if result.Duplicate {
		a.Notef("it was asked for before, and is %s", actionState(&result.Action.Action))
	}
	if !f.wait {
		return a.One(result, func() error { return a.Printf("%s\n", result.Action.ID) })
	}
	return awaitAction(ctx, a, service, result.Action.ID, f.waitTimeout)
}

// soonTaken is how long an action is waited for before it is said why nobody takes it.
const soonTaken = 2 * time.Second

// awaitAction waits for the end of an action and shows it.
func awaitAction(ctx context.Context, a *cli.App, service entropy.Service, id entropy.ActionID, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	p := a.NewPatience(cli.WatchPatience)
	looked := false
	for {
		wait := entropy.MaxWait
		if !looked {
			wait = soonTaken
		}
		if limit > 0 {
			wait = min(wait, max(time.Until(deadline), 0))
		}
		info, err := service.WaitAction(ctx, id, wait)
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
				a.Notef("it waits %s", cli.Printable(why))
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

// actionOutcome is the exit code of an action that has ended.
func actionOutcome(info *entropy.ActionInfo) error {
	if info.State == entropy.ActionSucceeded {
		return nil
	}
	return cli.Outcome{Code: cli.ExitJobFailed, Message: "action " + string(info.ID) + " " + actionState(&info.Action)}
}
