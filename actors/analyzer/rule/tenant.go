package rule

import (
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/analysis"
)

// tenantCommands are Entropy's commands whose arguments can name a tenant.
var tenantCommands = []string{"submit_job", actions.CommandForEach, analysis.CommandQuarantineForTenant, analysis.CommandMarkSlow}

// tenantKeys are the names of the arguments that lead to that tenant.
var tenantKeys = []string{"tenant", "spec", "action", "on_failure", "args"}

// protectTenant hides the tags of external events from the templates that can yield a tenant. Any sender can set those tags.
func (a *argument) protectTenant() {
	a.protected = a.template != nil
	for name, member := range a.object {
		if slices.ContainsFunc(tenantKeys, func(key string) bool { return strings.EqualFold(key, name) }) { // as encoding/json matches names
			member.protectTenant()
		}
	}
}
