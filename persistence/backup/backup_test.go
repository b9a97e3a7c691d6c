package backup

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
	"github.com/entropy-fabric/entropy/persistence/journal"
)

// startS3 builds and starts an S3 server, which is a separate Go module, and returns a backup location on it.
func startS3(t *testing.T) string {
	t.Helper()
	addr, bin := testenv.FreeAddress(t), filepath.Join(t.TempDir(), "server")
	build := exec.CommandContext(await.Context(t, 9*time.Minute), "go", "build", "-o", bin, ".")
	build.Dir = filepath.Join("..", "..", "cluster", "executor", "builtin", "s3", "testdata", "fake")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the server: %v\n%s", err, out)
	}
	server := exec.Command(bin, addr, "test-access-key", "lab")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Process.Kill(); _ = server.Wait() })
	await.Until(t, "the S3 server listens", func() bool {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	for name, value := range map[string]string{"AWS_ENDPOINT_URL": "http://" + addr, "AWS_ACCESS_KEY_ID": "test-access-key", "AWS_SECRET_ACCESS_KEY": "secret"} {
		t.Setenv(name, value)
	}
	return "s3://lab/backups/of/ours"
}

var bucketKey = sync.OnceValues(age.GenerateX25519Identity) //nolint:staticcheck // as in CreateKey

// keyFor returns the key file that a bucket needs, or "" for a directory.
func keyFor(t *testing.T, place string) string {
	t.Helper()
	if !strings.HasPrefix(place, "s3://") {
		return ""
	}
	identity, err := bucketKey()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	write(t, dir, "key", identity.String())
	return filepath.Join(dir, "key")
}

// dataDir creates a data directory like that of a control plane.
func dataDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	j, err := journal.Open(t.Context(), journal.Config{Path: filepath.Join(dir, "journal.db")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { j.Close() })
	write(t, dir, "admin.token", "secret")
	write(t, dir, "store/log/1/a.stdout", "hello\n")
	write(t, dir, "store/log/2/empty.stdout", "")
	write(t, dir, "store/blob/a/large", strings.Repeat("0123456789abcdef", 100_000))
	write(t, dir, "nats/stream", "made anew")
	return dir
}

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func take(t *testing.T, dir, place string, keep int) Result {
	t.Helper()
	r, err := Take(t.Context(), Config{Dir: dir, Place: place, KeyFile: keyFor(t, place), Keep: keep, Without: []string{"nats"}})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// proves P-4: a restore reproduces the files byte for byte, a later backup stores only the changes, and every retained
// backup can be restored.
func TestBackupAndRestore(t *testing.T) {
	t.Run("directory", func(t *testing.T) { backUpAndRestore(t, filepath.Join(t.TempDir(), "backups")) })
	t.Run("s3", func(t *testing.T) {
		testenv.Release(t, "services")
		backUpAndRestore(t, startS3(t))
	})
}

func backUpAndRestore(t *testing.T, place string) {
	dir := dataDir(t)
	first := take(t, dir, place, 0)
	if first.Files != 5 || first.Bytes < 1_600_000 {
		t.Errorf("%s: the first backup is %+v", place, first)
	}
	write(t, dir, "store/log/1/a.stdout", "hello\nworld\n")
	second := take(t, dir, place, 0)
	if second.Stored > 20_000 || second.Name <= first.Name {
		t.Errorf("%s: a changed log made the backup store %d bytes", place, second.Stored)
	}
	for name, log := range map[string]string{first.Name: "hello\n", "": "hello\nworld\n"} {
		restored := filepath.Join(t.TempDir(), "new")
		info, err := Restore(t.Context(), RestoreConfig{Place: place, KeyFile: keyFor(t, place), Name: name, Dir: restored})
		if err != nil || info.ClusterID != first.ClusterID {
			t.Fatalf("%s: %+v, %v", place, info, err)
		}
		for path, want := range map[string]string{"store/log/1/a.stdout": log, "store/log/2/empty.stdout": "", "admin.token": "secret",
			"store/blob/a/large": strings.Repeat("0123456789abcdef", 100_000)} {
			if got, err := os.ReadFile(filepath.Join(restored, path)); err != nil || string(got) != want {
				t.Errorf("%s: %s has %d bytes, %v; want %d", place, path, len(got), err, len(want))
			}
		}
		if _, err := os.Stat(filepath.Join(restored, "nats")); !os.IsNotExist(err) {
			t.Errorf("%s: what was left out is there", place)
		}
		if report, err := journal.VerifyFile(t.Context(), filepath.Join(restored, "journal.db")); err != nil || report.ProblemCount > 0 {
			t.Errorf("%s: the journal has %+v, %v", place, report.Problems, err)
		}
	}
	if third := take(t, dir, place, 2); third.Removed != 1 {
		t.Errorf("%s: %d backups were removed, want 1", place, third.Removed)
	}
	all, err := (Location{Place: place, KeyFile: keyFor(t, place)}).List(t.Context())
	if err != nil || len(all) != 2 || all[0].Name != second.Name {
		t.Errorf("%s: there are %+v, %v", place, all, err)
	}
	for _, b := range all {
		conf := RestoreConfig{Place: place, KeyFile: keyFor(t, place), Name: b.Name, Dir: filepath.Join(t.TempDir(), "new")}
		if _, err := Restore(t.Context(), conf); err != nil {
			t.Errorf("%s: after older ones were removed: %v", place, err)
		}
	}
}

// proves P-4: an unusable location or directory is rejected with a hint. Nothing is overwritten, and a damaged backup
// is not restored.
func TestBackupRefusals(t *testing.T) {
	t.Parallel()
	dir, place := dataDir(t), t.TempDir()
	full := t.TempDir()
	write(t, full, "thesis.pdf", "years of work")
	code := func(what string, err error, want entropy.Code) {
		t.Helper()
		if entropy.ErrorCode(err) != want || entropy.AsError(err).Hint == "" {
			t.Errorf("%s: %v, want %s and a hint", what, err, want)
		}
	}
	_, err := Restore(t.Context(), RestoreConfig{Place: place, Dir: filepath.Join(t.TempDir(), "new")})
	code("no backups", err, entropy.CodeNotFound)
	_, err = Take(t.Context(), Config{Dir: dir, Place: filepath.Join(dir, "backups")})
	code("within the data directory", err, entropy.CodeInvalid)
	_, err = Take(t.Context(), Config{Dir: dir, Place: "ftp://host/x"})
	code("an unknown place", err, entropy.CodeInvalid)
	r := take(t, dir, place, 0)
	_, err = Take(t.Context(), Config{Dir: dataDir(t), Place: place})
	code("another cluster's place", err, entropy.CodeConflict)
	_, err = Restore(t.Context(), RestoreConfig{Place: place, Dir: full})
	code("a directory in use", err, entropy.CodeConflict)
	_, err = Restore(t.Context(), RestoreConfig{Place: place, Name: "20200101T000000Z", Dir: filepath.Join(t.TempDir(), "new")})
	code("an unknown backup", err, entropy.CodeNotFound)

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Take(ctx, Config{Dir: dir, Place: place, Now: func() time.Time { return r.At.Add(time.Hour) }}); err == nil {
		t.Error("a backup that broke off says nothing")
	}
	if all, err := (Location{Place: place}).List(t.Context()); err != nil || len(all) != 1 {
		t.Errorf("after a backup that broke off there are %d, %v", len(all), err)
	}
	blobs, err := directory(place).list(t.Context(), blobFolder)
	if err != nil || len(blobs) == 0 {
		t.Fatal(err)
	}
	for b := range blobs {
		damaged, err := os.ReadFile(filepath.Join(place, b))
		if err != nil {
			t.Fatal(err)
		}
		damaged[len(damaged)/2] ^= 1
		write(t, place, b, string(damaged))
	}
	into := filepath.Join(t.TempDir(), "new")
	_, err = Restore(t.Context(), RestoreConfig{Place: place, Dir: into})
	code("a damaged backup", err, entropy.CodeConflict)
	if _, err := os.Stat(into); !os.IsNotExist(err) {
		t.Errorf("half a directory is left: %v", err)
	}
}

// proves P-4: a backup includes files created while it read the databases, follows a symbolic link to a directory, and
// stores content again if the location has lost it.
func TestBackupMissesNothing(t *testing.T) {
	t.Parallel()
	dir, place := filepath.Join(t.TempDir(), "link"), t.TempDir()
	if err := os.Symlink(dataDir(t), dir); err != nil {
		t.Fatal(err)
	}
	take(t, dir, place, 0)
	if err := os.RemoveAll(filepath.Join(place, blobFolder)); err != nil {
		t.Fatal(err)
	}
	if _, err := Take(t.Context(), Config{Dir: dir, Place: place, Progress: func(int64) { write(t, dir, "store/blob/b/late", "result") }}); err != nil {
		t.Fatal(err)
	}
	restored := filepath.Join(t.TempDir(), "new")
	if _, err := Restore(t.Context(), RestoreConfig{Place: place, Dir: restored}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"journal.db", "store/blob/a/large", "store/blob/b/late"} {
		if _, err := os.Stat(filepath.Join(restored, name)); err != nil {
			t.Error(err)
		}
	}
}
