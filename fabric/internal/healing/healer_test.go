package healing

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/analysis/peers"
)

// disk is a fake System whose writes can be made to fail.
type disk struct {
	System
	err       error
	probation []int
}

func (d *disk) Restrict(_ context.Context, _ entropy.WorkerID, r entropy.Restriction, _ bool) error {
	if d.err == nil {
		d.probation = append(d.probation, r.Probation)
	}
	return d.err
}

func TestTheResultOfATrialSurvivesAFailedWrite(t *testing.T) {
	d := &disk{err: errors.New("no space left on device")}
	h := &Healer{conf: Config{System: d, Logger: slog.New(slog.DiscardHandler)}}
	h.write(t.Context(), []peers.Change{{Worker: "w", Restriction: entropy.Restriction{Probation: 1}}})
	h.write(t.Context(), []peers.Change{{Worker: "w"}})
	d.err = nil
	h.write(t.Context(), nil)
	if h.write(t.Context(), nil); !slices.Equal(d.probation, []int{0}) {
		t.Errorf("written: %v", d.probation)
	}
}
