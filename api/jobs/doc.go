// Package jobs defines jobs, arrays, workers and leases, and their state machines.
//
// A [JobSpec] describes what to run. A [Job] is the result of applying its events in order:
// [Job.Decide] turns a command into events, [Job.Apply] applies one event, and
// [JobTransitions] lists which event may follow which state. A [Worker] works the same way.
// The caller supplies the time; nothing here does I/O.
//
// Package [github.com/entropy-fabric/entropy] re-exports the names listed in api/aliases.txt.
package jobs
