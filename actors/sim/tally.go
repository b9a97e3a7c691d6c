package sim

import "github.com/entropy-fabric/entropy/actors/internal/tally"

// Hard is a hard-to-reach state. A batch of histories must reach each one to have adequate coverage.
type Hard string

// The hard states.
const (
	StaleRefused         Hard = tally.StaleRefused
	LateAccepted         Hard = tally.LateAccepted
	LateFailure          Hard = tally.LateFailure
	Reattached           Hard = tally.Reattached
	SuccessorRevoked     Hard = tally.SuccessorRevoked
	ClaimReplayed        Hard = tally.ClaimReplayed
	CrashBeforeReply     Hard = tally.CrashBeforeReply
	CrashBeforeCommit    Hard = tally.CrashBeforeCommit
	CommitUnknown        Hard = tally.CommitUnknown
	CommitUnknownWritten Hard = "commit failed after it was written"
	DiskFull             Hard = tally.DiskFull
	ShortTrust           Hard = "heartbeat that renewed less, the disk being full"
	ExpiredAlive         Hard = tally.ExpiredAlive
	SpoolReplayed        Hard = tally.SpoolReplayed
	SpoolDiskBad         Hard = "spool could not be written"
	FirstAnswerAgain     Hard = tally.FirstAnswerAgain
	StaleBeatDropped     Hard = tally.StaleBeatDropped
	OldRegistration      Hard = "delayed registration refused"
	HostRebooted         Hard = tally.HostRebooted
	LostByGossip         Hard = "job lost early by gossip"
	PoisonGuard          Hard = tally.PoisonGuard
	LossesSpent          Hard = tally.LossesSpent
	FailuresSpent        Hard = tally.FailuresSpent
	RetriesFull          Hard = tally.RetriesFull
	CanceledRunning      Hard = tally.CanceledRunning
	CanceledByLease      Hard = tally.CanceledByLease
	StoppedByContract    Hard = tally.StoppedByContract
	Preempted            Hard = "preemption requested"
	PreemptedGone        Hard = tally.PreemptedGone
	PreemptBeaten        Hard = "preemption beaten by exit"
	RefusedByAll         Hard = tally.RefusedByAll
	ProbationFailed      Hard = "quarantined worker resumed by the operator"
	DependencyFailed     Hard = tally.DependencyFailed
	QueuePaused          Hard = "queue paused"
	NoRetryWaited        Hard = tally.NoRetryWaited
	SilentGivenUp        Hard = "job given away after its worker's silence"
	ControlPaused        Hard = tally.ControlPaused
	LabPowerCut          Hard = tally.LabPowerCut
	ClockStepped         Hard = tally.ClockStepped
	WorkerSuspended      Hard = tally.WorkerSuspended
	SuspendedPastTrust   Hard = "suspended past the trust in its lease"
	ConflictingSubmit    Hard = tally.ConflictingSubmit
	OperationRepeated    Hard = "repeated operation done once"
	Forged               Hard = "message forged by another worker"
	ForgeryRefused       Hard = tally.ForgeryRefused
	ResultLostUnsynced   Hard = tally.ResultLostUnsynced
	MemberLost           Hard = tally.MemberLost
	LateMemberRefused    Hard = tally.LateMemberRefused
	FewerHosts           Hard = tally.FewerHosts
	SeveralCompete       Hard = "jobs on several hosts competed"
	Grown                Hard = "job asked to go on with more hosts"
	CloneRefused         Hard = "clone refused"
	CloneAdmitted        Hard = "clone admitted"
	NameTakenBack        Hard = "name returned from a clone to its original"
)

// HardStates lists every hard state.
var HardStates = []Hard{StaleRefused, LateAccepted, LateFailure, Reattached, SuccessorRevoked, ClaimReplayed, CrashBeforeReply,
	CrashBeforeCommit, CommitUnknown, CommitUnknownWritten, DiskFull, ShortTrust, ExpiredAlive, SpoolReplayed, SpoolDiskBad, FirstAnswerAgain,
	StaleBeatDropped, OldRegistration, HostRebooted, LostByGossip, PoisonGuard, LossesSpent, FailuresSpent, RetriesFull,
	CanceledRunning, CanceledByLease, StoppedByContract, Preempted, PreemptedGone, PreemptBeaten, RefusedByAll, ProbationFailed,
	DependencyFailed, QueuePaused, NoRetryWaited, SilentGivenUp, ControlPaused, LabPowerCut, ClockStepped, WorkerSuspended, SuspendedPastTrust,
	ConflictingSubmit, OperationRepeated, Forged, ForgeryRefused, ResultLostUnsynced,
	MemberLost, LateMemberRefused, FewerHosts, SeveralCompete, Grown, CloneRefused, CloneAdmitted, NameTakenBack}

// Tally counts how often each hard state was reached.
type Tally map[Hard]int

// Add adds the counts of o to t.
func (t Tally) Add(o Tally) { tally.Counts[Hard](t).Add(tally.Counts[Hard](o)) }

// Rare lists the hard states that were reached fewer than the given number of times.
func (t Tally) Rare(least int) []Hard { return tally.Counts[Hard](t).Rare(HardStates, least) }

// String lists the counts, one a line, the rarest first.
func (t Tally) String() string { return tally.Counts[Hard](t).Table(HardStates) }
