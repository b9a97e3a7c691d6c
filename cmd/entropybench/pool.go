package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/fabric"
)

// pool runs pool.py against a worker with one slot for each CPU. It needs the repository's
// root as its working directory.
func pool(ctx context.Context, b *bench) error {
	dir := filepath.Join(b.dir, "pool")
	return withProcesses(ctx, dir, runtime.NumCPU(), func(c *entropy.Client) error {
		script := exec.CommandContext(ctx, b.python, "-B", "cmd/entropybench/pool.py")
		script.Env = append(os.Environ(), "PYTHONPATH=clients/python", "ENTROPY_SERVER="+c.Server(), "ENTROPY_TOKEN=",
			"ENTROPY_TOKEN_FILE="+filepath.Join(dir, fabric.AdminTokenFile))
		script.Stdout, script.Stderr = os.Stdout, os.Stderr
		return script.Run()
	})
}
