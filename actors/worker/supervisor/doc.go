// Package supervisor implements the long-lived worker process that owns the jobs' processes, the spool and the
// deadlines, and outlives the agent.
//
// The agent talks to the control plane and may crash, be killed or be upgraded at any time. It connects to the
// supervisor through a Unix socket in the state directory, and starts one if necessary. A running job depends on
// nothing in the agent.
//
// # Guarantees
//
//   - An assignment's result is reported only when its whole process tree is gone and the result is in the spool.
//   - An assignment starts at most once, however often its start is requested.
//   - A job with the disconnect policy "stop" is killed before its lease can expire, even if no agent is running or
//     the machine was suspended meanwhile.
//   - If the process exited before TERM was sent, its own outcome counts.
//   - A new supervisor kills the processes of a predecessor that was killed. If a job is known to have killed it, that
//     job fails; no other job is charged with a failure.
//
// # The parts of a run
//
// The supervisor executes three phases of a job. Each has a type: setup, run (or warmCall, if the job borrows an
// interpreter), and results, which lists the files for the result upload. The agent does the download, the restore and the
// uploads themselves.
//
// A run calls its other parts in order. They are its place (directories, account and mounts), its directory (the submitter's
// files), the environment and the starter of its first process, its logs, and the diagnosis of its end. They share one
// lock, in stopState.
//
// # The launcher
//
// The supervisor starts jobs through a dedicated launcher process; see parent.go. A job that kills its parent
// therefore kills only the launcher. The kernel reparents the other jobs to the supervisor, which starts a new
// launcher for the next job. Requests to the launcher are pipelined; see line.go.
//
// # Tracking process trees
//
// Each assignment has its own process group and, where cgroup v2 is writable, its own cgroup, which cgroup.kill kills
// as a whole. Elsewhere the supervisor relies on being the subreaper of its jobs: a process that left its group with
// setsid becomes the supervisor's child when its parent dies, and is identified by the assignment ID in its
// environment.
//
// # Reuse between runs
//
// If a run leaves no trace, later runs reuse its pipes and cgroup (slot.go), and jobs of the same owner reuse its
// directories (spares.go). A temporary account is reused only within an array. So is the copy of a project on a worker
// without root, after the changes of its last run are undone (copies.go).
//
// The calls of a Python pool with reuse share processes (interpreter.go). A call's result is therefore reported while
// its interpreter lives on, unless the call crashed or was stopped.
package supervisor
