// Package tally counts how often simulation runs reach rare states, such as a crash between commit and reply. The
// counts show coverage: a run that never reaches a state proves nothing about it.
package tally

import (
	"fmt"
	"slices"
	"strings"
)

// These are the rare states that both the simulator and the harness count. Each of the two defines further states, and
// lists those that its runs must reach.
const (
	StaleRefused       = "stale completion refused"
	LateAccepted       = "late result accepted"
	LateFailure        = "late failure counted once"
	Reattached         = "reattachment"
	SuccessorRevoked   = "successor without ACK revoked"
	ClaimReplayed      = "claim replayed"
	CrashBeforeReply   = "crash between commit and reply"
	CrashBeforeCommit  = "crash before commit"
	CommitUnknown      = "commit of unknown outcome"
	DiskFull           = "disk full"
	ExpiredAlive       = "lease expired while the worker lived"
	SpoolReplayed      = "spool replay after restart"
	FirstAnswerAgain   = "repeated completion given the first answer"
	StaleBeatDropped   = "stale heartbeat dropped"
	HostRebooted       = "job lost by reboot"
	PoisonGuard        = "poison guard spared a job"
	LossesSpent        = "losses spent"
	FailuresSpent      = "failures spent"
	CanceledRunning    = "running job canceled"
	CanceledByLease    = "canceled by the end of the lease"
	StoppedByContract  = "stopped by contract"
	PreemptedGone      = "preempted job made room"
	RefusedByAll       = "refused by every worker"
	DependencyFailed   = "failed by its dependency"
	NoRetryWaited      = "no-retry job waited for its worker"
	ControlPaused      = "control plane paused"
	LabPowerCut        = "whole-lab crash"
	ClockStepped       = "clock step"
	WorkerSuspended    = "suspended worker"
	ConflictingSubmit  = "other job under a known ID refused"
	ForgeryRefused     = "forged completion refused"
	ResultLostUnsynced = "result lost before it was on disk"
)

// The invariant checker counts these rare states. Only the simulator requires its runs to reach them.
const (
	RetriesFull       = "limit of retries reached"
	MemberLost        = "member lost while others ran"
	LateMemberRefused = "member accepted after its end"
	FewerHosts        = "job started on fewer hosts than it wants"
)

// These rare states occur when workers prefetch jobs ("claim ahead").
const (
	StartedAhead = "job started that was claimed ahead"
	RefusedAhead = "job that was claimed ahead was not the one to start"
)

// These rare states occur when workers take grants, which are jobs that they queue locally and start without an ACK.
const (
	Granted           = "job granted"
	GrantReturned     = "grant returned"
	GrantsRecalled    = "grants recalled"
	GrantWithdrawn    = "granted job canceled or held"
	GrantLost         = "grant lost"
	StartedGrantLost  = "grant lost after its start"
	LostGrantReturned = "grant returned after its loss"
)

// Counts is how often each state was reached.
type Counts[S ~string] map[S]int

// Add adds the counts of other to c.
func (c Counts[S]) Add(other Counts[S]) {
	for state, n := range other {
		c[state] += n
	}
}

// Rare returns those of the given states that were reached fewer than the given number of times.
func (c Counts[S]) Rare(states []S, least int) []S {
	var rare []S
	for _, state := range states {
		if c[state] < least {
			rare = append(rare, state)
		}
	}
	return rare
}

// Table formats the counts of the states, one per line, the rarest first.
func (c Counts[S]) Table(states []S) string {
	var b strings.Builder
	for _, state := range slices.SortedStableFunc(slices.Values(states), func(x, y S) int { return c[x] - c[y] }) {
		fmt.Fprintf(&b, "%9d  %s\n", c[state], state)
	}
	return b.String()
}
