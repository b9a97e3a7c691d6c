package main

import (
	"context"
	"os"
	"path/filepath"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/spool"
)

// readSpool returns the assignments in a worker's spool, the file that records its running jobs and unreported results.
// It reads a copy, which may end in a partial write. An incomplete record is ignored, just as after a power cut.
func readSpool(ctx context.Context, file string) (running, finished []entropy.Held, err error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, nil, err
	}
	dir, err := os.MkdirTemp(memory(), "entropy-spool-")
	if err != nil {
		return nil, nil, err
	}
	defer os.RemoveAll(dir)
	copied := filepath.Join(dir, "spool")
	if err := os.WriteFile(copied, b, 0o600); err != nil {
		return nil, nil, err
	}
	s, err := spool.Open(spool.Config{Path: copied})
	if err != nil {
		return nil, nil, err
	}
	defer s.Close()
	held, err := s.Held(ctx)
	for _, h := range held {
		if h.Spooled {
			finished = append(finished, h)
		} else {
			running = append(running, h)
		}
	}
	return running, finished, err
}

// memory returns an in-memory directory, or "" if there is none. Opening a spool on disk would wait for a sync and
// delay the kill.
func memory() string {
	const shm = "/dev/shm"
	if info, err := os.Stat(shm); err == nil && info.IsDir() {
		return shm
	}
	return ""
}

// spoolOf returns the spool file of a worker's machine.
func spoolOf(m *machine) string { return filepath.Join(m.dir, "worker-state", "spool.log") }
