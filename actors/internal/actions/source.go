package actions

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"

	"github.com/entropy-fabric/entropy"
)

// forSource gives a request an ID of its own if an action from another source holds its id.
// CloudEvents identifies an event by source and id together. The first source keeps the plain id.
func (s *Service) forSource(ctx context.Context, q *entropy.Asked) (*entropy.Asked, error) {
	if q.Event.ID == "" || q.Event.Source.System == "" {
		return q, nil
	}
	source, err := json.Marshal(q.Event.Source)
	if err != nil {
		return nil, err
	}
	h := sha256.Sum256(append(append(source, 0), q.Event.ID...))
	own := *q
	own.ID = entropy.ActionID("act-" + hex.EncodeToString(h[:16]))
	// Look for this ID first: retention may have removed the action that held the plain one.
	if _, err := s.action(ctx, own.ID); entropy.ErrorCode(err) != entropy.CodeNotFound {
		return &own, err
	}
	holder, err := s.action(ctx, q.ID)
	switch {
	case entropy.ErrorCode(err) == entropy.CodeNotFound:
		return q, nil
	case err != nil:
		return nil, err
	case fromOtherSource(holder, q):
		return &own, nil
	}
	return q, nil
}

// fromOtherSource reports whether a and q both name a source, and not the same.
func fromOtherSource(a *entropy.Action, q *entropy.Asked) bool {
	var first entropy.Event
	if json.Unmarshal(a.Request, &first) != nil || first.Source.System == "" || q.Event.Source.System == "" {
		return false
	}
	return first.Source.System != q.Event.Source.System || !maps.Equal(first.Source.NS, q.Event.Source.NS)
}
