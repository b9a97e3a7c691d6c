package submit

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// failingUploads reads each upload, and fails it until a time.
type failingUploads struct {
	cli.Client
	code  entropy.Code
	until time.Time
}

func (failingUploads) HasBlobs(_ context.Context, hashes []string) ([]string, error) {
	return hashes, nil
}

func (f failingUploads) PutBlob(_ context.Context, _ string, _ int64, r io.Reader) error {
	if _, err := io.Copy(io.Discard, r); err != nil || !time.Now().Before(f.until) {
		return err
	}
	return entropy.Errorf(f.code, "not now")
}

func TestALargeUploadOutlastsAnOutage(t *testing.T) {
	for _, c := range []struct {
		size     int64
		code     entropy.Code
		lasts    time.Duration
		succeeds bool
	}{
		{tree.LargeFile, entropy.CodeUnknown, 4 * time.Minute, true},
		{tree.LargeFile, entropy.CodeUnavailable, 6 * time.Minute, false},
		{tree.LargeFile, entropy.CodeDiskFull, time.Minute, false},
		{100, entropy.CodeUnavailable, time.Minute, false},
	} {
		local := filepath.Join(t.TempDir(), "data")
		if err := os.WriteFile(local, make([]byte, c.size), 0o600); err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			a := &cli.App{Stderr: io.Discard, Now: time.Now, Env: func(string) string { return "" }}
			p, files := a.NewPatience(cli.SendPatience), Files{{local: local, Size: c.size}}
			err := files.Upload(t.Context(), a, failingUploads{code: c.code, until: time.Now().Add(c.lasts)}, p)
			if (err == nil) != c.succeeds || p.Limit != cli.SendPatience {
				t.Errorf("%+v: got %v, and then the limit %s", c, err, p.Limit)
			}
		})
	}
}
