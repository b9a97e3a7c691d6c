package supervisor

import (
	"os"
	"runtime"
	"strconv"
	"strings"
)

// bounds are the limits of a run that its first process begins with, and hands on to all
// that it starts.
type bounds struct {
	Tame      bool   // PR_SET_NO_NEW_PRIVS, and no core files
	FileSize  uint64 // of each file that it writes, in bytes; 0: the worker's own limit
	Processes uint64 // that its user may have at once, if that is not the worker's own; 0: the worker's own limit
	First     bool   // the kernel is to end it before its neighbors when memory runs out
}

// bounds returns what the process itself has to bring, where a run is held by some
// controllers.
func (l *Limits) bounds(by controllers) bounds {
	b := bounds{Tame: l.Tame, FileSize: uint64(l.FileSize), First: by.Memory && l.Memory == 0}
	if !by.Processes {
		b.Processes = uint64(l.Processes)
	}
	return b
}

// warden starts processes within bounds. What the kernel keeps for each thread is set on
// a thread of its own; what it keeps for a process is set for the moment of the start.
// Its user sees to it that there is one start at a time.
type warden struct {
	other chan func() // runs what it is given on a thread that is tame if the user's is not, and the reverse; nil: not needed yet
	tame  bool        // the user's thread is
	hard  bool        // this process may raise its limits again, so its children need not be able to

	usual, now int // how much the kernel prefers this process when memory runs out; 0: that is not touched
}

// How much the kernel prefers jobs when it has to end something for want of memory, from
// -1000 to 1000: more than the worker and the control plane; and more than other jobs,
// which have said how much they need and are held to it.
const (
	preferJob   = 300
	preferFirst = 1000
)

const preference = "/proc/self/oom_score_adj"

// newWarden returns the warden of a process that does nothing but start jobs. The kernel
// ends it, too, before the worker.
func newWarden() *warden {
	w := &warden{hard: mayRaise()}
	b, err := os.ReadFile(preference)
	if now, nerr := strconv.Atoi(strings.TrimSpace(string(b))); err == nil && nerr == nil {
		w.now = now
		w.usual = max(now, preferJob)
		w.prefer(false)
	}
	return w
}

// grant carries out a wish. The caller is locked to its thread, which may become tame.
func (w *warden) grant(wish *wish, fds []int) (r wishReply) {
	if c := wish.Attr.Sys.Credential; c == nil || int(c.Uid) == os.Geteuid() {
		wish.Bounds.Processes = 0 // the kernel counts by user: the worker's own processes, and its other jobs'
	}
	wish.Inherits.adopt()
	w.prefer(wish.Bounds.First)
	if wish.Bounds.Tame && w.other == nil { // so will the next be, and a change of threads costs as much as the start
		w.other, w.tame = onOwnThread(func() {}), true
		becomeTame()
	}
	w.within(wish.Bounds, func() { r = wish.grant(fds) })
	return r
}

// prefer sets how the next processes are preferred, and this one with them.
func (w *warden) prefer(first bool) {
	want := w.usual
	if first {
		want = max(want, preferFirst)
	}
	if w.usual == 0 || want == w.now {
		return
	}
	if os.WriteFile(preference, []byte(strconv.Itoa(want)), 0) == nil { // neither more nor going back needs a right
		w.now = want
	}
}

// within runs f, which starts a process.
func (w *warden) within(b bounds, f func()) {
	defer w.bind(&b)()
	if b.Tame == w.tame {
		f()
		return
	}
	if w.other == nil {
		w.other = onOwnThread(becomeTame) // `entropy worker doctor` sees whether it holds
	}
	done := make(chan struct{})
	w.other <- func() { defer close(done); f() }
	<-done
}

// onOwnThread returns a channel whose functions run on one new thread, after first.
func onOwnThread(first func()) chan func() {
	calls, ready := make(chan func()), make(chan struct{})
	go func() {
		runtime.LockOSThread()
		first()
		close(ready)
		for f := range calls {
			f()
		}
	}()
	<-ready
	return calls
}

// direct starts a process as the supervisor's own child. It gets no limit on the size of
// its files: for that moment it would be the spool's as well.
func (p *parent) direct(w *wish) (pid int, err error) {
	start := func() { pid, err = w.Same.ForkExec(w.Path, w.Argv, w.Attr) }
	switch {
	case w.Bounds.Tame:
		p.warden.within(bounds{Tame: true}, start)
	case !endsWithParent(w.Attr):
		start()
	default:
		p.children.onSpawner(start)
	}
	return pid, err
}
