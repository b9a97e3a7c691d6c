// Package worker implements the worker node, which claims jobs from the control plane, runs them and delivers every
// result, even if either side crashes.
//
// A [Node] is the agent. It talks only to the control plane, through [service.WorkerService], and holds no state
// that a crash would lose: a separate process runs commands (package supervisor), and results wait on disk (package
// spool). Go handlers run in the agent's process and have their own spool.
//
// # Components
//
//   - A session (session.go) is one registration, with its heartbeats, claims and directives. It ends when the
//     control plane no longer recognizes it. Jobs keep running, and the node registers again.
//   - Acceptance (accept.go) takes an assignment from claim to start: preflight checks, inputs, ACK, and only then
//     the executor.
//   - Grants (grants.go) let short jobs start without an ACK, which keeps the slots busy. Short jobs that need an
//     ACK are claimed ahead instead (ahead.go).
//   - Delivery (deliver.go, attach.go, upload.go) sends each spooled result's artifacts, logs and completion, until
//     the control plane returns a verdict.
//   - An executor (executor.go) runs jobs: remote.go calls the supervisor, and handlers.go runs Go handlers.
//
// # Guarantees
//
//   - Only a granted job starts before its ACK is confirmed, and only within its AckTimeout.
//   - A lease is trusted until the send time of the ACK or heartbeat + TTL − margin, on the boot clock. The executor
//     enforces this trust deadline.
//   - A heartbeat lists the assignments that the executor reports. If the executor does not respond, no heartbeat is
//     sent.
//   - A result leaves the spool only when the control plane has accepted, superseded or refused it.
package worker
