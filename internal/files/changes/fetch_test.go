package changes

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/shipped"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// knownJobs is a control plane that has some jobs. Reading the job "unreadable" fails.
type knownJobs struct {
	entropy.Service
	jobs map[entropy.JobID]*entropy.Job
}

var errUnreadable = errors.New("the journal is unreadable")

func (s knownJobs) Job(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
	switch {
	case id == "unreadable":
		return nil, errUnreadable
	case s.jobs[id] == nil:
		return nil, entropy.Errorf(entropy.CodeNotFound, "job %s was pruned", id)
	}
	return s.jobs[id], nil
}

func hereAfter(dir string, ids ...entropy.JobID) entropy.JobSpec {
	spec := entropy.JobSpec{Here: &entropy.Here{Dir: entropy.Directory{Path: dir}}}
	for _, id := range ids {
		spec.After = append(spec.After, entropy.Dependency{Job: id})
	}
	return spec
}

// If a job did not decline a result that the user has edited, it would start from the old version.
func TestALongListOfDeclinedFilesKeepsThoseOfPredecessors(t *testing.T) {
	d, version := directoryWith(t, map[string]string{"edited": "mine", "unchanged": "result"}), tree.Sum([]byte("result"))
	d.record.add("edited", fetched{version: version, ended: 1, owner: "job-first"})
	d.record.add("unchanged", fetched{version: version, ended: 1, owner: "job-first"})
	for i := range shipped.MaxDeclined + 1 {
		d.record.add("deleted"+strconv.Itoa(i), fetched{version: version, ended: 1, owner: "job-many"})
	}
	if err := d.record.save(); err != nil {
		t.Fatal(err)
	}
	dir := d.root.Name()
	service := knownJobs{jobs: map[entropy.JobID]*entropy.Job{
		"first":     {ID: "first", Spec: hereAfter(dir)},
		"second":    {ID: "second", Spec: hereAfter(dir, "first", "pruned")},
		"many":      {ID: "many", Spec: hereAfter(dir)},
		"elsewhere": {ID: "elsewhere", Spec: hereAfter("/elsewhere", "many")},
	}}
	edited := shipped.Entry{Kind: tree.File, Path: "edited", SHA256: version, Writer: "first", At: time.UnixMilli(1)}
	for other, want := range map[entropy.JobID]struct {
		declined string
		tooMany  int
		err      error
	}{
		"elsewhere":  {declined: edited.Mark()},
		"many":       {tooMany: shipped.MaxDeclined + 2},
		"unreadable": {err: errUnreadable},
	} {
		spec := hereAfter(dir, "second", other)
		tooMany, err := Decline(t.Context(), service, &spec, dir)
		if spec.Here.Declined != want.declined || tooMany != want.tooMany || !errors.Is(err, want.err) {
			t.Errorf("after job %s: got %q, %d, %v; want %+v", other, spec.Here.Declined, tooMany, err, want)
		}
	}
}

func TestOnlyTheUsersOwnJobChoosesTheDirectoryOfAFetch(t *testing.T) {
	base, ann := directoryWith(t, map[string]string{"current/out": "mine", "own/out": "mine"}).root.Name(), core.Principal{Name: "ann"}
	t.Chdir(filepath.Join(base, "current"))
	own, err := dirid.Of(filepath.Join(base, "own"))
	if err != nil {
		t.Fatal(err)
	}
	gone := entropy.Directory{Path: filepath.Join(base, "gone"), Host: own.Host}
	for name, c := range map[string]struct {
		here      *entropy.Here
		other     bool   // another user submitted the job
		dir, want string // want is "" for a refusal
	}{
		"artifacts":                   {want: "current"},
		"another user's artifacts":    {other: true},
		"--here":                      {here: &entropy.Here{Dir: own}, want: "own"},
		"another user's --here":       {here: &entropy.Here{Dir: own}, other: true},
		"another user's --here, -O .": {here: &entropy.Here{Dir: own}, other: true, dir: ".", want: "current"},
		"--here on another host":      {here: &entropy.Here{Dir: entropy.Directory{Path: own.Path, Host: "other"}}},
		"--here, deleted since":       {here: &entropy.Here{Dir: gone}},
	} {
		t.Run(name, func(t *testing.T) {
			f, j := newFetcher(knownJobs{}, Observer{}), &entropy.Job{Principal: ann.String(), Spec: entropy.JobSpec{Here: c.here}}
			if c.other {
				j.Principal = core.Principal{Name: "bob"}.String()
			}
			opened, err := "", f.open(core.WithPrincipal(t.Context(), ann), j, c.dir)
			if f.dir != nil {
				defer f.dir.root.Close()
				opened = filepath.Base(f.dir.root.Name())
			}
			if opened != c.want || (entropy.ErrorCode(err) == entropy.CodeInvalid) != (c.want == "") {
				t.Errorf("opened %q, %v; want %q", opened, err, c.want)
			}
		})
	}
	if _, err := os.Stat(gone.Path); !os.IsNotExist(err) {
		t.Errorf("the deleted directory was created again: %v", err)
	}
}

func TestAReplacedResultIsKeptUnlessItCanBeFetchedAgain(t *testing.T) {
	version := tree.Sum([]byte("old"))
	manifest := (&tree.Manifest{
		Blobs:   []tree.Blob{{SHA256: version, Size: 3}},
		Entries: []tree.Entry{{Kind: tree.File, Path: "out", Mode: 0o644, SHA256: version, Size: 3}},
	}).Encode()
	changes := &entropy.Tree{SHA256: tree.Sum(manifest)}
	for name, c := range map[string]struct {
		delivery jobs.FileDelivery
		kept     bool
	}{
		"stored":                  {delivery: jobs.FileDelivery{Changes: changes}},
		"recovered after a crash": {delivery: jobs.FileDelivery{Changes: changes, Recovered: true}, kept: true},
		"not stored":              {delivery: jobs.FileDelivery{}, kept: true},
	} {
		t.Run(name, func(t *testing.T) {
			earlier := &entropy.Job{ID: "a", Attempts: []entropy.Attempt{{Deliveries: []jobs.FileDelivery{c.delivery}}}}
			r := &recovery{remote: newRemote(knownJobs{jobs: map[entropy.JobID]*entropy.Job{"a": earlier}}, nil)}
			r.loaded.Store(changes.SHA256, manifest)
			d := directoryWith(t, map[string]string{"out": "old"})
			d.recovery = r.command
			d.record.add("out", fetched{version: version, ended: 1, owner: "job-a", from: "a"})
			if err := d.keepReplaced(t.Context(), &change{Path: "out", Replaces: []string{version[:16]}}, version); err != nil {
				t.Fatal(err)
			}
			if c.kept {
				wantFiles(t, d, map[string]string{"out": "", "job-a.files/out": "old"})
			} else {
				wantFiles(t, d, map[string]string{"out": "old", "job-a.files/out": ""}) // the caller overwrites it
			}
			if commands := strings.Join(d.recoverable, "\n"); strings.HasPrefix(commands, "entropy fetch a -O DIR") == c.kept {
				t.Errorf("the commands to fetch it again are %q", commands)
			}
		})
	}
}
