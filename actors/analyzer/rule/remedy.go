package rule

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// The peer comparison bases its deviations on the jobs of a single tenant, so a general rule for worker anomalies must
// not act on them. They are matched only against remedies. A remedy is a rule whose condition mentions a peer
// comparison channel, as in channel == "slow" or channel in ["slow"].

var namesPeerChannel = lazyregexp.New(`\bchannel\s*(==\s*|in\s*\[[^\]]*)["'](` +
	entropy.ChannelFailing + "|" + entropy.ChannelSlow + "|" + entropy.ChannelStuck + `)["']`)

// HasRemedies reports whether any rule is a remedy, which is a rule for the deviations of the peer comparison.
func (s *Set) HasRemedies() bool {
	return slices.ContainsFunc(s.Rules, func(r *Rule) bool { return r.remedy })
}

// SuggestRemedies sets whether remedies are only suggested, regardless of their rules' modes.
func (e *Engine) SuggestRemedies(only bool) { e.suggestRemedies = only }
