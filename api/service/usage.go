package service

import "time"

// UsageQuery selects a [UsageReport]. Both times are rounded down to whole hours of UTC.
type UsageQuery struct {
	By     string    // "user" (the default), "tenant", "queue" or "worker"
	Tenant string    // "" means all that the caller may see
	Since  time.Time // zero means 30 days before Until
	Until  time.Time // zero means up to now
}

// UsageReport is the resource use of a period, including that of pruned jobs.
type UsageReport struct {
	By    string     `json:"by"`
	Since time.Time  `json:"since"`
	Until time.Time  `json:"until"`
	Rows  []UsageRow `json:"rows"` // sorted by name
	Total UsageRow   `json:"total"`
}

// UsageRow is the resource use of one user, tenant, queue or worker. A nil field is unknown.
type UsageRow struct {
	Name      string  `json:"name"`
	Attempts  int64   `json:"attempts"`   // started in the period
	WaitHours float64 `json:"wait_hours"` // total time that those attempts waited

	CPUHours         float64  `json:"cpu_hours"`          // reserved; a job that requests no CPUs counts as one
	CPUMeasuredHours float64  `json:"cpu_measured_hours"` // the part of CPUHours whose use is known
	CPUUsedHours     *float64 `json:"cpu_used_hours"`     // CPU time actually used during CPUMeasuredHours
	CPUEfficiency    *float64 `json:"cpu_efficiency"`     // CPUUsedHours divided by CPUMeasuredHours
	CPULostHours     float64  `json:"cpu_lost_hours"`     // reserved by failed, lost and stuck attempts after their last checkpoint

	GPUHours         float64  `json:"gpu_hours"`
	GPUMeasuredHours float64  `json:"gpu_measured_hours"`
	GPUUsedHours     *float64 `json:"gpu_used_hours"`
	GPUEfficiency    *float64 `json:"gpu_efficiency"`
	GPULostHours     float64  `json:"gpu_lost_hours"`
}
