package actions

import (
	"cmp"
	"time"
)

// ExecutorInfo says who carries out which commands, and how that went of late.
type ExecutorInfo struct {
	Name      string   `json:"name"`
	Commands  []string `json:"commands"`  // that it may carry out
	Connected *bool    `json:"connected"` // nil: not known, as on an external NATS server

	// These count the attempts of the newest actions, MaxBatch of them.
	Running   int        `json:"running"`
	Succeeded int        `json:"succeeded"`
	Failed    int        `json:"failed"`
	LastAt    *time.Time `json:"last_at"`              // when its newest attempt ended, or else began
	LastError string     `json:"last_error,omitempty"` // of its newest failure
}

// Count counts an attempt; they come the newest first.
func (x *ExecutorInfo) Count(a *ActionAttempt) {
	switch a.Outcome {
	case AttemptSucceeded:
		x.Succeeded++
	case AttemptFailed, AttemptLost:
		if x.Failed++; x.LastError == "" {
			x.LastError = cmp.Or(a.Error, a.Kind)
		}
	case "":
		x.Running++
	}
	at := a.EndedAt
	if at == nil {
		at = a.AcceptedAt
	}
	if at != nil && (x.LastAt == nil || at.After(*x.LastAt)) {
		x.LastAt = at
	}
}

// ExecutorList is the answer to who carries out actions.
type ExecutorList struct {
	Executors []ExecutorInfo `json:"executors"`
}
