// Package peers compares workers with each other on the same work (a group of similar jobs), and running jobs with
// their earlier runs. It brakes (throttles) the workers and GPUs on which jobs fail. It also finds slow workers,
// implausibly fast workers and stuck jobs, tracks the trial jobs that show whether a restricted worker has recovered,
// and estimates how long jobs take.
//
// Each tenant's jobs are evaluated separately. The package is pure: it is told every change of a job or worker, and its
// [Output] says what to record and to do. Its alarms are ordinary deviations, which the rules turn into actions.
// docs/operations/self-healing.md describes the effects, and MEASUREMENTS.md how well the tests work.
package peers
