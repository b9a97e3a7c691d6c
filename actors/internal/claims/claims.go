// Package claims lets a retried actor job reuse the children that its earlier attempts created.
//
// Each request for a child or a delayed message claims a name, and the claim is journaled before the child is
// created. A request's "work" is a hash of what the child runs and reads. A later attempt that requests the same
// work gets the oldest matching name that it has not claimed yet. Saving state closes the attempt's claims, so
// the same request creates a new child after that.
package claims

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/es"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/actorrows"
)

// Prefixes of claim names. Each says what the rest of the name is.
const (
	Key     = "key:"                // the idempotency key of a child
	ID      = "id:"                 // the ID of a child
	Timer   = actorrows.TimerName   // the key of a delayed message
	Adopted = actorrows.AdoptedName // the ID of a child created by an earlier Entropy release, which recorded no claims
)

// Unique is the prefix of Request.Work for a child that was submitted with the job.Unique option. Such a child is
// matched by its key, like one whose key the programmer chose. But this key depends on the current time, so a retry of
// the parent may propose a different one. The retry then still gets the same child, matched by its work hash.
const Unique = actorrows.UniqueWork

// exact is the prefix of Request.Work if the programmer chose the child's key or ID, instead of the client generating
// it.
const exact = actorrows.ExactWork

// Request asks for the name, which is a key or an ID, of one child job or delayed message.
type Request struct {
	Name  string        // the name that the client proposes; it stays the same if the call is retried
	Work  string        // a hash of what the child runs and reads; see [Hasher.Work]
	Exact bool          // the programmer chose the name
	ID    entropy.JobID // the job ID that the child would get under the proposed name
}

// Claim asks a job's actor which key or ID to use for each new child or delayed message. The answer is a [Named] for
// each request.
type Claim struct {
	Assignment entropy.AssignmentID
	Requests   []Request
	Refused    []string          // names whose claims are dropped, because their submission was rejected
	Existing   []jobs.ChildClaim // children created under an earlier release, which recorded no claims
	Replays    bool              // the attempt has requested none of the children in Existing yet, so it may reuse them all
	Timeouts   Timeouts          // the job's message receives that timed out before these requests; see timeouts.go
	Unsaved    bool              // the attempt has received messages or notices since it last saved its state
}

// Send sends the claim to the actor of the calling job.
func (c *Claim) Send(ctx context.Context, shards *es.Shards) ([]Named, error) {
	caller := jobs.SpawnerFrom(ctx)
	c.Assignment = caller.AssignmentID
	v, err := shards.Ask(ctx, string(caller.JobID), c).Await(ctx)
	names, _ := v.([]Named)
	return names, err
}

// First reports whether an actor has neither made a claim nor saved its state.
func First(j *entropy.Job) bool { return j.ActorRecord().Claims == 0 && j.ActorRecord().Saved == 0 }

// Save asks a job's actor to store the job's state. Later attempts start from that state, so the claims made so far are
// closed and no longer match requests.
type Save struct {
	jobs.SaveState
	UnreadEnds bool // a child has ended and the job has not been told, so it would wake at once
}

// Named is the reply to a [Request]. It holds the name that the child or delayed message must use.
type Named struct {
	Name      string
	Known     bool // an earlier request for the same work (see Request.Work) already has this name
	Inherited bool // the name comes from an earlier attempt, and this attempt has not used it for other work
}

// Table holds the open claims of one actor job: the children and delayed messages that a later attempt would reuse. It
// is built by replaying the job's events.
type Table struct {
	all     map[string]*claim // by name
	made    int
	orphans int // number of earlier attempts' claims that were dropped unused when a message was rejected

	attempt entropy.AssignmentID
	held    map[string]*claim // the current attempt's claims, by requested name
	// free lists the claims of earlier attempts, oldest first, for the current attempt to reuse. Each is listed under
	// two keys: the hash of the child's whole spec, and the hash of just what it runs and reads. The lists may still
	// contain claims that the current attempt has already taken.
	free map[string][]*claim

	timeouts []timeout // receive timeouts of earlier attempts, in order, to replay in this one
	timed    []*claim  // the claims of any attempt that have timeouts

	// leaving is true if the attempt made claims after it asked to sleep, for example in a deferred call. Those claims
	// are closed when the next attempt starts.
	leaving bool
	newMail uint64 // number of the first message that arrived after this attempt started, or 0
}

type claim struct {
	jobs.ChildClaim
	order     int
	held      bool
	inherited bool
	asked     string // the work hash for which the current attempt holds this claim
}

// New returns an empty table.
func New() *Table { return &Table{all: map[string]*claim{}} }

// begin switches the table to the given attempt. If that is a new attempt, all open claims become available to it for
// reuse.
func (t *Table) begin(attempt entropy.AssignmentID) {
	if t.attempt == attempt {
		return
	}
	t.attempt, t.held, t.free, t.timeouts = attempt, map[string]*claim{}, map[string][]*claim{}, nil
	for _, c := range slices.SortedFunc(maps.Values(t.all), func(a, b *claim) int { return a.order - b.order }) {
		c.held, c.inherited = false, true
		for _, x := range c.Timeouts {
			t.timeouts = append(t.timeouts, timeout{x, c})
		}
		if strings.HasPrefix(c.Work, Unique) { // job.Unique makes one claim per time period; reuse only the newest
			delete(t.free, c.Work)
		}
		for _, by := range []string{spec(c.Request), c.Work} {
			t.free[by] = append(t.free[by], c)
		}
	}
}

// spec removes the counter from a generated name of the form "HASH/COUNTER". What remains is the client's hash of the
// child's whole spec.
func spec(name string) string { return name[:strings.LastIndexByte(name, '/')+1] }

// Apply updates the table with an event of the job. Applying the result of [Table.Claim] changes nothing.
func (t *Table) Apply(e *jobs.JobEvent) {
	switch {
	case e.Type == jobs.JobStarted:
		if t.newMail = 0; t.leaving {
			t.closeHeld()
		}
	case e.Type == jobs.JobSnoozed, e.Type == jobs.JobCheckpointed, e.Type == jobs.JobSlept:
		// The next attempt continues instead of repeating this one. It must not replay receive timeouts, or reuse a
		// job.Unique child from an earlier time period.
		t.forgetTimeouts()
		for _, c := range t.all {
			if strings.HasPrefix(c.Work, Unique) {
				c.Work = ""
			}
		}
	case e.Type == jobs.JobMessageReceived:
		t.newMail = cmp.Or(t.newMail, e.Attrs.Mail.Number)
	case e.Type == jobs.JobMessageReplied && e.Attrs.Actor != nil && e.Attrs.Actor.Handling != nil:
		t.begin(e.Attrs.AssignmentID)
		t.closeCausedBy(e.Attrs.Mail.Number)
	case e.Type == jobs.JobChildrenClaimed:
		t.begin(e.Attrs.AssignmentID)
		t.leaving = e.Attrs.Actor.WakeAfter != nil
		for _, c := range e.Attrs.Actor.Claims {
			t.note(c)
		}
	case e.Type == jobs.JobStateSaved && e.Attrs.Actor.Spare:
		t.begin(e.Attrs.AssignmentID)
		t.closeHeld()
	case e.Type == jobs.JobStateSaved:
		*t = *New()
	}
}

func (t *Table) closeHeld() {
	for _, c := range t.held {
		t.note(jobs.ChildClaim{Name: c.Name})
	}
	t.leaving = false
}

// closeCausedBy closes the claims made while handling a rejected message, so that the next message does not
// inherit them. That includes claims that this attempt has not reached, because an earlier attempt may have
// progressed further. Claims made before the message was delivered stay open.
func (t *Table) closeCausedBy(message uint64) {
	for _, c := range t.all {
		if c.Last >= message && (!c.held || c.Message == message) {
			if !c.held {
				t.orphans++
			}
			t.note(jobs.ChildClaim{Name: c.Name})
		}
	}
}

func (t *Table) note(x jobs.ChildClaim) {
	if x.Name == AllTimeouts {
		t.forgetTimeouts()
		return
	}
	c := t.all[x.Name]
	if c == nil {
		t.noteNew(x)
		c = &claim{ChildClaim: x, order: t.made}
		t.all[x.Name], t.made = c, t.made+1
		if x.Free {
			t.free[x.Work] = append(t.free[x.Work], c)
		}
	}
	if !c.held && !x.Free {
		if strings.HasPrefix(c.Name, Adopted) { // its hash was reconstructed from the stored job and may be missing
			c.Work = x.Work
		}
		c.held, c.Request, t.held[x.Request], c.Message, c.asked = true, x.Request, c, x.Message, x.Work
		if len(x.Timeouts) > 0 { // the claim that first recorded these timeouts may be closed, so store them here
			c.Timeouts, t.timed = x.Timeouts, append(t.timed, c)
		}
	}
	if x.Request == "" {
		delete(t.all, c.Name)
		delete(t.held, c.Request)
	}
}

// Spare reports whether claims of earlier attempts must stay open when the job saves its state. They must while some
// are still unused and the attempt may still be repeating earlier work. It has stopped repeating once it has processed
// a message that arrived after it started. The through argument is the number of the last message processed.
func (t *Table) Spare(attempt entropy.AssignmentID, through uint64) bool {
	t.begin(attempt)
	return len(t.all) > len(t.held) && (t.newMail == 0 || through < t.newMail)
}

// Claim assigns a name to each request, and returns the command that records the claims. If the command fails, the
// table must be rebuilt. The delivered argument is the number of the last message that the attempt may have received.
func (t *Table) Claim(j *entropy.Job, m *Claim, delivered uint64) ([]Named, jobs.ClaimChildren) {
	t.begin(m.Assignment)
	cmd, names := jobs.ClaimChildren{AssignmentID: m.Assignment}, make([]Named, len(m.Requests))
	record := func(c jobs.ChildClaim) {
		t.note(c)
		cmd.Claims = append(cmd.Claims, c)
	}
	for _, name := range m.Refused {
		record(jobs.ChildClaim{Name: name})
	}
	if First(j) {
		for _, c := range m.Existing {
			c.Request, c.Free = c.Name, m.Replays
			record(c)
		}
	}
	anyClosed := j.ActorRecord().Saved > 0 || j.ActorRecord().Rejected > 0
	for i, r := range m.Requests {
		if r.Exact && !strings.HasPrefix(r.Work, Unique) { // mark it, so that a request with a generated name cannot reuse this child
			r.Work = exact + r.Work
		}
		c := t.find(r)
		switch {
		case c != nil:
			names[i] = Named{c.Name, !r.Exact || c.Work == r.Work, c.inherited && (!c.held || c.asked == r.Work)}
		case r.Exact, t.all[r.Name] == nil && t.adopted(r) == nil && (strings.HasPrefix(r.Name, Timer) || !anyClosed):
			names[i].Name = r.Name
		default:
			names[i].Name = fmt.Sprintf("%s@%d", r.Name, j.Attempt)
		}
		if c == nil || !c.held {
			record(jobs.ChildClaim{Request: r.Name, Work: r.Work, Name: names[i].Name,
				Message: j.ActorRecord().Handling, Last: delivered, Timeouts: m.Timeouts.take()})
		}
	}
	if !m.Unsaved {
		// Setting WakeAfter makes the next attempt close these claims. Do not set it if the job has unsaved input,
		// because the next attempt then repeats these requests and needs the claims.
		cmd.WakeAfter = j.ActorRecord().WakeAfter
	}
	cmd.Children, cmd.Unclaimed = len(t.all)+t.orphans, len(t.all)-len(t.held)+t.orphans
	return names, cmd
}

// adopted returns the claim for a child with the request's ID that an earlier release of Entropy created, or nil.
func (t *Table) adopted(r Request) *claim { return t.all[Adopted+string(r.ID)] }

// find returns the claim that matches a request, or nil. It prefers an identical spec to identical work, so
// that children that differ only in their options are matched correctly in any order.
func (t *Table) find(r Request) *claim {
	if c := t.held[r.Name]; c != nil {
		return c
	}
	if c := t.adopted(r); c != nil && (r.Exact || !c.held || c.Request == c.Name) {
		return c
	}
	if c := t.all[r.Name]; r.Exact && (c != nil || !strings.HasPrefix(r.Work, Unique)) {
		return c
	}
	for _, by := range []string{spec(r.Name), r.Work} {
		for list := t.free[by]; by != "" && len(list) > 0; list = list[1:] {
			if t.free[by] = list[1:]; !list[0].held {
				return list[0]
			}
		}
	}
	return nil
}
