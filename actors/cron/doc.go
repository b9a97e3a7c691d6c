// Package cron submits the jobs of schedules when they are due (J-10, H-12). A single actor owns all schedules
// and is the only writer of their journal entries. [schedules.Timetable] computes the nominal times, at which a
// schedule should fire.
//
// A firing is submitted first and recorded afterward. After a crash in between, the actor submits it again and finds
// the existing job, because the job's ID is derived from the schedule and the nominal time. Skipped firings are
// recorded before the next one is submitted, so only the first nominal time after the schedule's Mark (the time up to
// which firings are recorded) can already have a job.
package cron
