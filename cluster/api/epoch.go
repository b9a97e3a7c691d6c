package api

import (
	"cmp"
	"crypto/subtle"
	"net/http"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

// Journal provides the server with journal positions.
type Journal interface {
	// Position returns the position of the newest event on disk, with the current epoch.
	Position() entropy.Position
	// Contains reports whether pos is part of this journal's history.
	Contains(pos entropy.Position) bool
}

var errSuperseded = entropy.Errorf(entropy.CodeUnavailable, "another control plane has taken over, and this one no longer accepts requests").
	WithHint("use the newer control plane; this one's data directory is left unchanged for inspection")

// checkEpoch checks an authenticated request for evidence that another control plane has taken over: a position
// that is not in this journal. Only workers and administrators are trusted to stop the server this way. Other
// callers just get an error.
func (s *Server) checkEpoch(r *http.Request, p core.Principal) error {
	text := r.Header.Get(service.HeaderEpoch)
	if text == "" || s.conf.Journal == nil {
		return nil
	}
	theirs, err := parseSeen(text)
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "invalid %s header %.40q", service.HeaderEpoch, text).
			WithHint("send an epoch or a position (EPOCH:SEQ), or omit the header")
	}
	if s.covers(theirs) {
		return nil
	}
	if p.Role != core.RoleWorker && p.Role != core.RoleAdmin && p.Level != core.RoleAdmin {
		s.conf.Logger.Warn("a client has seen a journal position that this control plane does not have", "caller", p.Name, "position", text)
		return errSuperseded
	}
	return s.yieldTo(theirs)
}

// fence stops this control plane when a promoted standby proves that it has taken over.
func (s *Server) fence(w *response, r *http.Request) error {
	var f entropy.Fence
	if err := cmp.Or(noQuery(r), readJSON(w, r, smallBody, &f)); err != nil {
		return err
	}
	if s.conf.Fence == nil || subtle.ConstantTimeCompare([]byte(f.Proof), []byte(s.conf.Fence(f.Epoch).Proof)) != 1 {
		return entropy.Errorf(entropy.CodeForbidden, "the takeover proof was not made by a copy of this control plane").
			WithHint("only a promoted standby sends this request; see entropy promote --help")
	}
	if theirs := (entropy.Position{Epoch: f.Epoch}); !s.covers(theirs) {
		return s.yieldTo(theirs)
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// covers reports whether pos is in this journal, or predates the journal's last restore or promotion. Either way, pos
// is no sign that another control plane has taken over.
func (s *Server) covers(pos entropy.Position) bool {
	return s.conf.Journal.Contains(pos) || core.Generation(pos.Epoch) < core.Generation(s.conf.Journal.Position().Epoch)
}

// yieldTo marks this control plane as superseded, and returns the error to send.
func (s *Server) yieldTo(theirs entropy.Position) error {
	if s.superseded.CompareAndSwap(false, true) {
		s.conf.Superseded(theirs)
	}
	return errSuperseded
}

// parseSeen parses EPOCH or EPOCH:SEQ.
func parseSeen(text string) (entropy.Position, error) {
	if strings.Contains(text, ":") {
		return core.ParsePosition(text)
	}
	epoch, err := strconv.ParseUint(text, 10, 64)
	return entropy.Position{Epoch: epoch}, err
}
