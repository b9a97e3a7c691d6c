package jobs

import "github.com/entropy-fabric/entropy/api/core"

// Usage is what the operating system counted for an attempt's processes.
type Usage struct {
	UserCPU   core.Duration `json:"user_cpu,omitzero"`
	SystemCPU core.Duration `json:"system_cpu,omitzero"`
	MaxRSS    int64         `json:"max_rss_bytes,omitempty"` // the most memory that one of its processes had
	// the most that all of them had together, with the file cache they filled; 0 where the kernel does not count it
	MaxMemory int64         `json:"max_memory_bytes,omitempty"`
	Wall      core.Duration `json:"wall,omitzero"`
}
