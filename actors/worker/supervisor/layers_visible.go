package supervisor

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	filetree "github.com/entropy-fabric/entropy/internal/files/tree"
)

// If the supervisor has a private mount namespace, as systemd's Protect* settings give it, other processes find an empty
// directory in the place of an overlay.

// initProcess has the host's mount namespace, from which each new agent gets its mounts.
const initProcess = "/proc/1"

// sees reports whether a process, given by its directory in /proc, sees the overlay that is mounted at dir.
func sees(process, dir string) bool {
	var st unix.Stat_t
	mounts, err := os.ReadFile(process + "/mountinfo")
	if err != nil || unix.Stat(dir, &st) != nil {
		return false
	}
	device := uint64(st.Dev) //nolint:unconvert // its type depends on the platform
	return bytes.Contains(mounts, fmt.Appendf(nil, " %d:%d / ", unix.Major(device), unix.Minor(device)))
}

// runtimeSees reports whether the process that starts a runtime's containers sees the overlay that is mounted at dir.
func runtimeSees(rt *container.Runtime, dir string) bool {
	if rt.Kind == container.Podman { // it has no daemon, unless these variables name one
		return os.Getenv("CONTAINER_HOST")+os.Getenv("CONTAINER_CONNECTION") == ""
	}
	daemon := "dockerd"
	if rt.Kind == container.Nerdctl {
		daemon = "containerd"
	}
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	return slices.ContainsFunc(processes, func(process string) bool {
		status, _ := os.ReadFile(process + "/status") // the process may have exited
		return bytes.HasPrefix(status, []byte("Name:\t"+daemon+"\n")) && bytes.Contains(status, []byte("\nUid:\t0\t")) && sees(process, dir)
	})
}

// tryMount mounts an empty layer as it would for a job, and returns the values of Trial.Mounts and Trial.MountError.
func (e *Engine) tryMount() (mounts, why string) {
	const nobody = 65534
	id, uid := entropy.NewID(), 0
	if e.jobs != "" { // jobs run under other accounts
		uid = nobody
	}
	d, layer := e.root.Dir(entropy.AssignmentID(id)), workspace.Layer(filepath.Join(e.parent.state, "trial-"+id))
	defer func() { _ = errors.Join(d.Remove(), os.RemoveAll(string(layer))) }() // both hold no data
	err := errors.Join(d.Make(), os.MkdirAll(layer.Files(), 0o700), os.WriteFile(layer.ManifestFile(), new(filetree.Manifest).Encode(), 0o600))
	if err == nil {
		err = e.mount(d, &workspace.Plan{Project: layer, MountWorkdir: true}, uid, uid)
	}
	switch {
	case err != nil:
		return "none", err.Error()
	case sees(initProcess, d.Path()):
		return "shared", ""
	}
	return "private", ""
}
