package job

import (
	"hash/crc32"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// maxFilterBytes bounds the memory of all keyFilters.
const maxFilterBytes = 64 << 20

// keyFilter proves that a message's key is new, without reading the job's events. It outlasts the mailIndex, which is
// dropped when the job sleeps.
type keyFilter struct {
	number uint64    // the job's number, because an ID can be reused
	last   uint64    // the newest message that it reflects
	since  time.Time // it lacks older messages
	sums   []uint32  // checksums of the keys, oldest first
}

func (f *keyFilter) bytes() int { return 200 + 4*cap(f.sums) }

func keySum(key string) uint32 { return crc32.ChecksumIEEE([]byte(key)) }

// keyFilters holds the filters of all jobs. A job's actor takes its filter out to use it. The zero value is empty.
type keyFilters struct {
	mu    sync.Mutex
	all   map[entropy.JobID]*keyFilter
	bytes int
}

// take removes and returns a job's filter, or nil.
func (k *keyFilters) take(id entropy.JobID) *keyFilter {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.remove(id)
}

func (k *keyFilters) remove(id entropy.JobID) *keyFilter {
	f := k.all[id]
	if f != nil {
		k.bytes -= f.bytes()
		delete(k.all, id)
	}
	return f
}

// put stores a job's filter, and drops arbitrary others to make room.
func (k *keyFilters) put(id entropy.JobID, f *keyFilter) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.remove(id)
	for other := range k.all {
		if k.bytes < maxFilterBytes {
			break
		}
		k.remove(other)
	}
	if k.all == nil {
		k.all = map[entropy.JobID]*keyFilter{}
	}
	k.all[id], k.bytes = f, k.bytes+f.bytes()
}

// indexKey extends the mailIndex until it shows whether a message since the given time has the key.
func (a *Actor) indexKey(key string, since time.Time) (err error) {
	f := a.cfg.keys.take(a.id)
	if f == nil || f.number != a.job.Number || f.last != a.job.Mail().Last || f.since.After(since) {
		if !since.IsZero() { // allow for senders whose clocks are behind this one's
			since = since.Add(-time.Minute)
		}
		if err := a.extendMail(0, since); err != nil {
			return err
		}
		f = &keyFilter{number: a.job.Number, last: a.job.Mail().Last, since: since}
		for _, number := range slices.Sorted(maps.Values(a.mail.keys)) {
			f.sums = append(f.sums, keySum(a.mail.messages[number].key))
		}
	} else if slices.Contains(f.sums, keySum(key)) {
		err = a.extendMail(0, since)
	}
	a.cfg.keys.put(a.id, f)
	return err
}

// followKeys adds a committed message to the job's filter. A filter that has missed a message is dropped.
func (a *Actor) followKeys(m *jobs.MailAttrs) {
	if f := a.cfg.keys.take(a.id); f != nil && a.nextMail(f.last) == m.Number {
		f.last, f.sums = m.Number, append(f.sums[max(0, len(f.sums)-jobs.MaxMailbox):], keySum(m.Key))
		a.cfg.keys.put(a.id, f)
	}
}
