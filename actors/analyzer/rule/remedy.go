package rule

import (
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// namesPeerChannel matches a rule condition that names the channel "failing", "slow", "fast" or "stuck", as in channel
// == "slow" or channel in ["slow"]. Those deviations come from package peers, which compares workers and jobs with each
// other. Each rests on the jobs of a single tenant, so a general rule for worker anomalies must not act on it. Only
// rules that name such a channel (called remedies) receive them.
var namesPeerChannel = lazyregexp.New(`\bchannel\s*(==\s*|in\s*\[[^\]]*)["'](` +
	entropy.ChannelFailing + "|" + entropy.ChannelSlow + "|" + analysis.ChannelFast + "|" + analysis.ChannelStuck + `)["']`)

// namesSilence matches a rule condition that names the channel "silent", the kind "source" or a source's entity. Only such rules
// receive the alarms about silent sources, which are not the kind of entity that a general rule was written to act on.
var namesSilence = lazyregexp.New(`\b(channel\s*(==\s*|in\s*\[[^\]]*)["']silent["']|(kind|entity)\s*(==\s*|startsWith\s*|in\s*\[[^\]]*)["']source["':])`)

// HasRemedies reports whether any rule is a remedy: a rule for the failing workers, slow workers or stuck jobs that
// package peers reports.
func (s *Set) HasRemedies() bool {
	return slices.ContainsFunc(s.Rules, func(r *Rule) bool { return r.remedy })
}

// SuggestRemedies sets whether remedies are only suggested, regardless of their rules' modes.
func (e *Engine) SuggestRemedies(only bool) { e.suggestRemedies = only }
