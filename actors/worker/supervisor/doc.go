// Package supervisor is the long-lived process of a worker node that owns the
// jobs' processes, the spool and the deadlines, and outlives the agent.
//
// The agent talks to the control plane and may crash, be killed or be upgraded
// at any time; it starts a supervisor when there is none, and finds the one
// that runs through a Unix socket in the state directory. Nothing that belongs
// to a running job lives in the agent.
//
// # Guarantees
//
//   - The end of an assignment is reported only when its whole process tree is
//     gone, and only after it is in the spool.
//   - An assignment is begun at most once, however often it is asked for.
//   - A job with the contract "stop" is killed before trust in its lease ends,
//     agent or no agent, and also when the machine was suspended in between.
//   - If the process had ended before TERM was sent, its own outcome counts.
//   - A supervisor that follows one that was killed ends what that one left
//     behind. Who killed it is charged, if that is known, and nobody else.
//
// # Who is whose parent
//
// The supervisor starts the jobs through a process that does nothing else; see
// parent.go. A job that kills its parent kills only that: the kernel hands the
// other jobs to the supervisor, which starts another parent for the next.
// Many requests may wait for the parent at a time; see line.go.
//
// # How a process tree is held
//
// Each assignment has its own process group and, where cgroup v2 can be
// written, its own control group, which cgroup.kill ends as a whole. Elsewhere
// the supervisor is the subreaper of all its jobs: a process that left its
// group with setsid becomes the supervisor's child when its parent dies, and is
// recognized by the assignment in its environment.
//
// # What passes from run to run
//
// A run that leaves no trace passes on its pipes and control group (slot.go), and to a job of
// the same owner its directories (spares.go). A temporary account passes on only within an array.
package supervisor
