package peers

import (
	"hash/fnv"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/schedules"
)

// Work identifies a group of one tenant's jobs whose durations are compared. Jobs are grouped by name. Unnamed jobs are
// grouped by their array or, if they have none, by their command, inputs and environment variables.
type Work struct {
	Tenant, Name string
	Array        entropy.JobID
	Command      uint64 // a hash of the command, inputs and variables
}

func keyOf(j *entropy.Job) Work {
	k := Work{Tenant: j.TenantName(), Name: j.Spec.Name}
	if k.Name != "" {
		return k
	}
	if k.Array = arrayOf(j); k.Array != "" {
		return k
	}
	h := fnv.New64a()
	for _, words := range [][]string{j.Spec.Command, {j.Spec.Handler, j.Spec.Image, j.Spec.Cwd, string(j.Spec.Payload)}} {
		for _, w := range words {
			h.Write([]byte(w))
			h.Write([]byte{0})
		}
	}
	for i := range j.Spec.Inputs {
		h.Write([]byte(j.Spec.Inputs[i].SHA256))
	}
	k.Command = h.Sum64()
	if j.Spec.Labels[schedules.LabelSchedule] != "" { // a scheduled job's variables contain the time, so they differ in each run
		return k
	}
	for name, value := range j.Spec.Env {
		h.Reset()
		h.Write([]byte(name + "=" + value))
		k.Command += h.Sum64() // a sum does not depend on the order
	}
	return k
}

// arrayOf returns the ID of j's array if j is a member, j's own ID if it is an array, and otherwise "".
func arrayOf(j *entropy.Job) entropy.JobID {
	switch {
	case j.Array != nil:
		return j.ID
	case j.Spec.Array != nil:
		return j.Spec.Array.Of
	}
	return ""
}

// sample is a successful run.
type sample struct {
	start    int64 // Unix nanoseconds
	took     time.Duration
	overhead time.Duration // the part of took spent outside the command, such as on uploading results
	worker   entropy.WorkerID
	array    entropy.JobID
}

func (x *sample) end() int64 { return x.start + int64(x.took) }

// openEnded reports whether a job runs for as long as it gets input, so that its duration means nothing.
func openEnded(j *entropy.Job) bool { return j.Spec.Console != nil || j.RunnerOf() != "" }

// sampleOf returns an attempt as a sample, if it succeeded and its duration is that of a whole, undisturbed run.
func sampleOf(j *entropy.Job, t *entropy.Attempt) (sample, bool) {
	if j.Spec.Pool != nil { // the first call in an interpreter may take far longer than the others
		return sample{}, false
	}
	resumed := j.Spec.Checkpoint != nil && (j.Attempt > 1 || j.Spec.RetryOf != "")
	if t.End != entropy.EndSucceeded || t.StartedAt == nil || t.EndedAt == nil || t.Late || t.Reattached > 0 || resumed || openEnded(j) || raised(j) {
		return sample{}, false
	}
	start := *t.StartedAt
	if t.Usage != nil { // exclude setup time, which only the first run on each worker needs
		start = start.Add(t.Usage.Setup.D())
	}
	x := sample{start: start.UnixNano(), took: max(t.EndedAt.Sub(start), time.Millisecond), worker: t.WorkerID, array: arrayOf(j)}
	if ran := commandTime(t); ran > 0 {
		x.overhead = max(0, x.took-ran)
	}
	return x, true
}

// commandTime returns the run time that an attempt's worker reported, without the setup, or 0 if it reported none.
// It excludes transfers, but includes preparing the work directory.
func commandTime(t *entropy.Attempt) time.Duration {
	if t.Usage == nil {
		return 0
	}
	return (t.Usage.Wall - t.Usage.Setup).D()
}

// MaxRuns is how many runs of each [Work] are remembered.
const MaxRuns = 100

// work holds the newest runs of one [Work].
type work struct {
	samples  []sample     // oldest first
	partial  []partialRun // oldest first
	paces    map[entropy.WorkerID]*pace
	quartile time.Duration
	stale    int  // samples added since the quartile was computed
	recalled bool // the runs from before startup have been requested

	unconfirmed entropy.WorkerID // a worker judged implausibly fast only by comparison with earlier runs
}

func (w *work) add(x sample) {
	if p := w.paceOf(&x); p != nil {
		if p.add(&x); p.hasty {
			return
		}
	}
	if w.samples = append(w.samples, x); len(w.samples) > MaxRuns {
		w.samples = w.samples[1:]
	}
	w.stale++
}

// lowerQuartile returns a recent lower quartile of the durations.
func (w *work) lowerQuartile() time.Duration {
	if w.stale > len(w.samples)/4 && len(w.samples) > 0 {
		all := w.durations("", 0)
		w.quartile, w.stale = all[len(all)/4], 0
	}
	return w.quartile
}

// durations returns the sorted durations of the given array's runs. If array is "", or the array has fewer runs than
// the given minimum, it returns those of all runs.
func (w *work) durations(array entropy.JobID, least int) []time.Duration {
	all := make([]time.Duration, 0, len(w.samples))
	for i := range w.samples {
		if array == "" || w.samples[i].array == array {
			all = append(all, w.samples[i].took)
		}
	}
	if array != "" && len(all) < least {
		return w.durations("", 0)
	}
	slices.Sort(all)
	return all
}

// cache holds two generations of at most maxWorks each, and forgets the entries that were unused for a whole generation.
type cache struct{ now, old map[Work]*work }

const maxWorks = 2048

// find returns the cached runs for k, or nil.
func (c *cache) find(k Work) *work {
	w := c.now[k]
	if w == nil {
		if w = c.old[k]; w != nil {
			c.put(k, w)
		}
	}
	return w
}

func (c *cache) put(k Work, w *work) {
	if c.now == nil || len(c.now) >= maxWorks {
		c.now, c.old = make(map[Work]*work), c.now
	}
	c.now[k] = w
}

// works holds the runs of all tenants. The runs of unnamed commands cannot be reloaded once evicted, so recurring
// commands have a separate cache from which other jobs cannot evict them.
type works struct {
	recurring, other cache
	wanted           []Work
}

// get returns the entry for k, creating it if necessary. The entry of an unnamed command is not cached until it has a run.
func (ws *works) get(k Work) *work {
	w := ws.recurring.find(k)
	if w == nil {
		w = ws.other.find(k)
	}
	if w == nil {
		if w = new(work); k.Command == 0 {
			ws.other.put(k, w)
		}
	}
	return w
}

// add adds a run to the entry for k, and returns that entry.
func (ws *works) add(k Work, x sample, scheduled bool) *work {
	w := ws.get(k)
	switch w.add(x); {
	case k.Command == 0:
	case scheduled || len(w.samples) > 1:
		ws.recurring.put(k, w)
	default:
		ws.other.put(k, w)
	}
	return w
}

// recall is like get, but also requests the runs from before the monitor started.
func (ws *works) recall(k Work) *work {
	w := ws.get(k)
	if len(ws.wanted) < maxWorks && w.lacks(k) {
		ws.wanted = append(ws.wanted, k)
	}
	return w
}

// lacks reports whether the job group k may have earlier runs that can be looked up. Only the first call can return true.
func (w *work) lacks(k Work) bool {
	first := !w.recalled
	w.recalled = true
	return first && k.Command == 0 && len(w.samples) < MaxRuns
}

// Lacks returns a job's [Work], and reports whether the monitor still needs its earlier runs. It is like
// [Monitor.Wanted] for a single job.
func (m *Monitor) Lacks(j *entropy.Job) (Work, bool) {
	k := keyOf(j)
	return k, m.works.get(k).lacks(k)
}

// Wanted returns up to n job groups whose earlier runs the monitor needs, each once. Pass those runs to [Monitor.Learn].
func (m *Monitor) Wanted(n int) []Work {
	n = min(n, len(m.works.wanted))
	wanted := slices.Clone(m.works.wanted[:n])
	m.works.wanted = m.works.wanted[n:]
	return wanted
}

// Learn records the runs of earlier jobs in the group k, given in any order. It skips runs that are already recorded.
func (m *Monitor) Learn(k Work, jobs []*entropy.Job) {
	w := m.works.get(k)
	var earlier []sample
	for _, j := range jobs {
		if t := j.LastAttempt(); t != nil {
			if x, ok := sampleOf(j, t); ok && !slices.ContainsFunc(w.samples, func(known sample) bool { return known.end() <= x.end() }) {
				earlier = append(earlier, x)
			}
		}
	}
	slices.SortFunc(earlier, func(a, b sample) int { return time.Unix(0, a.end()).Compare(time.Unix(0, b.end())) })
	earlier = slices.DeleteFunc(earlier, func(x sample) bool { return m.wasHasty(k, &x) })
	all := slices.Concat(earlier, w.samples)
	w.samples, w.stale = all[max(0, len(all)-MaxRuns):], MaxRuns
	for i := range earlier {
		if p := w.paceOf(&earlier[i]); p.ended < earlier[i].end() {
			p.add(&earlier[i])
		}
	}
}
