package notify

import (
	"context"
	"slices"

	"github.com/entropy-fabric/entropy/cluster/executor"
)

// MaxText bounds the text of a message, in characters.
const MaxText = maxText

// Sender sends messages to the targets of a [Config], for handlers of other commands.
type Sender struct{ n *notifier }

// NewSender returns a sender. Its error lists all that is wrong with the settings.
func NewSender(conf Config) (*Sender, error) {
	n, err := newNotifier(conf)
	if err != nil {
		return nil, err
	}
	return &Sender{n}, nil
}

// Send sends a text to a target as the effect of t, and returns the result of t. Only a webhook gets the fields.
func (s *Sender) Send(ctx context.Context, t *executor.Task, to, text string, fields map[string]any) (any, error) {
	a := &args{To: to, Text: text}
	if s.n.Targets[to].Kind == Webhook {
		a.Fields = fields
	}
	return s.n.send(ctx, t, a)
}

// SendMail is [Sender.Send] through an e-mail target to one recipient, which the target must
// reach; see [Target.Reaches].
func (s *Sender) SendMail(ctx context.Context, t *executor.Task, through, recipient, text string) (any, error) {
	if target := s.n.Targets[through]; !target.Reaches(recipient) {
		return nil, executor.Invalidf("target %s cannot send to this address", through)
	}
	return s.n.send(ctx, t, &args{To: through, Text: text, recipient: recipient})
}

// Serves reports whether a tenant may use the target.
func (t *Target) Serves(tenant string) bool {
	return len(t.Tenants) == 0 || slices.Contains(t.Tenants, tenant)
}
