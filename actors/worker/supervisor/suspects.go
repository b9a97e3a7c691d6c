package supervisor

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

// suspects finds the job that kills supervisors. When one was killed while several
// jobs ran, any of them may have done it, or none, and none is charged. When that has
// happened to a job twice, it has the first moments of its next run to itself: nothing
// else begins meanwhile. If the supervisor is killed then, it was that job.
//
// Its file is written only after such a death, so that it is there after the next.
type suspects struct {
	path string
	log  *slog.Logger

	mu    sync.Mutex
	state suspicion
	began time.Time     // when a job that is no suspect began last
	trial chan struct{} // closed when the trial under way is over; nil without one
}

type suspicion struct {
	Boot  string                    `json:"boot"` // of the host: its shutdown ends everything as well
	Jobs  map[entropy.JobID]suspect `json:"jobs"`
	Trial entropy.JobID             `json:"trial,omitempty"` // the job that is alone in its first moments
}

type suspect struct {
	Ran    time.Duration `json:"ran"`    // for how long, when the supervisor was killed
	Deaths int           `json:"deaths"` // of supervisors, while it ran
}

const (
	// maxTrial bounds how long others wait for all suspects together, and minTrial for
	// one is granted in any case.
	maxTrial = time.Minute
	minTrial = 2 * time.Second
	// quietBefore is for how long nothing has begun when a trial does.
	quietBefore = 5 * time.Second
	// maxDeaths is after how many deaths a job is charged that no trial has convicted:
	// it may take longer than that to kill.
	maxDeaths = 10
	// maxSuspects bounds the file.
	maxSuspects = 1000
)

func openSuspects(state, boot string, log *slog.Logger) *suspects {
	s := &suspects{path: filepath.Join(state, "suspects.json"), log: log}
	if _, err := atomicfile.ReadJSON(s.path, &s.state); err != nil {
		log.Warn("cannot read which jobs may have killed the supervisor", slog.Any("error", err))
	}
	if s.state.Jobs == nil || s.state.Boot != boot {
		s.state = suspicion{Boot: boot, Jobs: map[entropy.JobID]suspect{}}
	}
	return s
}

// blame judges the jobs that ran when a supervisor was killed, and returns the guilty
// one, or "" if that is not known. Killed says that it was; else it was only asked to
// end, which people do as well, and a job is not to blame for having been alone.
func (s *suspects) blame(left []spool.Start, now time.Time, killed bool) (guilty entropy.JobID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	trial := s.state.Trial
	s.state.Trial = ""
	alone := len(left) == 1 && killed
	for _, l := range left {
		if alone || l.JobID == trial {
			guilty = l.JobID
		}
	}
	for _, l := range left {
		if guilty != "" && l.JobID != guilty {
			continue
		}
		v := suspect{Ran: now.Sub(l.At), Deaths: s.state.Jobs[l.JobID].Deaths + 1}
		s.state.Jobs[l.JobID] = v
		if v.Deaths >= maxDeaths {
			guilty = l.JobID
		}
	}
	for id := range s.state.Jobs {
		if len(s.state.Jobs) > maxSuspects {
			delete(s.state.Jobs, id)
		}
	}
	s.save()
	return guilty
}

// enter blocks while a suspect is on trial, and begins the trial of a job that is one
// itself. The returned function is to be called when the run has ended. Enter returns
// early when givenUp is closed.
func (s *suspects) enter(id entropy.JobID, givenUp <-chan struct{}) (leave func()) {
	s.mu.Lock()
	for s.trial != nil {
		trial := s.trial
		s.mu.Unlock()
		select {
		case <-trial:
		case <-givenUp:
			return func() {}
		}
		s.mu.Lock()
	}
	v, suspected := s.state.Jobs[id]
	if !suspected || v.Deaths < 2 {
		s.began = time.Now()
		s.mu.Unlock()
		return func() {}
	}
	s.trial = make(chan struct{})
	over := sync.OnceFunc(func() { s.acquit(id, v.Deaths) })
	quiet := time.NewTimer(time.Until(s.began.Add(quietBefore)))
	defer quiet.Stop()
	s.mu.Unlock()
	select {
	case <-quiet.C:
	case <-givenUp:
		return over
	}
	s.log.Info("a job may have killed the supervisor before; nothing else begins in its first moments", slog.String("job_id", string(id)))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.Trial = id
	s.save()
	timer := time.AfterFunc(min(2*v.Ran+time.Second, max(maxTrial/time.Duration(len(s.state.Jobs)), minTrial)), over)
	return func() { timer.Stop(); over() }
}

// acquit ends the trial of a job, and clears it if nothing was killed since it had so
// many deaths on its account.
func (s *suspects) acquit(id entropy.JobID, deaths int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.Trial = ""
	if v := s.state.Jobs[id]; v.Deaths == deaths && v.Ran < maxTrial/2 { // else it may only need longer
		delete(s.state.Jobs, id)
	}
	close(s.trial)
	s.trial = nil
	s.save()
}

// save writes the file. The caller holds mu.
func (s *suspects) save() {
	b, err := json.Marshal(&s.state)
	if err == nil {
		err = os.WriteFile(s.path, b, 0o600)
	}
	if err != nil {
		s.log.Warn("cannot record which jobs may have killed the supervisor", slog.Any("error", err))
	}
}
