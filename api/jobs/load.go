package jobs

// Load is how busy a worker's machine is: for people, nothing is decided by it.
type Load struct {
	CPU        float64   `json:"cpu"` // share of all processors that worked since the last look, from 0 to 1
	MemoryUsed int64     `json:"memory_used_bytes"`
	DiskFree   int64     `json:"disk_free_bytes"` // where the worker keeps its files
	GPUs       []GPULoad `json:"gpus,omitempty"`  // those that tell it, while a job has one
}

// GPULoad is how busy a GPU is.
type GPULoad struct {
	UUID       string  `json:"uuid"`
	MemoryUsed int64   `json:"memory_used_bytes"`
	Busy       float64 `json:"busy"` // share of the time in which it computed, from 0 to 1
}
