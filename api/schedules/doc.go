// Package schedules defines cron schedules, which submit a job or request an action
// at set times.
//
// A [ScheduleSpec] describes what to run and when. A [Schedule] is its state. A firing is one run of a schedule. Its
// nominal time is the time that the cron expression specifies, even if the firing happens later.
//
// Package [github.com/entropy-fabric/entropy] re-exports the names listed in api/aliases.txt.
package schedules
