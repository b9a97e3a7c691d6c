// Package actors assembles the control plane's actors into a [System]: one actor per active job, one per
// worker, a scheduler, and a waker that holds the timers of waiting jobs. It implements entropy.Service and
// service.WorkerService in process.
//
// Each call becomes a message. The job's actor decides on events, the journal makes them durable, and only then
// does the call return. In-memory state, such as the scheduler's index, counters and blocked callers, is updated
// from the journal's tap, a callback that sees every commit in order.
package actors
