package evacuation

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

// Trigger is the origin of an evacuation request made on the worker's own machine: its owner, or a shutdown. Each
// trigger has its own request file, so that one cannot cancel the other's request.
type Trigger string

// The local triggers.
const (
	Owner    Trigger = "owner"
	Shutdown Trigger = "shutdown"
)

// agentTimeout is how long a running worker may take to notice an evacuation request.
const agentTimeout = 15 * time.Second

// Request asks the worker on this machine to evacuate.
type Request struct {
	ID       string    `json:"id"`
	Reason   string    `json:"reason"`
	Deadline time.Time `json:"deadline"`
	Until    time.Time `json:"until,omitzero"` // when the worker takes jobs again; zero means never
}

// Report is the worker's answer to local requests.
type Report struct {
	jobs.Evacuation
	Requests []string `json:"requests"` // IDs of the requests that the worker has read
}

// Dir is a worker's state directory. Whoever can write there may request an evacuation, and only the worker's account
// and root can. The files themselves are world-readable, so that a worker can read a request written by root.
type Dir string

func (d Dir) file(name string) string { return filepath.Join(string(d), "evacuate-"+name+".json") }

func (d Dir) write(name string, v any) error { return atomicfile.WriteJSON(d.file(name), v, 0o644) }

func (d Dir) read(name string, v any) (found bool, err error) {
	if found, err = atomicfile.ReadJSON(d.file(name), v); err != nil {
		return false, fmt.Errorf("read %s: %w", d.file(name), err)
	}
	return found, nil
}

// Ask writes a request, replacing the trigger's previous one.
func (d Dir) Ask(t Trigger, r Request) error { return d.write(string(t), r) }

// End withdraws a trigger's request, and reports whether there was one.
func (d Dir) End(t Trigger) (found bool, err error) {
	if err = os.Remove(d.file(string(t))); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, atomicfile.SyncDir(string(d))
}

// Pending returns a trigger's request, if it is in force at now.
func (d Dir) Pending(t Trigger, now time.Time) (r Request, ok bool, err error) {
	ok, err = d.read(string(t), &r)
	return r, ok && (r.Until.IsZero() || now.Before(r.Until)), err
}

// Publish stores the worker's report.
func (d Dir) Publish(r Report) error { return d.write("report", r) }

// Poll returns a [Poll] that reads the worker's report on the request just made with the given ID.
func (d Dir) Poll(t Trigger, id string) Poll {
	limit := time.Now().Add(agentTimeout)
	return func(context.Context) (*jobs.Evacuation, error) {
		var report Report
		if _, err := d.read("report", &report); err != nil {
			return nil, err
		}
		r, ok, err := d.Pending(t, time.Now())
		switch {
		case err != nil:
			return nil, err
		case !ok || r.ID != id:
			return nil, entropy.Errorf(entropy.CodeConflict, "the request was ended or replaced before the evacuation had finished")
		case slices.Contains(report.Requests, id):
			return &report.Evacuation, nil
		case time.Now().After(limit):
			return nil, entropy.Errorf(entropy.CodeUnavailable, "the worker did not answer within %s, and its jobs may still be running", agentTimeout).
				WithHint("start the worker; if it is running, check that its release is current and its disk is not full")
		}
		return nil, nil
	}
}
