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
// A [JobSpec] describes what to run. A [Handle] waits for the job, cancels it, and reads
// its logs and events. [Client] implements [Service] over HTTP.
//
// To embed a control plane or a worker in a program, use package
// [github.com/entropy-fabric/entropy/fabric]. To test a program without a server, use
// package [github.com/entropy-fabric/entropy/entropytest].
//
// # Types
//
// The types are defined by subject in the packages below api, which document their fields
// and methods (for example, go doc ./api/jobs JobSpec):
//
//   - [core]: identifiers, errors, events, durations
//   - [jobs]: jobs, arrays, workers, leases
//   - [actions]: actions, executors, dead letters
//   - [auth]: tokens, enrollment, secrets, signatures
//   - [schedules]: cron schedules
//   - [analysis]: imported events, anomalies, suggestions
//   - [service]: the control plane's interfaces, its policy, HTTP bodies
//
// This package re-exports all their names, so one import is enough: entropy.Job and
// jobs.Job are the same type. Re-exported variables, such as [States], are copies; treat
// them as read-only. These packages depend on the standard library only.
package entropy
