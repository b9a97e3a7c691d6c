// Package approval sends approval requests for actions to the targets of package notify, and handles the responses:
// button presses in Slack, and callbacks from webhook receivers.
//
// The Slack formats follow its published documentation: "Verifying requests from Slack", "Handling user
// interaction" and "Block Kit".
package approval

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// Config sets where approval requests are sent and who may respond.
type Config struct {
	Ask []string `json:"ask"` // the notification targets that receive approval requests
	// URL is the control plane's address as seen by webhook receivers. Each request contains callback links under it,
	// with a key for that action. It may be empty if no target is a webhook.
	URL string `json:"url"`
	// SigningSecret is the Slack app's signing secret. Users maps the Slack member IDs of approvers to their names in Entropy.
	// To prevent self-approval, give the name in the form in which `entropy actions show` prints a requester, such as admin:ID.
	SigningSecret builtin.Secret    `json:"slack_signing_secret"`
	Users         map[string]string `json:"slack_users"`
}

// Service is the part of [entropy.Service] that this package uses.
type Service interface {
	Action(ctx context.Context, id entropy.ActionID) (entropy.ActionInfo, error)
	SetAction(ctx context.Context, id entropy.ActionID, verb entropy.ActionVerb, op entropy.Operation) (entropy.ActionInfo, error)
}

// Asker sends approval requests and handles the responses. A relay delivers the journal's events to it and tracks its
// progress, so each request is sent at least once, even across restarts.
type Asker struct {
	conf    Config
	targets map[string]notify.Target
	notify  executor.Handler
	client  *http.Client // for replies to Slack
	service Service
	key     []byte
	named   func(principal string) string
	logger  *slog.Logger
	now     func() time.Time
	asked   map[string]bool // requests already sent for the current batch of events, by action and target
	refused refusals
}

// New returns an Asker. key signs the callback links sent to webhooks. The "named" function returns a requester's display name.
func New(conf Config, targets notify.Config, service Service, key []byte, named func(principal string) string, logger *slog.Logger) (*Asker, error) {
	if err := conf.Validate(targets); err != nil {
		return nil, err
	}
	h := handlers{}
	if err := notify.Register(h, targets); err != nil {
		return nil, err
	}
	client, err := builtin.NewClient(targets.Private, targets.CA)
	if err != nil {
		return nil, fmt.Errorf("approvals: %w", err)
	}
	return &Asker{conf: conf, targets: targets.Targets, notify: h["notify_supplier"],
		client: client, service: service, key: key, named: named, logger: logger, now: time.Now,
		asked: make(map[string]bool)}, nil
}

// handlers is an [executor.Registry] that collects handlers so that they can be called directly.
type handlers map[string]executor.Handler

// Handle implements [executor.Registry].
func (h handlers) Handle(command string, fn executor.Handler, _ ...executor.Option) { h[command] = fn }

// Validate reports everything that is wrong with the settings.
func (c Config) Validate(targets notify.Config) error {
	var errs []error
	slack := false
	for _, name := range c.Ask {
		t, ok := targets.Targets[name]
		if !ok {
			errs = append(errs, fmt.Errorf("approvals: notify has no target %q", name))
		}
		if t.Kind == notify.Email && len(t.To) == 0 {
			errs = append(errs, fmt.Errorf(`approvals: the e-mail target %q needs recipients in "to"`, name))
		}
		if slack = slack || t.Kind == notify.Slack || t.Kind == notify.SlackWebhook; t.Kind != notify.Webhook {
			continue
		}
		if u, err := url.Parse(c.URL); err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" || u.RawQuery != "" {
			errs = append(errs, errors.New("approvals: url must be the address at which webhooks reach this control plane, such as https://control.example.com:7600"))
		}
	}
	if len(c.Ask) == 0 {
		errs = append(errs, errors.New("approvals: ask must list at least one target"))
	}
	if slack {
		if err := c.SigningSecret.Validate(); err != nil {
			errs = append(errs, fmt.Errorf("approvals: slack_signing_secret: %w", err))
		}
		if len(c.Users) == 0 {
			errs = append(errs, errors.New("approvals: slack_users must list at least one approver"))
		}
	}
	return errors.Join(errs...)
}

// Last is called by the relay to learn which event was delivered last. The Asker does not record that and always
// returns CodeUnknown, so the relay uses its own saved position.
func (a *Asker) Last(context.Context) (entropy.Position, error) {
	return entropy.Position{}, entropy.Errorf(entropy.CodeUnknown, "sent approval requests are not recorded")
}

// Deliver sends approval requests for the actions in events that still await approval. An error means that some
// request could not be sent, and that the call should be retried.
func (a *Asker) Deliver(ctx context.Context, events []entropy.Event) error {
	for i := range events {
		var at struct {
			State actions.ActionState `json:"state"`
		}
		if events[i].Type != actions.ActionRequestedType || json.Unmarshal(events[i].Attrs, &at) != nil || at.State != actions.ActionAwaiting {
			continue
		}
		_, id := entropy.SplitEntity(events[i].EntityID)
		if err := a.ask(ctx, entropy.ActionID(id)); err != nil {
			return err
		}
	}
	clear(a.asked)
	return nil
}

func (a *Asker) ask(ctx context.Context, id entropy.ActionID) error {
	x, err := a.service.Action(ctx, id)
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return nil
	}
	if err != nil {
		return err
	}
	var errs []error
	for _, name := range a.conf.Ask {
		if x.State != actions.ActionAwaiting || !a.now().Before(x.Deadline) || a.asked[string(id)+"\n"+name] {
			continue
		}
		if target := a.targets[name]; !target.Serves(tenantOf(&x.Action)) {
			continue
		}
		err := a.send(ctx, redact.Action(&x.Action), name)
		if f := executor.FailureOf(err); err != nil && !f.Final {
			errs = append(errs, err)
			continue
		} else if err != nil {
			a.logger.Error("cannot send an approval request", "action", id, "target", name, "to", a.targets[name].To, "error", err)
			a.refused.add(refusal{action: id, tenant: tenantOf(&x.Action), target: name, err: err})
		}
		a.asked[string(id)+"\n"+name] = true
	}
	return errors.Join(errs...)
}

// send sends an approval request to one target.
func (a *Asker) send(ctx context.Context, x *actions.Action, target string) error {
	what := x.Spec.Command
	if x.Target != "" {
		what += " for " + x.Target
	}
	if x.Spec.DryRun {
		what += " (dry run)"
	}
	until, who := x.Deadline.UTC().Format(time.RFC3339), a.named(x.Principal)
	args := map[string]any{"to": target, "text": fmt.Sprintf("%s waits for approval until %s. %s asked for it.", what, until, who)}
	switch a.targets[target].Kind {
	case notify.Email:
		args["text"] = fmt.Sprintf("%s\n\n%s", args["text"], emailDetails(x))
	case notify.Webhook:
		link := func(verb entropy.ActionVerb) string {
			return fmt.Sprintf("%s/v1/approvals/%s/%s/%s?key=%s", strings.TrimSuffix(a.conf.URL, "/"), url.PathEscape(target), x.ID, verb, a.sign(x.ID, target))
		}
		args["fields"] = map[string]any{"command": x.Spec.Command, "args": x.Spec.Args,
			"on_failure": x.Spec.OnFailure, "dry_run": x.Spec.DryRun, "asked_by": who, "deadline": until,
			"approve": link(actions.ActionApprove), "reject": link(actions.ActionReject)}
	default:
		args["blocks"] = blocks(x, what, until, who)
	}
	raw, err := json.Marshal(args)
	if err != nil {
		return executor.Invalidf("the message: %w", err)
	}
	_, err = a.notify(ctx, &executor.Task{Log: a.logger, Event: entropy.Event{EntityID: x.Target, CorrelationID: x.CorrelationID},
		Order: actions.ActionOrder{ActionID: x.ID, Command: "notify_supplier", Args: raw, Attempt: 1}})
	return err
}

// emailDetails describes everything that an approval allows, and how to approve.
func emailDetails(x *actions.Action) string {
	spec, _ := json.MarshalIndent(x.Spec, "", "  ") // it was decoded from JSON
	return fmt.Sprintf("Tenant: %s\n%s\n\nApprove: entropy actions approve %s", tenantOf(x), spec, x.ID)
}

func tenantOf(x *actions.Action) string { return cmp.Or(x.Tenant, jobs.DefaultTenant) }

// sign returns the key that authenticates a target's response for an action.
func (a *Asker) sign(id entropy.ActionID, target string) string {
	m := hmac.New(sha256.New, a.key)
	m.Write([]byte(string(id) + "\n" + target))
	return base64.RawURLEncoding.EncodeToString(m.Sum(nil))
}

// Answer applies a webhook receiver's decision. It fails with CodeUnauthorized unless key matches the action and target.
func (a *Asker) Answer(ctx context.Context, target string, id entropy.ActionID,
	verb entropy.ActionVerb, key string, op entropy.Operation) (entropy.ActionInfo, error) {
	if !slices.Contains(a.conf.Ask, target) || !hmac.Equal([]byte(key), []byte(a.sign(id, target))) {
		return entropy.ActionInfo{}, errUnauthorized
	}
	return a.service.SetAction(core.WithPrincipal(ctx, core.Principal{Role: "webhook", Name: target}), id, verb, op)
}

var errUnauthorized = entropy.Errorf(entropy.CodeUnauthorized, "the approval response has an invalid signature").
	WithHint("use the complete URL from the approval request; for Slack, check slack_signing_secret")
