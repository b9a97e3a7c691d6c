package fabric_test

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/persistence/backup"
)

// modelBackup is a backup that reported success.
type modelBackup struct {
	jobs    modelJobs // the jobs that the backup must contain
	flipped bool      // a byte in the backup location was corrupted after this backup was made
}

// startBackups starts a backup for each context. The returned function waits for them, and records those that reported success.
func (m *model) startBackups(contexts ...context.Context) (wait func()) {
	var running sync.WaitGroup
	jobs, names := maps.Clone(m.jobs), make([]string, len(contexts))
	for i, ctx := range contexts {
		running.Go(func() {
			r, err := fabric.Backup(ctx, fabric.BackupRequest{Dir: m.dir, Place: m.place, KeyFile: m.keyFile, Keep: 2})
			if m.t.Log("backup", r.Name, err); err == nil {
				names[i] = r.Name
			}
		})
	}
	return func() {
		running.Wait()
		for _, name := range names {
			if name != "" {
				m.backups[name] = &modelBackup{jobs: jobs}
			}
		}
	}
}

// backUp makes one backup, two at once, or one that is canceled halfway.
func (m *model) backUp() {
	ctx, before := m.t.Context(), len(m.backups)
	switch m.rand.IntN(3) {
	case 0:
		m.startBackups(m.fuse(m.rand.IntN(64 << m.rand.IntN(5))))()
		m.checkBackups()
		return
	case 1:
		m.startBackups(ctx, ctx)()
	default:
		m.startBackups(ctx)()
	}
	if len(m.backups) == before {
		m.t.Fatal("no backup succeeded")
	}
	m.checkBackups()
}

// stored lists the files in a folder of the backup location, except those that are only partly written.
func (m *model) stored(folder string) []string {
	if m.s3 != nil {
		return m.s3.List("entropy/" + folder + "/")
	}
	if folder == "blob" {
		folder += "/*"
	}
	files, err := filepath.Glob(filepath.Join(m.place, folder, "[^.]*"))
	m.must(err)
	return files
}

// flipByte corrupts one byte in a random backup's data or in its list of files.
func (m *model) flipByte() {
	if len(m.backups) == 0 {
		return
	}
	files := append(m.stored("blob"), m.stored("list")...)
	which, where := m.rand.Float64(), m.rand.Float64() // always draw two random numbers, regardless of the number of files
	path := files[int(which*float64(len(files)))]
	m.t.Log("flip a byte of", path)
	flipped := func(b []byte, err error) []byte {
		m.must(err)
		b[int(where*float64(len(b)))] ^= 0xff
		return b
	}
	if m.s3 != nil {
		m.must(m.s3.Put(m.t.Context(), path, flipped(m.s3.Get(m.t.Context(), path))))
	} else {
		m.must(os.Chmod(path, 0o600))
		m.must(os.WriteFile(path, flipped(os.ReadFile(path)), 0o600))
	}
	for _, b := range m.backups {
		b.flipped = true
	}
	m.checkBackups()
}

// checkBackups restores each remaining backup that reported success, and compares its jobs with the model. It skips
// backups that backup.Scrub finds damaged, provided that the test caused the damage.
func (m *model) checkBackups() {
	if len(m.backups) == 0 {
		return
	}
	ctx := m.t.Context()
	scrub, err := backup.Scrub(ctx, backup.ScrubConfig{Place: m.place, KeyFile: m.keyFile})
	m.must(err)
	listed, err := backup.Location{Place: m.place, KeyFile: m.keyFile}.List(ctx)
	m.must(err)
	listed = slices.DeleteFunc(listed, func(i backup.Info) bool { return m.backups[i.Name] == nil })
	if len(listed) == 0 {
		m.t.Fatal("all backups that reported success are gone")
	}
	for _, info := range listed {
		b := m.backups[info.Name]
		if slices.ContainsFunc(scrub.Damaged, func(d backup.DamagedBackup) bool { return d.Name == info.Name }) {
			if !b.flipped {
				m.t.Fatalf("backup %s reported success and is damaged", info.Name)
			}
			continue
		}
		dir := m.t.TempDir()
		_, err := fabric.Restore(ctx, fabric.RestoreConfig{Place: m.place, KeyFile: m.keyFile, Name: info.Name, Dir: dir})
		m.must(err)
		func() {
			c := m.open(dir)
			defer c.Close()
			m.check(c, maps.Clone(b.jobs))
		}()
		m.must(os.RemoveAll(dir))
	}
}
