package analysis

import (
	"fmt"
	"time"
)

// EntropyGraph is the graph of transitions between the steps of one entity kind.
type EntropyGraph struct {
	Kind    string       `json:"kind"`
	Cases   int          `json:"cases"`        // completed cases
	Events  float64      `json:"events"`       // steps that were counted
	Rate    float64      `json:"entropy_rate"` // average uncertainty of the next step, in bits per transition
	Nodes   []GraphNode  `json:"nodes"`
	Edges   []GraphEdge  `json:"edges"`
	LeftOut GraphLeftOut `json:"left_out"`
}

// The roles of a node. They distinguish the start node, for example, from a real step named "(start)".
const (
	GraphStep  = "step"
	GraphStart = "start" // before the first step of a case
	GraphEnd   = "end"   // after the last step of a case
	GraphOther = "other" // all steps beyond the limit on distinct steps
)

// GraphNode is a step, or the start or end of all cases.
type GraphNode struct {
	ID      string   `json:"id"` // unique within this graph
	Role    string   `json:"role"`
	Step    string   `json:"step"`
	Count   float64  `json:"count"`
	Share   float64  `json:"share"`     // fraction of all steps or, for start and end nodes, of all cases
	Entropy float64  `json:"entropy"`   // entropy of the next step, in bits
	Median  *float64 `json:"median_ms"` // median duration of the step; nil if unknown
}

// GraphEdge is a transition.
type GraphEdge struct {
	From   string       `json:"from"` // ID of a node
	To     string       `json:"to"`
	Count  float64      `json:"count"`
	P      float64      `json:"p"`             // fraction of the transitions that leave From
	Bits   float64      `json:"bits"`          // -log2 p
	Median *float64     `json:"gap_median_ms"` // median time between the two steps; nil if unknown
	P99    *float64     `json:"gap_p99_ms"`
	Change *GraphChange `json:"change"` // nil unless the edge is among the latest changes
}

// GraphChange records a change in the probability of a transition.
type GraphChange struct {
	At  time.Time `json:"at"` // when it was confirmed
	Was float64   `json:"was"`
	Is  float64   `json:"is"`
}

// GraphLeftOut counts the nodes and edges omitted from a graph because of its size limits.
type GraphLeftOut struct {
	Nodes       int     `json:"nodes"`
	Edges       int     `json:"edges"`
	Transitions float64 `json:"transitions"` // omitted fraction of all counted transitions
}

// String describes the omissions, or returns "" if there are none.
func (l GraphLeftOut) String() string {
	if l.Nodes == 0 && l.Edges == 0 {
		return ""
	}
	return fmt.Sprintf("left out: %d steps and %d transitions, %.2g %% of what was counted", l.Nodes, l.Edges, 100*l.Transitions)
}

// The default and maximum numbers of nodes and edges in a graph.
const (
	DefaultGraphNodes = 100
	DefaultGraphEdges = 400
	MaxGraphNodes     = 1100
	MaxGraphEdges     = 10_000
)

// EntropyDue is the expected time of an infrequent recurring step, and whether the step ran on time.
type EntropyDue struct {
	EntityID string     `json:"entity_id"`
	Step     string     `json:"step"`
	Status   string     `json:"status"`   // MET, LATE, MISSING or EXPECTED
	DueAt    time.Time  `json:"due_at"`   // median time of the runs
	From     time.Time  `json:"from"`     // 10th percentile
	To       time.Time  `json:"to"`       // 90th percentile
	Until    time.Time  `json:"until"`    // DueAt plus Window; a run after this is late
	Window   float64    `json:"window_s"` // max(15 min, To - From), in seconds
	Weekday  string     `json:"weekday"`
	N        int        `json:"n"`      // number of runs behind the estimate
	Pooled   bool       `json:"pooled"` // the estimate pools all days of the week
	RanAt    *time.Time `json:"ran_at"` // nil if the step has not run
}

// EntropyDueList is a list of due times.
type EntropyDueList struct {
	Due []EntropyDue `json:"due"`
}

// MaxDue is the maximum length of a list of due times.
const MaxDue = 1000
