package disk

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/internal/jobdir"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/storagerows"
)

// fakePlane is a journal without history, its storage table, and a store whose blobs have 10 bytes.
type fakePlane struct {
	jobdir.Journal
	storagerows.Table
	Store
	now              time.Time
	scanning         func() // called during a scan of all jobs
	backlog          int64
	trackErr         error
	tracks, untracks int
}

func (p *fakePlane) manager() Manager {
	p.now = time.Unix(0, 0)
	policy := &entropy.Policy{Tenants: map[string]service.TenantPolicy{"limited": {MaxDisk: entropy.Bytes(100)}}}
	return New(Config{Store: p, Jobs: &jobdir.Directory{Journal: p}, Now: func() time.Time { return p.now }, Policy: func() *entropy.Policy { return policy },
		Actions: func(context.Context, entropy.ActionFilter) (entropy.ActionPage, error) {
			return entropy.ActionPage{}, nil
		}})
}

func (p *fakePlane) Jobs(ctx context.Context, f entropy.JobFilter) (entropy.JobPage, error) {
	if f.States == nil {
		p.scanning()
	}
	return entropy.JobPage{}, ctx.Err()
}

func (*fakePlane) Job(_ context.Context, id entropy.JobID) (*entropy.Job, error) {
	return &entropy.Job{ID: id}, nil
}

func (*fakePlane) Documents(context.Context, string, func(core.Document) error) error { return nil }

func (*fakePlane) Changes(context.Context, string, int64, int) ([]storagerows.Change, error) {
	return nil, nil
}

func (*fakePlane) Size(string) (int64, bool)                        { return 10, true }
func (*fakePlane) Uploads(string) (map[string]int64, error)         { return map[string]int64{}, nil }
func (*fakePlane) ForgetUploads(string, []string) error             { return nil }
func (*fakePlane) Tracked(context.Context) ([]string, error)        { return nil, nil }
func (p *fakePlane) Track(context.Context, string) error            { p.tracks++; return p.trackErr }
func (p *fakePlane) Untrack(context.Context, string) error          { p.untracks++; return nil }
func (p *fakePlane) Backlog(context.Context, string) (int64, error) { return p.backlog, nil }

func TestOnlyIdleTenantsAreUntracked(t *testing.T) {
	for _, c := range []struct {
		tenant  string
		backlog int64
		idle    time.Duration
		want    int
	}{{"ann", maxBacklog + 1, untrackGrace, 1}, {"ann", maxBacklog, untrackGrace, 0}, {"ann", maxBacklog + 1, 0, 0}, {"limited", maxBacklog + 1, untrackGrace, 0}} {
		p := &fakePlane{backlog: c.backlog}
		s := p.manager()
		s.table = p
		s.refresh(t.Context(), c.tenant)
		p.now = p.now.Add(c.idle)
		s.untrackIdle(t.Context(), c.tenant)
		if s.refresh(t.Context(), c.tenant); p.untracks != c.want || p.tracks != 1+c.want {
			t.Errorf("%+v: tracked %d times, untracked %d times", c, p.tracks, p.untracks)
		}
	}
}

func TestAFailedTrackBacksOff(t *testing.T) {
	p := &fakePlane{trackErr: errors.New("the disk is full")}
	s := p.manager()
	s.table = p
	for end := p.now.Add(2 * trackRetryInterval); p.now.Before(end); p.now = p.now.Add(followInterval) {
		s.refresh(t.Context(), "limited")
	}
	if p.tracks != 2 {
		t.Errorf("%d attempts, want 2", p.tracks)
	}
}

func TestScansWithoutATable(t *testing.T) {
	p, scans := new(fakePlane), 0
	s := p.manager()
	impatient, cancel := context.WithCancel(t.Context())
	defer cancel()
	p.scanning = func() {
		scans, p.now = scans+1, p.now.Add(time.Minute)
		cancel()
	}
	for _, ctx := range []context.Context{impatient, t.Context()} {
		if err := s.charge(ctx, "limited", write{needs: func(*usage) int64 { return 101 }}); entropy.ErrorCode(err) != entropy.CodeTooLarge || scans != 1 {
			t.Errorf("%d scans: %v", scans, err)
		}
		p.now = p.now.Add(5 * time.Minute)
	}
	p.scanning = func() {
		a := s.accounts.account("limited")
		if !a.TryLock() {
			t.Fatal("the scan blocks the tenant's writes")
		}
		a.Unlock()
	}
	if _, err := s.UsedContent(t.Context(), "limited"); err != nil {
		t.Error(err)
	}
}

func TestAPlainJobWritesNoRows(t *testing.T) {
	a := &account{rows: newRows(jobs.DefaultTenant, nil)}
	if new(fakePlane).manager().weigh(t.Context(), a, "job:a"); len(a.rows.unsaved) > 0 {
		t.Errorf("it wrote %v", a.rows.unsaved)
	}
}

func TestAManifestThatReturnsIsCounted(t *testing.T) {
	hashes := []string{strings.Repeat("a", 64)}
	u := update{rows: newRows("ann", nil), s: &Service{cfg: Config{Store: new(fakePlane), InputHashes: func(*entropy.JobSpec) []string { return hashes }}}}
	u.replace("job:a", footprint{Trees: hashes[:1]})
	hashes = append(hashes, "file")
	if u.replace("job:b", footprint{Trees: hashes[:1]}); u.total.Inputs != 20 {
		t.Errorf("%d bytes, want 20", u.total.Inputs)
	}
	u.replace("job:a", footprint{})
	if u.replace("job:b", footprint{}); u.total.Inputs != 0 || u.err != nil {
		t.Errorf("%d bytes remain: %v", u.total.Inputs, u.err)
	}
}

func TestUsageReportOmitsReservations(t *testing.T) {
	s := (&fakePlane{scanning: func() {}}).manager()
	s.accounts.account("limited").sending = 90
	if u, err := s.DiskUsage(t.Context(), "limited"); err != nil || u.Total != 0 || u.Messages != 0 {
		t.Errorf("got %+v, %v; want no usage", u, err)
	}
	if err := s.charge(t.Context(), "limited", write{needs: func(*usage) int64 { return 11 }}); entropy.ErrorCode(err) != entropy.CodeTooLarge {
		t.Errorf("the reservations must still hold their quota, got %v", err)
	}
}
