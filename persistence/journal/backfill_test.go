package journal

import (
	"bytes"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
)

// corruptPages zeroes the pages of a closed journal that contain a text.
func corruptPages(t *testing.T, path, text string) {
	data, err := os.ReadFile(path)
	noError(t, err)
	for at := 0; at < len(data); at += 4096 {
		if page := data[at : at+4096]; bytes.Contains(page, []byte(text)) {
			clear(page)
		}
	}
	noError(t, os.WriteFile(path, data, 0o600))
}

func TestBackfillSkipsDamage(t *testing.T) {
	t.Parallel()
	for what, damage := range map[string]string{
		"record":  "INSERT INTO job_record VALUES (1, 4, 'x')",
		"spec":    "INSERT INTO job_record VALUES (1, 4, '{}'); UPDATE job_spec SET spec = 'x' WHERE ordinal = 1",
		"no spec": "DELETE FROM job_spec WHERE ordinal = 1",
		"array":   "UPDATE doc SET record = 'x'",
		"page":    "UPDATE doc SET record = 'corrupt me'; UPDATE job_spec SET spec = hex(zeroblob(5000)) || 'corrupt me' || hex(zeroblob(5000)) WHERE ordinal = 1",
	} {
		t.Run(what, func(t *testing.T) {
			var log strings.Builder
			j := open(t, Config{unsafe: true})
			runJob(t, j, "damaged", "w", 1)
			runJob(t, j, "intact", "w", 2)
			runArray(t, j, "array", 2)
			noError(t, j.Close())
			raw(t, j.path, toFormat11, damage)
			corruptPages(t, j.path, "corrupt me")
			w, err := openWriter(bg, &j.cfg) // Open would check all pages of so small a file
			noError(t, err)
			noError(t, w.backfill(bg, j.path, slog.New(slog.NewTextHandler(&log, nil))))
			noError(t, w.backfillDirs(bg, j.path))
			noError(t, w.close())
			r, err := newReader(bg, j.path)
			noError(t, err)
			defer r.Close()
			if n, err := r.CountJobs(bg, entropy.JobFilter{Search: "sha256sum intact"}); err != nil || n != 1 || !strings.Contains(log.String(), "a damaged") {
				t.Errorf("found %d jobs: %v; log:\n%s", n, err, &log)
			}
		})
	}
}

func TestUpgradeNeedsSpace(t *testing.T) {
	t.Parallel()
	cfg := Config{unsafe: true, freeSpace: func(string) (int64, error) { return 1 << 20, nil }}
	j := open(t, cfg)
	runJob(t, j, "job", "w", 1)
	noError(t, j.Close())
	cfg.Path = j.path
	noError(t, open(t, cfg).Close())
	raw(t, cfg.Path, toFormat11)
	_, refusal := Open(bg, cfg)
	wantCode(t, refusal, entropy.CodeDiskFull)
	r, err := newReader(bg, cfg.Path)
	noError(t, err)
	defer r.Close()
	if r.format != 11 || !strings.Contains(refusal.Error(), "needs 2") {
		t.Errorf("format %d after: %v", r.format, refusal)
	}
}
