package backup

import (
	"context"
	"crypto/rand"
	"syscall"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/internal/testing/seaweedtest"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves P-4: a backup to a real S3 server that is missing, frozen, killed or full fails without harming older backups.
// The next backup succeeds.
func TestSeaweedFS(t *testing.T) {
	testenv.Release(t, "services")
	s, dir, l := seaweedtest.New(t, "../.."), dataDir(t), Location{Place: "s3://lab/entropy"}
	l.KeyFile = keyFor(t, l.Place)
	fails := func(what string, conf Config) {
		t.Helper()
		write(t, dir, "store/log/1/new.stdout", what+rand.Text())
		conf.Dir, conf.Place, conf.KeyFile, conf.Keep = dir, l.Place, l.KeyFile, 1
		r, err := Take(t.Context(), conf)
		if t.Logf("%s: %v", what, err); err == nil || r.Verified || r.Removed > 0 {
			t.Fatalf("%s: %+v, %v", what, r, err)
		}
	}
	// Only backups that must fail get a short timeout, so that a slow machine cannot fail the test.
	const short = time.Second
	fails("missing server", Config{Timeout: short})
	s.Start()
	fails("missing bucket", Config{})
	s.MakeBucket()
	take(t, dir, l.Place, 1)

	s.Signal(syscall.SIGSTOP)
	fails("frozen", Config{Timeout: short})
	s.Signal(syscall.SIGCONT)
	wantScrub(t, l, dir, 1, 0, 0)

	fails("killed", Config{Progress: during(s.Kill)})
	s.Start("-volume.minFreeSpace=100") // requires 100% free space, so the server treats its disk as full
	s.Until("the S3 server reads", func(ctx context.Context) error {
		_, err := s.Get(ctx, "probe")
		return err
	})
	fails("full", Config{Timeout: 2 * short})
	wantScrub(t, l, "", 1, 0, 0)

	s.Kill()
	s.Start()
	s.AwaitWritable()
	if r := take(t, dir, l.Place, 1); r.Removed != 1 {
		t.Errorf("after the faults: %+v", r)
	}
	wantRestored(t, l.Place, "admin.token", "secret")
}
