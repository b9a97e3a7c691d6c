package disk

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/rights"
)

const (
	// freeRecord is how many bytes of each spec and each result are exempt from the disk quota. Ordinary jobs stay
	// below it, so that a tenant's history does not use up its quota.
	freeRecord = 4 << 10
	// freeLine is the number of bytes of each array member's input line that do not count.
	freeLine = 256
	// messageOverhead is the number of bytes charged per message for the journal event that holds it, so that tiny
	// messages use up quota too.
	messageOverhead = 256
)

func specSize(spec *entropy.JobSpec) int64 {
	text, _ := json.Marshal(spec) // a spec that does not encode is never stored
	return max(0, int64(len(text))-LineSize(spec)-freeRecord)
}

// LineSize returns the bytes charged for an array member's input line or parameters.
func LineSize(spec *entropy.JobSpec) int64 {
	if spec.Array == nil {
		return 0
	}
	size := len(spec.Env[jobs.EnvLine])
	for _, name := range spec.ParamNames() {
		size += len(spec.Env[name])
	}
	return max(0, int64(size)-freeLine)
}

func resultSize(j *entropy.Job) int64 { return max(0, int64(len(j.Result))-freeRecord) }

// mailSize returns the bytes of an actor's newest state, open messages, timers and outbox.
func mailSize(j *entropy.Job) int64 {
	box, a := j.Mail(), j.ActorRecord()
	size := box.Bytes + int64(a.Gaps.Count(box.Last)-a.Gaps.Count(box.Done))*messageOverhead
	if j.Spec.Named != nil {
		return size + a.TurnBytes()
	}
	return size + a.Size
}

// jobOrArray returns the ID under which a job is counted.
func jobOrArray(id entropy.JobID, spec *entropy.JobSpec) entropy.JobID {
	if spec.Array != nil {
		return spec.Array.Of
	}
	return id
}

// specCharge is the space that a new job, array or schedule takes.
type specCharge struct {
	id     entropy.JobID
	record int64
	grows  bool             // it is an action, whose result will take more journal space later
	inputs map[string]int64 // sizes by hash
}

func (c *usage) addSpec(x *specCharge) {
	if n := x.record - c.specSize(x); n > 0 {
		c.Records += n
		c.specs[x.id] = x.record
	}
	for hash, size := range x.inputs {
		c.add(&c.Inputs, hash, size)
	}
}

// write returns the charge in the form that Service.charge checks against the quota. If the runs argument is true, the
// charge is for a job that will run, so the tenant must also have space left for the job's results.
func (x *specCharge) write(runs bool, then func(*account)) write {
	return write{what: "the job", full: runs, newWork: runs, journaled: x.record > 0 || x.grows,
		needs: func(c *usage) int64 {
			n := max(0, x.record-c.specSize(x))
			for hash, size := range x.inputs {
				n += c.uncounted(hash, size)
			}
			return n
		},
		then: func(a *account) error { then(a); return nil }}
}

// ChargeJob counts a new job's spec and inputs against its tenant's quota. For an array they count once, and the lines
// argument adds the sum of the members' [LineSize]. Call done once the job is recorded or refused, even if ChargeJob
// returns an error.
func (s Manager) ChargeJob(ctx context.Context, id entropy.JobID, spec *entropy.JobSpec, lines int64) (done func(), err error) {
	done = func() {}
	if s.limits(rights.Tenant(spec)).none() {
		return done, nil
	}
	x := &specCharge{id: jobOrArray(id, spec), record: specSize(spec) + lines, inputs: s.inputSizes(spec)}
	return s.hold(ctx, rights.Tenant(spec), x, "the job", true)
}

// hold applies a charge and keeps it counted, even across a reload, until done is called.
func (s *Service) hold(ctx context.Context, tenant string, x *specCharge, what string, runs bool) (done func(), err error) {
	done = func() {}
	w := x.write(runs, func(a *account) {
		before := a.count.total()
		a.count.addSpec(x)
		grew := a.count.total() > before
		a.admitted[x] = true
		done = func() {
			a.Lock()
			defer a.Unlock()
			if delete(a.admitted, x); grew {
				a.freshUntil = time.Time{} // the job may not have been recorded, so reload the count before rejecting a write
			}
		}
	})
	w.what = what
	err = s.charge(ctx, tenant, w)
	return done, err
}

// CheckJob returns the error that ChargeJob would return for one or more jobs of a tenant, and
// charges nothing. Inputs that are not uploaded yet count with the size that the spec states.
func (s Manager) CheckJob(ctx context.Context, lines int64, specs ...*entropy.JobSpec) error {
	tenant := rights.Tenant(specs[0])
	if s.limits(tenant).none() {
		return nil
	}
	x := &specCharge{record: lines, inputs: make(map[string]int64)}
	for _, spec := range specs {
		x.record += specSize(spec)
		maps.Copy(x.inputs, s.inputSizes(spec))
		for _, in := range spec.Inputs {
			key := cmp.Or(in.SHA256, in.Path)
			x.inputs[key] = cmp.Or(x.inputs[key], in.Size)
		}
		for _, t := range spec.Trees() {
			key := cmp.Or(t.SHA256, t.Path)
			x.inputs[key] = cmp.Or(x.inputs[key], t.Size)
		}
	}
	return s.charge(ctx, tenant, x.write(true, func(*account) {}))
}

// ChargeInputs charges only the inputs of a spec, for a schedule.
func (s Manager) ChargeInputs(ctx context.Context, spec *entropy.JobSpec) error {
	done, err := s.hold(ctx, rights.Tenant(spec), &specCharge{inputs: s.inputSizes(spec)}, "the job", false)
	done()
	return err
}

// ChargeMessage reserves quota for a message with the tenant of the job that receives it. Unless it fails, call done
// after trying to store the message; [Manager.JobChanged] counts it from then on.
func (s Manager) ChargeMessage(ctx context.Context, to entropy.JobID, bytes int) (done func(), err error) {
	done = func() {}
	size := int64(bytes) + messageOverhead
	err = s.chargeOwner(ctx, to, write{what: "the message", newWork: true, journaled: true,
		needs: func(*usage) int64 { return size },
		then: func(a *account) error {
			if err := s.growHistory(ctx, a, to, size); err != nil {
				return err
			}
			a.count.Messages += size
			a.sending += size
			done = func() {
				a.Lock()
				defer a.Unlock()
				if a.sending -= size; a.count != nil {
					a.countMail(min(size, a.mail.Load()))
					a.count.Messages -= size
				}
			}
			return nil
		}})
	return done, err
}

// countMail moves n bytes from a.mail to the count.
func (a *account) countMail(n int64) {
	a.mail.Add(-n)
	a.count.Messages += n
}

// JobChanged updates a tenant's disk usage for a committed result, message or state. A result is never refused, because
// its job has already run. JobChanged does not block.
func (s Manager) JobChanged(before, j *entropy.Job) {
	if n := resultSize(j); n > 0 && (before == nil || len(before.Result) == 0) && !s.limits(j.TenantName()).none() {
		s.accounts.account(j.TenantName()).results.Add(n)
	}
	if !j.Spec.Actor || before == nil {
		return
	}
	s.dropped.note(before, j)
	if !s.limits(j.TenantName()).none() {
		s.accounts.account(j.TenantName()).mail.Add(mailSize(j) - mailSize(before))
	}
}
