package api

import (
	"cmp"
	"context"
	"net/http"

	"github.com/entropy-fabric/entropy"
)

// Approvals takes the answers of people who were asked for an approval elsewhere. Who
// answers proves it by a signature and shows no credential: what is not signed is
// CodeUnauthorized. It is safe for concurrent use.
type Approvals interface {
	// Slack takes what Slack sends when a button is pressed.
	Slack(ctx context.Context, header http.Header, body []byte) error
	// Answer takes what the receiver of a webhook says, with the key that it was given.
	Answer(ctx context.Context, target string, id entropy.ActionID, verb entropy.ActionVerb, key string, op entropy.Operation) (entropy.ActionInfo, error)
}

// maxPress bounds what Slack sends with a button: the whole message is in it.
const maxPress = 256 << 10

// approvals returns who takes answers, unless nobody does.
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

// unsigned bounds how often an address may try without a signature.
func (s *Server) unsigned(r *http.Request, err error) error {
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
	if err := readBody(w, r, maxPress, buf); err != nil {
		return err
	}
	if err := a.Slack(r.Context(), r.Header, buf.Bytes()); err != nil {
		return s.unsigned(r, err)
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
	if verb != entropy.ActionApprove && verb != entropy.ActionReject {
		return entropy.Errorf(entropy.CodeNotFound, "unknown approval response %.40q", string(verb)).WithHint("use approve or reject")
	}
	var op entropy.Operation
	if err := cmp.Or(err, q.err(), readOptionalJSON(w, r, strangerBody, &op), checkOperation(op)); err != nil {
		return err
	}
	if _, err := a.Answer(r.Context(), r.PathValue("target"), id, verb, key, op); err != nil {
		return s.unsigned(r, err)
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
