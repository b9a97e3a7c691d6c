// Package entropy is the Go client of Entropy, a job scheduler for unreliable machines.
//
// # Where to start
//
// To run Go functions as jobs, with typed input and output, start with package
// [github.com/entropy-fabric/entropy/job]. To submit commands, or to call any other part
// of the API, use [NewClient] and [Spawn]:
//
//	lab, err := entropy.NewClient(entropy.ClientConfig{Server: "https://lab1:7600", Token: token})
//	h, err := entropy.Spawn(ctx, lab, entropy.JobSpec{Command: []string{"make", "test"}})
//	j, err := h.Wait(ctx) // waits through lost workers, retries and restarts
//
// The package's examples (example_test.go) also show arrays, dependencies, artifacts, events and errors.
//
// # Main types
//
// Most programs need only these types. Each shows its fields or methods, as in
// "go doc entropy.JobSpec":
//
//   - [Client], [ClientConfig]: the connection to a control plane
//   - [Service]: the client's main methods, with their errors
//   - [JobSpec], [RetryPolicy], [Dependency]: what to run
//   - [Submission], [ArraySpec]: job IDs, idempotency keys and arrays, for [SpawnAll]
//   - [Handle]: waits for a job, cancels it, and reads its logs and events
//   - [Job], [Event]: a job's state and result, and its history
//   - [JobFilter], [LogQuery]: select jobs and output
//   - [Operation]: makes a call safe to repeat
//   - [Error]: the code, message and hint of a failed call
//
// # Other packages
//
// To embed a control plane or a worker in a program, use package
// [github.com/entropy-fabric/entropy/fabric]. To test a program without a server, use
// package [github.com/entropy-fabric/entropy/entropytest].
//
// The types are defined by subject in the packages below api, which document their fields
// and methods (as in "go doc api/jobs.Attempt"):
//
//   - [core]: identifiers, errors, events, durations
//   - [jobs]: jobs, arrays, workers, leases
//   - [actions]: actions, executors, dead letters
//   - [auth]: tokens, enrollment, secrets, signatures
//   - [schedules]: cron schedules
//   - [analysis]: imported events, anomalies, suggestions
//   - [service]: the control plane's interfaces, its policy, HTTP bodies
//
// This package re-exports the names that a client needs, so one import is enough: entropy.Job
// and jobs.Job are the same type. Re-exported variables, such as [States], are copies; treat
// them as read-only. The packages below api depend on the standard library only, and this one also on zstd.
package entropy
