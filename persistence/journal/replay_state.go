package journal

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
)

// replayState is an entity rebuilt from its events. One of its fields is set.
type replayState struct {
	job      *entropy.Job
	worker   *jobs.Worker
	token    *auth.Token
	document core.Document
}

// newReplayState returns an entity's state before its first event. For an unknown kind, no field is set.
func newReplayState(name string) replayState {
	switch kind, id := entropy.SplitEntity(name); kind {
	case entropy.KindJob:
		return replayState{job: &entropy.Job{ID: entropy.JobID(id)}}
	case core.KindWorker:
		return replayState{worker: &jobs.Worker{ID: entropy.WorkerID(id)}}
	case core.KindToken:
		return replayState{token: new(auth.Token)}
	}
	return replayState{document: service.NewDocument(name)}
}

// apply applies one event to the state.
func (l *replayState) apply(e entropy.Event) error {
	switch {
	case l.job != nil:
		d, err := jobs.DecodeJobEvent(e)
		if err != nil {
			return err
		}
		return l.job.Apply(d)
	case l.worker != nil:
		d, err := jobs.DecodeWorkerEvent(e)
		if err != nil {
			return err
		}
		return l.worker.Apply(d)
	case l.token != nil:
		return l.token.Apply(e)
	case l.document != nil:
		return l.document.Apply(e)
	}
	return fmt.Errorf("an entity of a kind that this release does not support")
}

// record encodes the state as JSON. A job's record omits its spec.
func (l *replayState) record() (string, error) {
	switch {
	case l.job != nil:
		b, err := l.job.EncodeRecord()
		return string(b), err
	case l.worker != nil:
		return asJSON(normalizeWorker(l.worker)), nil
	case l.token != nil:
		return asJSON(l.token), nil
	}
	return asJSON(l.document), nil
}

// begin initializes the state from a record.
func (l *replayState) begin(record, spec string) (err error) {
	switch {
	case l.job != nil:
		l.job, err = jobs.DecodeJob([]byte(record), []byte(spec))
	case l.worker != nil:
		l.worker, err = jobs.DecodeWorker([]byte(record))
	case l.token != nil:
		err = json.Unmarshal([]byte(record), l.token)
	case l.document != nil:
		err = json.Unmarshal([]byte(record), l.document)
	}
	return err
}

// baseCRC is the checksum of a row of the table base.
func baseCRC(name string, version uint64, record, spec string) int64 {
	c := crc32.Checksum([]byte(name+" "+strconv.FormatUint(version, 10)+" "), castagnoli)
	c = crc32.Update(c, castagnoli, []byte(record))
	return int64(crc32.Update(c, castagnoli, []byte(spec)))
}
