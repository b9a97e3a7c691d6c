package peers

import (
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
)

// streakCheck is a scheduled check of whether a worker's latest runs of a job group were implausibly short, compared
// with earlier runs on other workers. It cannot rely on concurrent runs, because a broken worker can finish a whole
// batch while the others are busy.
type streakCheck struct {
	work   Work
	worker entropy.WorkerID
	due    time.Time // when to check; the delay lets earlier runs load and other workers report theirs
}

// noteStreak schedules a [streakCheck] once a worker has enough similar runs in a row.
func (m *Monitor) noteStreak(k Work, w *work, id entropy.WorkerID, now time.Time) {
	if p := w.paces[id]; p != nil && p.streak == leastRuns && len(m.workers) > 1 && len(m.streaks) < maxWorks {
		if k.Name != "" {
			m.works.recall(k)
		}
		m.streaks = append(m.streaks, streakCheck{k, id, now.Add(2 * leastReal)})
	}
}

// judgeStreaks runs the checks that are due. It raises an alarm if a worker's latest runs of a job group are
// implausibly shorter than every run of that group on the other workers.
func (m *Monitor) judgeStreaks(now time.Time) {
	for ; len(m.streaks) > 0 && !now.Before(m.streaks[0].due); m.streaks = m.streaks[1:] {
		k, id := m.streaks[0].work, m.streaks[0].worker
		w := m.works.get(k)
		if p := w.paces[id]; p == nil || p.hasty || !w.outpacesAll(id) {
			continue
		}
		if others, runs := w.othersTake(id, nil); runs >= leastRuns && m.markHasty(k, w, id, others, runs, now) {
			w.unconfirmed, m.seat(k.Tenant, id, now).haste.find(k).Unconfirmed = id, true
		}
	}
}

func (w *work) outpacesAll(id entropy.WorkerID) bool {
	longest := w.paces[id].longest()
	for other, p := range w.paces {
		if other != id && !p.hasty && !implausible(longest, p.command) {
			return false
		}
	}
	return true
}

// confirmHaste rechecks an alarm from judgeStreaks about an implausibly fast worker, using the next run on a worker
// that is not under suspicion. If that run is implausibly short too, the jobs themselves have changed and the first
// worker is not at fault.
func (m *Monitor) confirmHaste(k Work, w *work, x *sample, now time.Time) {
	id := w.unconfirmed
	if id == "" || id == x.worker || w.paces[x.worker].hasty {
		return
	}
	w.unconfirmed = ""
	s := m.seat(k.Tenant, id, now)
	h := s.haste.find(k)
	if h == nil || h.Over {
		return
	}
	if h.Unconfirmed, s.haste.unsaved = false, true; !implausible(x.took, h.Others) {
		return
	}
	w.paces[id].hasty, h.Over = false, true
	if !slices.ContainsFunc(s.haste.Works, func(h hastyWork) bool { return !h.Over && !h.Last.Before(s.haste.Since) }) {
		m.end(&s.fast, endedNormal, "the same work is now as short on "+string(x.worker)+"; if that is unexpected, "+s.fastAdvice(), now)
	}
}
