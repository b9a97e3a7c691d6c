package telemetry

import "github.com/prometheus/client_golang/prometheus"

// ActivityStats is the resource use of the running jobs.
type ActivityStats struct {
	CPUs       float64
	Memory     int64   // bytes
	Unmeasured int     // number of jobs that are not included in CPUs and Memory
	GPUs       float64 // number of GPUs that jobs hold, counting only GPUs with a known utilization
	BusyGPUs   float64
	Notices    map[string]int // number of jobs with an activity notice, by kind of notice
}

func newActivityCollector(source func() ActivityStats) prometheus.Collector {
	cpus := describe("entropy_usage_cpu_cores", "Cores that the measured running jobs use.")
	memory := describe("entropy_usage_memory_bytes", "Resident memory of the measured running jobs.")
	unmeasured := describe("entropy_usage_unmeasured_jobs", "Running jobs whose CPU or memory use is unknown.")
	gpus := describe("entropy_usage_measured_gpus", "GPUs that running jobs hold, and whose utilization is known.")
	busy := describe("entropy_usage_busy_gpus", "The measured GPUs, weighted by their utilization.")
	notices := describe("entropy_usage_notices", "Running jobs that are stuck, are quiet or leave a GPU idle.", "kind")
	return prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) {
		st := source()
		for d, value := range map[*prometheus.Desc]float64{
			cpus: st.CPUs, memory: float64(st.Memory), unmeasured: float64(st.Unmeasured), gpus: st.GPUs, busy: st.BusyGPUs,
		} {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value)
		}
		for kind, n := range st.Notices {
			ch <- prometheus.MustNewConstMetric(notices, prometheus.GaugeValue, float64(n), kind)
		}
	})
}
