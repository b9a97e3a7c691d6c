package jobs

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// Nodes makes a job run on several hosts at once. The job has one lease. Its members are assigned atomically and start
// together. If one is lost, the others are stopped and the whole job is retried.
type Nodes struct {
	Most  int           `json:"most"`            // desired number of members, at most MaxMembers
	Least int           `json:"least,omitempty"` // minimum number of members, for a job that can shrink and grow; 0 means Most
	Wait  core.Duration `json:"wait,omitzero"`   // how long to wait for Most hosts before accepting fewer
	Share bool          `json:"share,omitempty"` // several members may run on one worker

	// Launch selects the members that run the command: LaunchAll (default), or LaunchFirst for programs such as mpirun
	// that start their own remote processes.
	Launch string `json:"launch,omitempty"`

	// Members overrides the job's requirements for the first members, by rank. An amount of 0 removes a resource. It
	// has at most [Nodes.Fewest] entries.
	Members []Need `json:"members,omitempty"`
}

// Values of Nodes.Launch.
const (
	LaunchAll   = "all"
	LaunchFirst = "first" // only member 0; the others run the remote commands that it sends
)

const (
	// MaxMembers bounds Nodes.Most.
	MaxMembers = 256
	// DefaultJoinTimeout is the default [JobSpec].AckTimeout of a multi-node job, whose members ACK only after fetching
	// their inputs.
	DefaultJoinTimeout = 10 * time.Minute
)

// Fewest returns the minimum number of members.
func (n *Nodes) Fewest() int { return cmp.Or(n.Least, n.Most) }

// ParseNodes reads "4", or "2-4" for a job that may shrink and grow.
func ParseNodes(s string) (*Nodes, error) {
	least, most, ranged := strings.Cut(strings.TrimSpace(s), "-")
	if !ranged {
		most = least
	}
	a, err1 := strconv.Atoi(strings.TrimSpace(least))
	b, err2 := strconv.Atoi(strings.TrimSpace(most))
	n := &Nodes{Most: b, Least: a}
	if a == b {
		n.Least = 0
	}
	if err1 != nil || err2 != nil || a < 1 || n.problem() != "" {
		return nil, core.Errorf(core.CodeInvalid, "invalid number of nodes %.40q", s).
			WithHint("use a number such as 4, or a range such as 2-4 if the job can run on fewer nodes; the maximum is %d", MaxMembers)
	}
	return n, nil
}

// UnmarshalJSON accepts an object, or the forms of [ParseNodes]: 4 or "2-4".
func (n *Nodes) UnmarshalJSON(b []byte) error {
	type plain Nodes
	if len(b) > 0 && b[0] == '{' {
		return json.Unmarshal(b, (*plain)(n))
	}
	text := string(b)
	_ = json.Unmarshal(b, &text) // unquotes a string; for a number this fails and leaves text unchanged
	parsed, err := ParseNodes(text)
	if err == nil {
		*n = *parsed
	}
	return err
}

func (n *Nodes) problem() string {
	switch {
	case n.Most < 1 || n.Most > MaxMembers:
		return "nodes.most must be between 1 and " + strconv.Itoa(MaxMembers)
	case n.Least < 0 || n.Least > n.Most:
		return "nodes.least must be between 0 and nodes.most"
	case n.Wait < 0 || n.Wait.D() > 365*24*time.Hour:
		return "nodes.wait must be between 0 and a year"
	case n.Launch != "" && n.Launch != LaunchAll && n.Launch != LaunchFirst:
		return "nodes.launch must be all or first"
	case len(n.Members) > n.Fewest():
		return "nodes.members names member " + strconv.Itoa(len(n.Members)-1) + ", but the job may run with members 0 to " + strconv.Itoa(n.Fewest()-1) + " alone"
	}
	return ""
}

// validateNodes checks the settings of a multi-node job.
func (s *JobSpec) validateNodes(bad plain.Report) {
	n := s.Nodes
	if n == nil {
		return
	}
	if why := n.problem(); why != "" {
		bad("%s", why)
	}
	n.validateMembers(bad)
	switch {
	case s.Handler != "":
		bad("nodes and handler are mutually exclusive: a Go handler runs in one worker")
	case s.Console != nil:
		bad("nodes and console are mutually exclusive: a terminal belongs to one process")
	case s.Image != "" && n.Launch == LaunchFirst:
		bad("nodes.launch first and image are mutually exclusive: programs started by member 0 would run outside the container")
	}
	if s.Disconnect.Worker != DisconnectStop {
		bad("nodes requires disconnect.worker stop: a disconnected member must not run at the same time as its replacement")
	}
}

// JobMember is one member of a multi-node attempt, with its own assignment and worker. Its rank is its index in
// Attempt.Members.
type JobMember struct {
	AssignmentID core.AssignmentID `json:"assignment_id"`
	WorkerID     core.WorkerID     `json:"worker_id"`
	Incarnation  uint64            `json:"incarnation,omitempty"` // incarnation of the agent that claimed the member
	ClaimSeq     uint64            `json:"claim_seq,omitempty"`
	Resources    Resources         `json:"resources,omitempty"` // reserved in addition to one slot
	GPUs         []GPUShare        `json:"gpus,omitempty"`
	MemberPlace

	End         AttemptEnd `json:"end,omitempty"` // "" while running; EndPreempted if stopped along with the other members
	EndedAt     *time.Time `json:"ended_at,omitempty"`
	Cause       Cause      `json:"cause,omitempty"`        // lost members only
	SilentSince *time.Time `json:"silent_since,omitempty"` // last contact with the worker, if it never reported the member's end
	Counted     string     `json:"counted,omitempty"`      // CountLoss if the loss counts against MaxLosses
	Answer      Verdict    `json:"answer,omitempty"`       // verdict on the completion; duplicates get the same
	Reason      Reason     `json:"reason,omitempty"`
	Message     string     `json:"message,omitempty"`
	ExitCode    *int       `json:"exit_code,omitempty"`
	Signal      string     `json:"signal,omitempty"`
	Usage       *Usage     `json:"usage,omitempty"`
	Notes       []string   `json:"notes,omitempty"`
	Artifacts   []Artifact `json:"artifacts,omitempty"` // moved to the attempt when the attempt ends
	Unmatched   []string   `json:"unmatched,omitempty"` // see Completion.Unmatched
	Decisive    bool       `json:"decisive,omitempty"`  // see Completion.Decisive
}

// MemberPlace tells the other members of a multi-node job how to reach a member. The worker reports it in its ACK.
type MemberPlace struct {
	Address string `json:"address,omitempty"`  // IP address or host name
	Port    int    `json:"port,omitempty"`     // reserved while the member runs
	Key     string `json:"identity,omitempty"` // base64 public key of the server that runs member 0's remote commands; see LaunchFirst

	Worker core.WorkerID `json:"worker,omitempty"` // only for jobs with Batch

	CPUs     Amount `json:"cpus,omitempty"`     // CPUs reserved; mpirun starts one process for each
	Restored string `json:"restored,omitempty"` // the checkpoint that the member resumes from; all members must agree before they start
}

// Endpoint returns the place as HOST:PORT.
func (p *MemberPlace) Endpoint() string {
	if strings.Contains(p.Address, ":") { // IPv6
		return "[" + p.Address + "]:" + strconv.Itoa(p.Port)
	}
	return p.Address + ":" + strconv.Itoa(p.Port)
}

// memberSeparator separates the attempt's assignment ID from the rank in a member's assignment ID.
const memberSeparator = "-m"

// MemberAssignment returns the assignment ID of a member. Member 0 uses the attempt's own ID.
func MemberAssignment(id core.AssignmentID, rank int) core.AssignmentID {
	if rank == 0 {
		return id
	}
	return id + memberSeparator + core.AssignmentID(strconv.Itoa(rank))
}

// AttemptOf returns the attempt's assignment ID, given that of one of its members.
func AttemptOf(id core.AssignmentID) core.AssignmentID {
	attempt, _, _ := strings.Cut(string(id), memberSeparator)
	return core.AssignmentID(attempt)
}

// LaunchesFirst reports whether the assignment's job uses [LaunchFirst].
func (a *Assignment) LaunchesFirst() bool {
	return a.Spec.Nodes != nil && a.Spec.Nodes.Launch == LaunchFirst
}

// Guest reports whether the assignment runs remote commands from member 0 instead of the job's command.
func (a *Assignment) Guest() bool { return a.Rank > 0 && a.LaunchesFirst() }

// Member returns the rank of an assignment among the members of the attempt, or -1.
func (t *Attempt) Member(id core.AssignmentID) int {
	return slices.IndexFunc(t.Members, func(m JobMember) bool { return m.AssignmentID == id })
}

// PerHost returns one Attempt for each member, as if it had run alone. For a single-node job, it returns only t.
func (t *Attempt) PerHost() []Attempt {
	if len(t.Members) == 0 {
		return []Attempt{*t}
	}
	list := make([]Attempt, len(t.Members))
	for i := range t.Members {
		m := &t.Members[i]
		list[i] = Attempt{Number: t.Number, AssignmentID: m.AssignmentID, WorkerID: m.WorkerID, AssignedAt: t.AssignedAt, StartedAt: t.StartedAt,
			EndedAt: m.EndedAt, End: m.End, Reason: m.Reason, Message: m.Message, ExitCode: m.ExitCode, Signal: m.Signal, Usage: m.Usage, Notes: m.Notes,
			Resources: m.Resources, GPUs: m.GPUs}
		if m.End == "" && t.End != "" { // it never started
			list[i].End, list[i].EndedAt = t.End, t.EndedAt
		}
	}
	return list
}

// Assignments returns the attempt's assignment ID or, for a multi-node attempt, the IDs of all its members.
func (t *Attempt) Assignments() []core.AssignmentID {
	if len(t.Members) == 0 {
		return []core.AssignmentID{t.AssignmentID}
	}
	ids := make([]core.AssignmentID, len(t.Members))
	for i := range t.Members {
		ids[i] = t.Members[i].AssignmentID
	}
	return ids
}

// Holds reports whether an assignment is live: it holds the job's lease, or belongs to an unfinished member.
func (j *Job) Holds(id core.AssignmentID) bool {
	if j.Lease == nil {
		return false
	}
	if j.Spec.Nodes == nil {
		return j.Lease.AssignmentID == id
	}
	m := j.LiveMember(id)
	return m != nil && m.End == ""
}

// Holder returns the worker that has a live assignment, or "" if the assignment is not live; see [Job.Holds].
func (j *Job) Holder(id core.AssignmentID) core.WorkerID {
	switch {
	case !j.Holds(id):
		return ""
	case j.Spec.Nodes != nil:
		return j.LiveMember(id).WorkerID
	}
	return j.Lease.WorkerID
}

// Members returns the members of a multi-node job's live attempt, or nil if there is no such attempt.
func (j *Job) Members() []JobMember {
	if j.Lease == nil || j.Spec.Nodes == nil {
		return nil
	}
	if t := j.attempt(j.Lease.AssignmentID); t != nil {
		return t.Members
	}
	return nil
}

// LiveMember returns the live attempt's member with the given assignment ID, or nil.
func (j *Job) LiveMember(id core.AssignmentID) *JobMember {
	list := j.Members()
	for i := range list {
		if list[i].AssignmentID == id {
			return &list[i]
		}
	}
	return nil
}

// assigned returns the attempt that an assignment belongs to and the worker that has it.
func (j *Job) assigned(id core.AssignmentID) (*Attempt, core.WorkerID) {
	if t := j.attempt(id); t != nil {
		return t, t.WorkerID
	}
	if j.Spec.Nodes != nil {
		for i := range slices.Backward(j.Attempts) {
			t := &j.Attempts[i]
			if rank := t.Member(id); rank >= 0 {
				return t, t.Members[rank].WorkerID
			}
		}
	}
	return nil, ""
}

// blamed returns the worker responsible for an event: the attempt's worker or, for a multi-node job, the worker that
// the event names.
func (j *Job) blamed(a *JobAttrs) core.WorkerID {
	t := j.attempt(a.AssignmentID)
	if len(t.Members) > 0 && a.WorkerID != "" {
		return a.WorkerID
	}
	return t.WorkerID
}

// Gathering collects the locations of an attempt's members as they ACK.
type Gathering struct {
	places map[core.AssignmentID]MemberPlace
}

// Add records a member's location. It returns all locations by rank once they are complete, and nil until then.
func (g *Gathering) Add(members []JobMember, id core.AssignmentID, at MemberPlace) []MemberPlace {
	if g.places == nil {
		g.places = make(map[core.AssignmentID]MemberPlace, len(members))
	}
	g.places[id] = at
	all := make([]MemberPlace, len(members))
	for i := range members {
		place, ok := g.places[members[i].AssignmentID]
		if !ok {
			return nil
		}
		all[i] = place
	}
	return all
}

// Missing returns the assignment of the first member that has not reported its location, or "".
func (g *Gathering) Missing(members []JobMember) core.AssignmentID {
	for i := range members {
		if _, ok := g.places[members[i].AssignmentID]; !ok {
			return members[i].AssignmentID
		}
	}
	return ""
}

// AssignmentsOf returns the live assignments that a worker's claim received: one for a single-node job, or one for
// each member of a multi-node job that was placed on w.
func (j *Job) AssignmentsOf(w core.WorkerID, claim uint64) (list []Assignment) {
	members := j.Members()
	if len(members) == 0 {
		return []Assignment{j.AssignmentOf(j.Lease.AssignmentID)}
	}
	for i := range members {
		if m := &members[i]; m.WorkerID == w && m.ClaimSeq == claim {
			list = append(list, j.AssignmentOf(m.AssignmentID))
		}
	}
	return list
}

// AssignmentOf builds the [Assignment] to send to the worker. The assignment must be live; see [Job.Holds].
func (j *Job) AssignmentOf(id core.AssignmentID) Assignment {
	a := Assignment{JobID: j.ID, AssignmentID: id, Attempt: j.Attempt, TTL: j.Lease.TTL, AckTimeout: core.Duration(j.AckTimeout()), Grant: j.Lease.Grant,
		Resources: j.Lease.Resources, GPUs: j.Lease.GPUs, Checkpoints: j.ResumeFrom(), Submitter: j.Principal, Ancestors: j.Ancestors(), Spec: *j.LiveSpec()}
	if j.Spec.Batch != nil || j.Spec.Here != nil {
		a.Number = j.Number
		a.Restarts, _ = j.EndedRuns()
		a.Spec.After = j.assignedDependencies()
	}
	if members := j.Members(); len(members) > 0 {
		a.Rank = slices.IndexFunc(members, func(m JobMember) bool { return m.AssignmentID == id })
		m := &members[a.Rank]
		a.Resources, a.GPUs, a.Members = m.Resources, m.GPUs, len(members)
		a.SharedArtifacts = len(a.Spec.Artifacts) > 0
	}
	return a
}

// Places returns the locations of the live attempt's members, by rank, once all have ACKed.
func (j *Job) Places() []MemberPlace {
	if j.Lease == nil || !j.Lease.Acked {
		return nil
	}
	members := j.Members()
	places := make([]MemberPlace, len(members))
	for i := range members {
		places[i] = members[i].MemberPlace
	}
	return places
}

// Ending reports whether the job's assignment may need a stop directive in reply to a heartbeat.
func (j *Job) Ending() bool {
	return j.CancelRequested || j.PreemptRequested || j.Spec.NotAfter != nil || j.mustStopMembers()
}
