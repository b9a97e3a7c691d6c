package harness

// mutant disables one safeguard in the journal, the network or the model workers, to show that the checker detects the
// resulting bug.
type mutant string

// The mutants. The zero mutant disables nothing.
const (
	ReplyBeforeCommit mutant = "reply-before-commit" // an append returns before it is durable
	ClaimAgain        mutant = "claim-again"         // a repeated claim looks like a new one
	ClaimForgotten    mutant = "claim-forgotten"     // the journal does not remember claims
	StaleHeartbeat    mutant = "stale-heartbeat"     // duplicate and reordered heartbeats look new
	NoFencing         mutant = "no-fencing"          // a completion applies to whichever assignment is live
	TornRecovery      mutant = "torn-recovery"       // a crash drops the newest durable event
	LivenessStale     mutant = "liveness-stale"      // the saved liveness data is out of date
	SpoolForgetsEarly mutant = "spool-forgets-early" // an entry is deleted when it is sent
	ReportBeforeSync  mutant = "report-before-sync"  // a result is reported before it is on disk
	StartBeforeAck    mutant = "start-before-ack"    // a claimed assignment starts without waiting for its ACK
	ContractIgnored   mutant = "contract-ignored"    // a job that must stop runs on when its lease cannot be trusted

	// Mutants for grants.
	GrantNeverExpires mutant = "grant-never-expires" // a granted job starts even after its start deadline
	PoolIgnored       mutant = "pool-ignored"        // a pool runs one job more than it has slots
	StartedReturned   mutant = "started-returned"    // a grant is returned after its start

	// Mutants for job trees.
	MailReordered  mutant = "mail-reordered"  // the journal returns messages newest first
	LinksForgotten mutant = "links-forgotten" // a restart forgets which jobs have ancestors
)

var grantMutants = []mutant{GrantNeverExpires, PoolIgnored, StartedReturned}

var mutants = []mutant{ReplyBeforeCommit, ClaimAgain, ClaimForgotten, StaleHeartbeat, NoFencing, TornRecovery, LivenessStale,
	SpoolForgetsEarly, ReportBeforeSync, StartBeforeAck, ContractIgnored}
