package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
)

// Approvals receives responses to approval requests that were sent to external systems. A signature, not a
// credential, authenticates each response; an unsigned one fails with CodeUnauthorized. It is safe for
// concurrent use.
type Approvals interface {
	// Slack handles the request that Slack sends when a user presses a button.
	Slack(ctx context.Context, header http.Header, body []byte) error
	// Answer handles a webhook receiver's decision. The receiver must present the key that it was sent.
	Answer(ctx context.Context, target string, id entropy.ActionID, verb entropy.ActionVerb, key string, op entropy.Operation) (entropy.ActionInfo, error)
}

// maxSlackPayload limits the size of Slack's button payload, which includes the whole message.
const maxSlackPayload = 256 << 10

// approvals returns the approval service, or an error if there is none or this server is superseded.
func (s *Server) approvals() (Approvals, error) {
	switch {
	case s.superseded.Load():
		return nil, errSuperseded
	case s.conf.Approvals == nil:
		return nil, entropy.Errorf(entropy.CodeNotFound, "external approvals are not configured on this control plane").
			WithHint("use entropy actions approve, or see docs/actions/executors.md for the settings")
	}
	return s.conf.Approvals, nil
}

// limitUnsigned rate-limits signature failures per address. It returns err, or errTooMany if over the limit.
func (s *Server) limitUnsigned(r *http.Request, err error) error {
	if entropy.ErrorCode(err) == entropy.CodeUnauthorized && !s.failed.Take(remote(r)) {
		return errTooMany
	}
	return err
}

func (s *Server) slackApproval(w *response, r *http.Request) error {
	a, err := s.approvals()
	if err := cmp.Or(err, noQuery(r), checkContent(r, "application/x-www-form-urlencoded")); err != nil {
		return err
	}
	buf := getBuffer()
	defer putBuffer(buf)
	if err := readBody(w, r, maxSlackPayload, buf); err != nil {
		return err
	}
	if err := a.Slack(r.Context(), r.Header, buf.Bytes()); err != nil {
		return s.limitUnsigned(r, err)
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

func (s *Server) webhookApproval(w *response, r *http.Request) error {
	a, err := s.approvals()
	if err != nil {
		return err
	}
	id, err := actionID(r)
	q := newQuery(r)
	key := q.text("key")
	verb := entropy.ActionVerb(r.PathValue("verb"))
	if verb != actions.ActionApprove && verb != actions.ActionReject {
		return entropy.Errorf(entropy.CodeNotFound, "unknown approval response %.40q", string(verb)).WithHint("use approve or reject")
	}
	var op entropy.Operation
	if err := cmp.Or(err, q.err(), readOptionalJSON(w, r, anonymousBody, &op), checkOperation(op)); err != nil {
		return err
	}
	if _, err := a.Answer(r.Context(), r.PathValue("target"), id, verb, key, op); err != nil {
		return s.limitUnsigned(r, err)
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
