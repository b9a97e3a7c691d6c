// Package approval asks people for the approvals that actions wait for, over the targets
// of package notify, and takes their answers: the buttons of a message in Slack, or a
// call of a webhook's receiver.
//
// Slack's shapes are those of its published documentation: "Verifying requests from
// Slack", "Handling user interaction" and "Block Kit".
package approval

import (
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
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/internal/format/redact"
)

// Config says who is asked, and who may answer.
type Config struct {
	Ask []string `json:"ask"` // targets of notify
	// URL is that of the control plane, as the receivers of webhooks reach it. They are
	// told where to answer, with a key for that action. "" when no webhook is asked.
	URL string `json:"url"`
	// SigningSecret is that of the Slack app whose buttons are pressed, and Users who may
	// press them: who they are here, by their member IDs. A user named as `entropy actions
	// show` names who asked (admin:ID) cannot approve what that token has asked for.
	SigningSecret builtin.Secret    `json:"slack_signing_secret"`
	Users         map[string]string `json:"slack_users"`
}

// Service is what is used of [entropy.Service].
type Service interface {
	Action(ctx context.Context, id entropy.ActionID) (entropy.ActionInfo, error)
	SetAction(ctx context.Context, id entropy.ActionID, verb entropy.ActionVerb, op entropy.Operation) (entropy.ActionInfo, error)
}

// Asker asks for approvals and takes the answers. As a sink of the journal's relay it
// asks at least once for each action, also after a restart.
type Asker struct {
	conf    Config
	targets map[string]notify.Target
	notify  executor.Handler
	client  *http.Client // answers Slack
	service Service
	key     []byte
	named   func(principal string) string
	logger  *slog.Logger
	now     func() time.Time
	asked   map[string]bool // of the events that are being delivered: action and target
}

// New returns an asker. The key signs the addresses that webhooks are given; named returns
// how people know somebody who asks for actions.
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

// handlers is a registry that is asked directly.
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
		if slack = slack || ok && t.Kind != notify.Webhook; t.Kind != notify.Webhook {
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

// Last implements the relay's sink: its own cursor says how far it came.
func (a *Asker) Last(context.Context) (entropy.Position, error) {
	return entropy.Position{}, entropy.Errorf(entropy.CodeUnknown, "sent approval requests are not recorded")
}

// Deliver asks for the approval of each action that still waits for one. An error means
// that somebody could not be asked, and should be later.
func (a *Asker) Deliver(ctx context.Context, events []entropy.Event) error {
	for i := range events {
		var at struct {
			State entropy.ActionState `json:"state"`
		}
		if events[i].Type != entropy.ActionRequestedType || json.Unmarshal(events[i].Attrs, &at) != nil || at.State != entropy.ActionAwaiting {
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
		if x.State != entropy.ActionAwaiting || !a.now().Before(x.Deadline) || a.asked[string(id)+"\n"+name] {
			continue
		}
		err := a.send(ctx, redact.Action(&x.Action), name)
		if f := executor.FailureOf(err); err != nil && !f.Final {
			errs = append(errs, err)
			continue
		} else if err != nil {
			a.logger.Error("cannot send an approval request", "action", id, "target", name, "error", err)
		}
		a.asked[string(id)+"\n"+name] = true
	}
	return errors.Join(errs...)
}

// send asks one target.
func (a *Asker) send(ctx context.Context, x *entropy.Action, target string) error {
	what := x.Spec.Command
	if x.Target != "" {
		what += " for " + x.Target
	}
	if x.Spec.DryRun {
		what += " (dry run)"
	}
	until, who := x.Deadline.UTC().Format(time.RFC3339), a.named(x.Principal)
	args := map[string]any{"to": target, "text": fmt.Sprintf("%s waits for approval until %s. %s asked for it.", what, until, who)}
	if a.targets[target].Kind == notify.Webhook {
		link := func(verb entropy.ActionVerb) string {
			return fmt.Sprintf("%s/v1/approvals/%s/%s/%s?key=%s", strings.TrimSuffix(a.conf.URL, "/"), url.PathEscape(target), x.ID, verb, a.sign(x.ID, target))
		}
		args["fields"] = map[string]any{"command": x.Spec.Command, "args": x.Spec.Args,
			"on_failure": x.Spec.OnFailure, "dry_run": x.Spec.DryRun, "asked_by": who, "deadline": until,
			"approve": link(entropy.ActionApprove), "reject": link(entropy.ActionReject)}
	} else {
		args["blocks"] = blocks(x, what, until, who)
	}
	raw, err := json.Marshal(args)
	if err != nil {
		return executor.Invalidf("the message: %w", err)
	}
	_, err = a.notify(ctx, &executor.Task{Log: a.logger, Event: entropy.Event{EntityID: x.Target, CorrelationID: x.CorrelationID},
		Order: entropy.ActionOrder{ActionID: x.ID, Command: "notify_supplier", Args: raw}})
	return err
}

// sign returns the key by which a target answers about an action.
func (a *Asker) sign(id entropy.ActionID, target string) string {
	m := hmac.New(sha256.New, a.key)
	m.Write([]byte(string(id) + "\n" + target))
	return base64.RawURLEncoding.EncodeToString(m.Sum(nil))
}

// Answer takes what the receiver of a webhook says. CodeUnauthorized when the key is not
// that of the action and the target.
func (a *Asker) Answer(ctx context.Context, target string, id entropy.ActionID,
	verb entropy.ActionVerb, key string, op entropy.Operation) (entropy.ActionInfo, error) {
	if !slices.Contains(a.conf.Ask, target) || !hmac.Equal([]byte(key), []byte(a.sign(id, target))) {
		return entropy.ActionInfo{}, errUnauthorized
	}
	return a.service.SetAction(entropy.WithPrincipal(ctx, entropy.Principal{Role: "webhook", Name: target}), id, verb, op)
}

var errUnauthorized = entropy.Errorf(entropy.CodeUnauthorized, "the approval response has an invalid signature").
	WithHint("use the complete URL from the approval request; for Slack, check slack_signing_secret")
