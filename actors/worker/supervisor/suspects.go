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

// suspects identifies a job that kills its supervisor. If the supervisor is killed while several jobs run, the cause
// is unknown, so none of them fails. A job that was running at two such deaths gets a trial: no other job starts
// during the beginning of its next run. If the supervisor is killed during the trial, that job is blamed.
//
// The state is written to a file only after such a death, so that it survives the next one.
type suspects struct {
	path string
	log  *slog.Logger

	mu    sync.Mutex
	state suspicion
	began time.Time     // when the last unsuspected job started
	trial chan struct{} // closed when the trial under way is over; nil without one
}

type suspicion struct {
	Boot  string                    `json:"boot"` // the boot ID; a reboot resets the state, because a host shutdown also kills the supervisor
	Jobs  map[entropy.JobID]suspect `json:"jobs"`
	Trial entropy.JobID             `json:"trial,omitempty"` // the job that is currently on trial
}

type suspect struct {
	Ran    time.Duration `json:"ran"`    // how long the job had run when the supervisor was killed
	Deaths int           `json:"deaths"` // how many supervisors died while it ran
}

const (
	// While a suspected job is on trial, no other job starts. maxTrial limits that delay for all suspects together,
	// except that a single trial may always take minTrial.
	maxTrial = time.Minute
	minTrial = 2 * time.Second
	// quietBefore is how long after the start of another job a trial may begin at the earliest, so that the suspect is
	// not blamed for what that job does.
	quietBefore = 5 * time.Second
	// maxDeaths is the number of supervisor deaths after which a job that was running at all of them is blamed without
	// further proof. This catches a job that kills the supervisor only after its trial has ended.
	maxDeaths = 10
	// maxSuspects limits the number of jobs in the file.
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

// blame records the jobs that were running when a supervisor died, and returns the one responsible, or "" if that is
// unknown. The `killed` argument is false if the supervisor only received SIGTERM. Operators send that too, so in that
// case a job is not blamed merely for being the only one running.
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

// enter is called before a job starts. A job that is suspected of killing the supervisor gets a trial, a period in
// which no other job starts. So enter blocks during another job's trial, and then begins one for this job if it is a
// suspect. It returns early if givenUp is closed. Call leave when the run has ended.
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

// acquit ends a suspected job's trial, so that other jobs can start again. It clears the job of suspicion if no further
// supervisor death has been counted against it.
func (s *suspects) acquit(id entropy.JobID, deaths int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state.Trial = ""
	if v := s.state.Jobs[id]; v.Deaths == deaths && v.Ran < maxTrial/2 { // for a job that ran longer, the trial may have been too short
		delete(s.state.Jobs, id)
	}
	close(s.trial)
	s.trial = nil
	s.save()
}

// save writes the state to disk. The caller holds mu.
func (s *suspects) save() {
	b, err := json.Marshal(&s.state)
	if err == nil {
		err = os.WriteFile(s.path, b, 0o600)
	}
	if err != nil {
		s.log.Warn("cannot record which jobs may have killed the supervisor", slog.Any("error", err))
	}
}
