package incident

import "strings"

// Lasts reports whether a deviation stays open until an event ends it. The others describe a single point in time. A
// deviation on the "value" channel stays open only if quiet is true, meaning that it raises an alarm even at the
// "quiet" sensitivity.
func Lasts(channel string, quiet bool) bool {
	switch channel {
	case "unseen", "transition", "sequence", "schedule":
		return false
	}
	return quiet || channel != "value"
}

// LeftToPeers reports whether a deviation says that one of Entropy's own running jobs is overdue. Rules may act on it,
// but people get the alarm "stuck", which also considers the job's progress.
func LeftToPeers(entity, correlation, step, channel string) bool {
	return (channel == "late" || channel == "missing") && strings.HasPrefix(entity, "jobs:") &&
		strings.HasPrefix(correlation, "job/") && (step == "started" || step == "reattached")
}
