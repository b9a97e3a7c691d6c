package core

// Operation makes a mutating call idempotent: calls from one principal with the same ID take effect only once. An empty
// ID means that the caller will not retry the call.
type Operation struct {
	ID     string `json:"operation_id,omitempty"` // unique to this call and its retries, such as one from NewID
	Reason string `json:"reason,omitempty"`       // free text, recorded with the event

	// Device selects one of a worker's GPUs, by index or UUID, for [Service.SetWorker]. "" means the worker itself.
	Device string `json:"-"`
	// Within is the time that an evacuation may take, for [Service.SetWorker].
	Within Duration `json:"-"`
}

// MaxBatch is the maximum number of items in a batch call.
const MaxBatch = 1000
