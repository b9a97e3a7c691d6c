package meter

import (
	"cmp"
	"slices"
	"time"
)

// family tracks the processes of one job. Only the sampler's goroutine uses it.
type family struct {
	processes []process
	dropped   counters // usage of ended processes that no other process accounts for

	memory   int64     // the sum of the proportional set sizes; 0 if unknown
	memoryAt time.Time // when memory was read
	layout   int64     // a checksum of the processes' memory counters at that time
}

// reading is the total resource use of a job's processes at one time.
type reading struct {
	counters
	dropped counters // the part of the counters that no process's exit status will include
	helpers counters // what helper processes have used since the previous reading
	hasIO   bool
	memory  int64 // 0 if unknown
}

// read rereads the job's processes from /proc. It returns their total resource use and the PIDs of those that have exited.
func (f *family) read(fs *procFS, job Job) (r reading, ended []int) {
	// Parents are read first, so that a child which is reaped meanwhile never counts twice.
	slices.SortFunc(f.processes, func(a, b process) int { return cmp.Or(cmp.Compare(a.started, b.started), a.pid-b.pid) })
	live, gone := f.processes[:0], map[int]process{}
	r.hasIO = true
	for _, old := range f.processes {
		p, ok := fs.stat(old.pid)
		if !ok || p.started != old.started {
			gone[old.pid], ended = old, append(ended, old.pid)
			continue
		}
		text := fs.file(p.pid, "io", job)
		p.read, ok = numberAfter(text, "rchar:")
		p.written, _ = numberAfter(text, "wchar:")
		r.hasIO = r.hasIO && (ok || !hasMemory(fs, p.pid))
		if p.raise(old.counters); p.helper {
			r.helpers.add(counters{user: p.own - old.own, read: p.read - old.read, written: p.written - old.written})
		}
		r.add(p.counters)
		live = append(live, p)
	}
	f.processes = live
	for _, p := range gone {
		f.keepCounters(p, gone)
	}
	r.dropped = f.dropped
	r.add(f.dropped)
	return r, ended
}

// hasMemory reports whether a process has resident memory. This distinguishes a live process whose /proc files are
// unreadable from one that has just exited.
func hasMemory(fs *procFS, pid int) bool {
	p, ok := fs.stat(pid)
	return ok && p.resident > 0
}

// keepCounters adds the resource use of an ended process to f.dropped, so that the job's total still includes it. That
// is not needed if an ancestor in the job has reaped the process, because the kernel then adds the use to the
// ancestor's counters.
func (f *family) keepCounters(p process, gone map[int]process) {
	ancestor := p.parent
	for n := 0; n < len(gone) && gone[ancestor].pid != 0; n++ {
		ancestor = gone[ancestor].parent
	}
	switch i := slices.IndexFunc(f.processes, func(o process) bool { return o.pid == ancestor }); {
	case i < 0: // no ancestor is left in the job; Meter.Reaped records the CPU time
		f.dropped.add(counters{read: p.read, written: p.written})
	case f.processes[i].discards:
		f.dropped.add(p.counters)
	}
}

// readMemory returns the memory use of the job's processes in bytes, or 0 if it is unknown. Forked processes share
// pages, so their resident sizes cannot be added. Proportional set sizes can, but the kernel must walk all mapped pages
// to compute them. They are therefore reread only after a change, and only if the given pause has elapsed since the
// last reading. The second result estimates the cost of such a reading, as the number of bytes to walk.
func (f *family) readMemory(fs *procFS, job Job, now time.Time, pause time.Duration) (memory, walked int64) {
	var largest, layout int64
	for _, p := range f.processes {
		largest, walked, layout = max(largest, p.resident), walked+p.resident, 31*layout+int64(p.pid)+p.resident+p.faults
	}
	if walked == largest {
		return largest, 0
	}
	if layout != f.layout && now.Sub(f.memoryAt) >= pause {
		f.memory, f.memoryAt, f.layout = f.proportionalSize(fs, job), now, layout
	}
	if f.memory == 0 {
		return 0, walked
	}
	return min(max(f.memory, largest), walked), walked
}

func (f *family) proportionalSize(fs *procFS, job Job) (sum int64) {
	for _, p := range f.processes {
		kib, ok := numberAfter(fs.file(p.pid, "smaps_rollup", job), "\nPss:")
		if !ok && hasMemory(fs, p.pid) {
			return 0
		}
		sum += kib << 10
	}
	return sum
}
