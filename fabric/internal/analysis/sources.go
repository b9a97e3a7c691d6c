package analysis

import (
	"context"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/service"
)

// SourceAlarms returns an alarm for each silent source. Sources belong to no tenant, so a user sees none.
func (e *Engine) SourceAlarms(ctx context.Context) []service.Alarm {
	if e.watch == nil || core.PrincipalFrom(ctx).Within() != "" {
		return nil
	}
	return e.watch.SourceAlarms()
}
