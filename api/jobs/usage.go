package jobs

import "github.com/entropy-fabric/entropy/api/core"

// Usage is the resource use that the operating system measured for an attempt's processes. If both CPU times are 0,
// they are unknown.
type Usage struct {
	UserCPU   core.Duration `json:"user_cpu,omitzero"`
	SystemCPU core.Duration `json:"system_cpu,omitzero"`
	MaxRSS    int64         `json:"max_rss_bytes,omitempty"` // peak resident memory of any single process
	// MaxMemory is the peak memory of all processes together, including page cache; 0 if the kernel does not track it.
	MaxMemory int64         `json:"max_memory_bytes,omitempty"`
	Wall      core.Duration `json:"wall,omitzero"`
	Setup     core.Duration `json:"setup,omitzero"` // the part of Wall spent running the setup, or waiting for another job to run it
	// Sampled summarizes the samples: memory is the peak, a GPU's Busy is the mean, and I/O is as of the last
	// sample. It is nil if the attempt was too short. In a multi-node job, only the members have it.
	Sampled *Sample `json:"sampled,omitempty"`
}
