// Package notices sends notifications when a job ends or the open problems change. Each message is an ordinary action
// whose ID derives from its cause, so it is requested once and survives restarts. A job's output is read only when
// the message is sent: no action or event contains it.
package notices

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/fabric/internal/problems"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
	"github.com/entropy-fabric/entropy/internal/format/sealed"
	"github.com/entropy-fabric/entropy/persistence/journal"
	"github.com/entropy-fabric/entropy/persistence/ledger"
)

// The action commands that send notifications.
const (
	CommandJob   = problems.CommandJob
	CommandAlarm = problems.CommandAlarm
)

// Commands lists the action commands that send notifications.
var Commands = []string{CommandAlarm, CommandJob}

// principal is the identity that requests notifications. It does not have the producer role, because a producer token
// could then take the same name and impersonate it.
var principal = core.Principal{Role: core.RoleAdmin, Name: "notifier"}

// Ledger is the subset of the ledger that a [Notifier] uses.
type Ledger interface {
	ledger.Source
	Forget(ctx context.Context, cursor string) error
}

// Config connects a [Notifier] to its control plane.
type Config struct {
	Service entropy.Service
	Ledger  Ledger
	// IncidentsFile is the path at which the notifier saves what each target was told.
	IncidentsFile string
	// Ready returns an error if the control plane cannot write to its journal now.
	Ready func() error
	// Secrets returns the values of the secrets that a job was given, and false if some are unknown.
	Secrets func(j *entropy.Job) (values []string, complete bool)
	// Variables opens a job's sealed variables; it may be nil.
	Variables *sealed.Box
	// Problems returns the open problems. Dismissed reports whether a person has dismissed one.
	Problems  func(context.Context) problems.Snapshot
	Dismissed func(*problems.Problem) bool
	Console   string // the URL of the web console
	Logger    *slog.Logger
}

// Notifier requests and sends notifications. It is safe for concurrent use.
type Notifier struct {
	conf    Config
	journal *journal.Journal
	targets map[string]notify.Target
	sender  *notify.Sender // nil without targets
	file    string
	wake    chan struct{}

	mail     *mailboxes
	failing  failures
	stopMail context.CancelFunc

	resave time.Time // when to save the progress once more, so that a restart rescans no job; owned by Run

	// The values in told, and the rows, are owned by watchAlarms.
	told          map[string]*table // for each target that takes alarms
	row, savedRow uint64            // the last ledger row that was read, and the saved cursor

	mu    sync.Mutex
	due   map[dueReport]bool
	dirty bool // a job has ended since the file was written
}

// Open returns a notifier that follows a journal; settings may be nil. The notifier saves its progress in file. Call
// Open before anything is appended to the journal, and then call [Notifier.Connect].
func Open(j *journal.Journal, settings *notify.Config, file string) (n *Notifier, err error) {
	settings = cmp.Or(settings, new(notify.Config))
	n = newNotifier(settings.Targets)
	if n.journal, n.file = j, file; len(n.targets) > 0 {
		if n.sender, err = notify.NewSender(*settings); err != nil {
			return nil, err
		}
	}
	j.Tap(n.follow)
	return n, nil
}

func newNotifier(targets map[string]notify.Target) *Notifier {
	n := &Notifier{targets: targets, wake: make(chan struct{}, 1), due: make(map[dueReport]bool), told: make(map[string]*table)}
	n.mail = &mailboxes{targets: targets, send: n.send, wanted: n.attempting, slots: make(map[string]chan struct{}), waiting: make(map[address][]*letter)}
	n.failing.byTarget = make(map[string]failure)
	n.mail.ctx, n.stopMail = context.WithCancel(context.Background())
	for name, t := range targets {
		if t.Alarms {
			n.told[name] = newTable(time.Now())
		}
	}
	return n
}

func (n *Notifier) send(ctx context.Context, t *executor.Task, to address, text string, fields map[string]any) (_ any, err error) {
	defer func(began time.Time) {
		if ctx.Err() == nil && !t.DryRun() {
			n.failing.note(to.target, began, time.Now(), err)
		}
	}(time.Now())
	if to.recipient != "" {
		return n.sender.SendMail(ctx, t, to.target, to.recipient, text)
	}
	return n.sender.Send(ctx, t, to.target, text, fields)
}

// attempting reports whether a task is still the live attempt of its action. It returns true if that cannot be determined.
func (n *Notifier) attempting(ctx context.Context, t *executor.Task) bool {
	a, err := n.conf.Service.Action(ctx, t.Order.ActionID)
	return err != nil || a.Live() != nil && a.Live().ID == t.Order.AttemptID
}

// Connect supplies the notifier's remaining dependencies. Call it before Run.
func (n *Notifier) Connect(ctx context.Context, conf Config) error {
	n.conf = conf
	if !n.wantsAlarms() { // the saved tables would become outdated
		return errors.Join(os.RemoveAll(conf.IncidentsFile), conf.Ledger.Forget(ctx, cursor))
	}
	return n.load(ctx, time.Now())
}

// Register adds the notification commands to an executor, if there are any targets.
func (n *Notifier) Register(to executor.Registry) {
	if n.sender == nil {
		return
	}
	to.Handle(CommandJob, n.sendJob, executor.DryRun(), executor.Repeatable(), executor.Apart(maxWaiting),
		builtin.Args("reports the end of a job or array, or a notice, to the target that it names", "job_id* string", "notice object about a running job"))
	to.Handle(CommandAlarm, n.sendAlarm, executor.DryRun(), executor.Repeatable(), executor.Apart(maxWaiting),
		builtin.Args("sends an alarm to a target", "to* string the target", "text* string", "fields object for a webhook"))
}

// Check validates spec.Notify. It must name a target that the job's tenant may use, or an e-mail address to which such
// a target may send. Otherwise Check returns CodeInvalid.
func (n *Notifier) Check(ctx context.Context, spec *entropy.JobSpec) error {
	_, err := n.targetOf(ctx, spec)
	return err
}

// targetOf returns the name of the target that delivers a spec's notification.
func (n *Notifier) targetOf(ctx context.Context, spec *entropy.JobSpec) (string, error) {
	tenant := cmp.Or(spec.Tenant, core.PrincipalFrom(ctx).Within(), jobs.DefaultTenant)
	var names, domains []string
	var mailer string
	for _, name := range slices.Sorted(maps.Keys(n.targets)) {
		t := n.targets[name]
		if !t.Serves(tenant) {
			continue
		}
		if t.Reaches(spec.Notify) {
			mailer = cmp.Or(mailer, name)
		}
		if t.Kind == notify.Email {
			domains = append(domains, t.Domains...)
		}
		if t.Kind != notify.Email || len(t.To) > 0 {
			names = append(names, name)
		}
	}
	// The error does not repeat the value, which may be a secret webhook URL given by mistake.
	var choices []string
	if len(names) > 0 {
		choices = append(choices, "the name of a notification target: "+strings.Join(names, ", "))
	}
	if len(domains) > 0 {
		choices = append(choices, "an e-mail address at "+strings.Join(domains, ", "))
	}
	switch {
	case slices.Contains(names, spec.Notify):
		return spec.Notify, nil
	case mailer != "":
		return mailer, nil
	case len(choices) == 0:
		return "", entropy.Errorf(entropy.CodeInvalid, "there is no notification target for tenant %s; an admin defines them,%s", tenant, reasons.SeeMailDocs)
	}
	return "", entropy.Errorf(entropy.CodeInvalid, "notify must be %s", strings.Join(choices, "; or "))
}

// Run requests messages until ctx ends.
func (n *Notifier) Run(ctx context.Context) {
	ctx = core.WithPrincipal(ctx, principal)
	var all sync.WaitGroup
	defer all.Wait()
	defer n.stopMail()
	if n.wantsAlarms() {
		all.Go(func() { n.watchAlarms(ctx) })
		all.Go(func() { n.watchOutages(ctx) })
	}
	if n.sender != nil {
		all.Go(func() { n.watchQueue(ctx) })
	}
	n.reportJobs(ctx)
}

// delivery is the action spec for messages: each is retried for about eight hours, and may be queued for up to a day.
var delivery = actions.ActionSpec{TTL: 24 * 3600, Timeout: 24 * 3600, Heartbeat: 120,
	Retry: actions.ActionRetry{Max: 20, Initial: entropy.Duration(2 * time.Second), Cap: entropy.Duration(time.Hour)}}

// message describes the action that sends one notification.
type message struct {
	command, cause string // together they identify the message
	entity, tenant string
	args           map[string]any
}

func (m *message) id() entropy.ActionID {
	sum := sha256.Sum256([]byte(m.command + "\x00" + m.cause))
	return entropy.ActionID("ntf-" + hex.EncodeToString(sum[:16]))
}

// request creates the action for a message, unless it exists. It is safe to retry after an error.
func (n *Notifier) request(ctx context.Context, m *message) (err error) {
	if _, err := n.conf.Service.Action(ctx, m.id()); err == nil {
		return nil
	}
	spec := delivery
	spec.Command = m.command
	e := entropy.Event{ID: string(m.id()), TS: time.Now().UTC(), Type: actions.ActionRequestedType, EntityID: m.entity, Source: entropy.Source{System: "entropy"}}
	if m.tenant != "" {
		e.Tags = map[string]string{"tenant": m.tenant}
	}
	var r entropy.ActionRequest
	if spec.Args, err = json.Marshal(m.args); err != nil {
		return err
	}
	if e.Attrs, err = json.Marshal(&spec); err != nil {
		return err
	}
	if r.Envelope, err = json.Marshal(&e); err != nil {
		return err
	}
	switch _, err = n.conf.Service.RequestAction(ctx, r); entropy.ErrorCode(err) {
	case "", entropy.CodeConflict:
		return nil
	case entropy.CodeInvalid, entropy.CodeTooLarge, entropy.CodeForbidden:
		n.conf.Logger.Error("a notification was rejected", "entity", m.entity, "error", err)
		return nil
	}
	return fmt.Errorf("request a notification: %w", err)
}
