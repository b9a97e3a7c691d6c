package rule

import (
	"regexp"
	"slices"

	"github.com/entropy-fabric/entropy"
)

// The deviations of the peer comparison rest on one tenant's jobs, so a rule that was written for
// any anomaly of a worker must not act on them. Only a remedy sees them: a rule whose condition
// names one of their channels.

var peerChannel = regexp.MustCompile("[\"'`](" + entropy.ChannelFailing + "|" + entropy.ChannelSlow + "|" + entropy.ChannelStuck + ")[\"'`]")

func isRemedy(when string) bool {
	return peerChannel.MatchString(when) && channelField.MatchString(when)
}

var channelField = regexp.MustCompile(`\bchannel\b`)

// HasRemedies reports whether a rule sees the deviations of the peer comparison.
func (s *Set) HasRemedies() bool {
	return slices.ContainsFunc(s.Rules, func(r *Rule) bool { return r.remedy })
}

// SuggestRemedies says whether remedies are only suggested from now on, whatever their rules' modes.
func (e *Engine) SuggestRemedies(only bool) { e.suggestRemedies = only }
