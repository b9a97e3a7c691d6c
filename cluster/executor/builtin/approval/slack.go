package approval

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
)

const (
	slackSkew  = 5 * time.Minute // largest allowed difference between a Slack request's timestamp and our clock
	slackReply = 2 * time.Second // timeout for our reply; Slack waits three seconds
)

// blocks builds the Slack message with its Approve and Reject buttons. Each button's value is the action's ID.
func blocks(x *actions.Action, what, until, who string) []any {
	text := func(kind, s string) map[string]any { return map[string]any{"type": kind, "text": s} }
	button := func(verb entropy.ActionVerb, label, style string) map[string]any {
		return map[string]any{"type": "button", "action_id": string(verb), "value": string(x.ID), "style": style, "text": text("plain_text", label)}
	}
	section := func(s string) any { return map[string]any{"type": "section", "text": text("mrkdwn", s)} }
	all := []any{section(fmt.Sprintf("*%s* waits for approval until %s.\n%s asked for it.", literal(what), until, literal(who)))}
	buttons := []any{button(actions.ActionApprove, "Approve", "primary"), button(actions.ActionReject, "Reject", "danger")}
	switch shown := details(&x.Spec); {
	case len(shown) > maxSection:
		// Omit the Approve button, because the approver cannot see the arguments here.
		all = append(all, section(
			fmt.Sprintf("The arguments are too long to show here. Read them with `entropy actions show %[1]s`, then run `entropy actions approve %[1]s`.", x.ID)))
		buttons = buttons[1:]
	case shown != "":
		all = append(all, section(shown))
	}
	return append(all, map[string]any{"type": "actions", "elements": buttons})
}

// maxSection is Slack's limit for the text of a section, in characters.
const maxSection = 3000

// details formats an action's arguments and its on-failure action as Slack code blocks.
func details(spec *actions.ActionSpec) (shown string) {
	if len(spec.Args) > 0 {
		shown = "```" + literal(string(spec.Args)) + "```"
	}
	if spec.OnFailure != nil {
		text, _ := json.Marshal(spec.OnFailure) // cannot fail: the value was decoded from JSON
		shown += "\nIf it fails:\n```" + literal(string(text)) + "```"
	}
	return shown
}

// literal escapes a requester's text for Slack. Slack has no escape for a backtick, which would end a code block, so a
// backtick is written as a JSON escape sequence.
func literal(s string) string {
	return notify.Escape(strings.NewReplacer("`", `\u0060`, "\n", `\n`).Replace(s))
}

// signed verifies a Slack request's signature and timestamp.
func (a *Asker) signed(h http.Header, body []byte) error {
	secret, err := a.conf.SigningSecret.Read()
	if err != nil {
		a.logger.Error("cannot verify a response from Slack", "error", err)
		return errUnauthorized
	}
	at := h.Get("X-Slack-Request-Timestamp")
	sec, err := strconv.ParseInt(at, 10, 64)
	if err != nil || a.now().Sub(time.Unix(sec, 0)).Abs() > slackSkew || !hmac.Equal([]byte(signature(secret, at, body)), []byte(h.Get("X-Slack-Signature"))) {
		return errUnauthorized
	}
	return nil
}

// signature returns Slack's signature for a body and a Unix timestamp.
func signature(secret, at string, body []byte) string {
	m := hmac.New(sha256.New, []byte(secret))
	fmt.Fprintf(m, "v0:%s:%s", at, body)
	return "v0=" + hex.EncodeToString(m.Sum(nil))
}

// Slack handles a button press. It fails with CodeUnauthorized if Slack did not sign the request. If the decision
// cannot be applied, the user is told why in Slack.
func (a *Asker) Slack(ctx context.Context, h http.Header, body []byte) error {
	if a.conf.SigningSecret == "" {
		return errUnauthorized
	}
	if err := a.signed(h, body); err != nil {
		return err
	}
	var press struct {
		User struct {
			ID string `json:"id"`
		} `json:"user"`
		Actions []struct {
			Verb entropy.ActionVerb `json:"action_id"`
			ID   entropy.ActionID   `json:"value"`
		} `json:"actions"`
		Answer string `json:"response_url"`
	}
	form, err := url.ParseQuery(string(body))
	if err == nil {
		err = json.Unmarshal([]byte(form.Get("payload")), &press)
	}
	if err != nil || len(press.Actions) != 1 || press.Actions[0].Verb != actions.ActionApprove && press.Actions[0].Verb != actions.ActionReject {
		return entropy.Errorf(entropy.CodeInvalid, "the request is not a click on an approval button")
	}
	said, ended := a.pressed(ctx, press.User.ID, press.Actions[0].Verb, press.Actions[0].ID)
	a.reply(ctx, press.Answer, said, ended)
	return nil
}

// pressed applies a Slack user's decision. It returns the reply text, and whether the approval request is now closed.
func (a *Asker) pressed(ctx context.Context, user string, verb entropy.ActionVerb, id entropy.ActionID) (said string, settled bool) {
	name, known := a.conf.Users[user]
	if !known {
		return "You are not allowed to approve or reject actions. Ask an admin to add your member ID, " + user + ", to slack_users.", false
	}
	who := core.Principal{Role: "slack", Name: name}
	if role, of, ok := strings.Cut(name, ":"); ok {
		who = core.Principal{Role: core.Role(role), Name: of}
	}
	info, err := a.service.SetAction(core.WithPrincipal(ctx, who), id, verb, entropy.Operation{Reason: "in Slack by " + user})
	switch entropy.ErrorCode(err) {
	case "":
		return fmt.Sprintf("%s: %s by <@%s>.", notify.Escape(info.Spec.Command),
			map[entropy.ActionVerb]string{actions.ActionApprove: "approved", actions.ActionReject: "rejected"}[verb], user), true
	case entropy.CodeConflict, entropy.CodeNotFound:
		return notify.Escape(entropy.AsError(err).Message), true
	}
	return notify.Escape(entropy.AsError(err).Message), false
}

// reply replaces the approval message with the outcome or, if the request is still open, shows the text only to the
// user. Failures are only logged, because the action's state is visible elsewhere.
func (a *Asker) reply(ctx context.Context, to, said string, settled bool) {
	ctx, done := context.WithTimeout(ctx, slackReply)
	defer done()
	body := map[string]any{"text": said, "replace_original": settled}
	if !settled {
		body["response_type"] = "ephemeral"
	}
	b, _ := json.Marshal(body) // cannot fail
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(b))
	if err == nil {
		req.Header.Set("Content-Type", "application/json")
		var res *builtin.Response
		if res, err = builtin.Do(a.client, req, 4<<10); err == nil {
			err = builtin.StatusError(res, "")
		}
	}
	if err != nil {
		a.logger.Warn("cannot show the outcome in Slack", "error", err)
	}
}
