package api

import (
	"bytes"
	"context"
	"io"
	"net/http"

	"github.com/entropy-fabric/entropy"
)

// Standby sends a standby what it lacks of the data directory, and then each change, until
// ctx ends: have is what it has.
type Standby func(ctx context.Context, have io.Reader, w io.Writer, flush func() error) error

// maxStamps bounds the list of what a standby has, in bytes.
const maxStamps = 1 << 30

func (s *Server) followStandby(w *response, r *http.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	if s.conf.Standby == nil {
		return entropy.Errorf(entropy.CodeNotFound, "this control plane does not allow standbys, which copy its data directory and all its keys").
			WithHint("start it with --allow-standby")
	}
	have, err := io.ReadAll(io.LimitReader(r.Body, maxStamps)) // before the answer begins
	if err != nil {
		return entropy.Errorf(entropy.CodeInvalid, "read the standby's file list: %v", err)
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	return s.conf.Standby(r.Context(), bytes.NewReader(have), w, w.rc.Flush)
}
