// Package planner chooses which queued job goes to which worker. It is deterministic: it has no clock, goroutines
// or I/O, and takes the time as an argument. The caller reports every change to the queue, the leases and the
// workers to a [Planner], and asks it for placements.
//
// When a worker requests jobs, the planner applies these criteria in order:
//
//  1. Gates: a gate reserves slots for jobs of at least a given priority. A job below
//     that priority is chosen only if it leaves those slots available.
//  2. Fair share: tenants with queued jobs are ordered by weighted virtual time (tenant.go).
//  3. Within a tenant, jobs are ordered by a static key: enqueued_at − priority × aging_step.
//     Woken actors overtake jobs of equal or lower priority (wake.go).
//  4. Fit: labels, free slots and resources, GPUs by index, concurrency keys,
//     array and queue limits.
//  5. Preference: a retry avoids the workers that it failed on, and every job avoids
//     those on which similar jobs keep failing or run slowly (avoid.go, brakes.go).
//
// A job at the head of the queue that waits too long for capacity reserves a worker. Other jobs may then start there
// only if they do not delay it (backfill; reserve.go). Urgent jobs may preempt preemptible ones (preempt.go). Actors
// lend their slots to jobs deeper in a job tree (loans.go). Short jobs are assigned to a worker before it has room for
// them, and wait in its local queue (grants; grant.go). Short jobs that may not start without an ACK are only announced
// to the worker in advance (earmarks; earmark.go). Runners have further slots of their own (actorslots.go), and are
// told when other jobs wait for their places (rivals.go).
package planner
