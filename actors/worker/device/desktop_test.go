package device

import (
	"os"
	"slices"
	"testing"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// proves W-1: a GPU without memory of its own has the host's. One whose memory is only unreadable does not.
func TestUnifiedMemory(t *testing.T) {
	for total, want := range map[string]string{"[N/A]": "128.5", "[Not Supported]": "128.5", "[Insufficient Permissions]": "0.0", "8192": "8.6"} {
		m := newMachine(t, map[string]string{"proc/meminfo": "MemTotal:       125513944 kB\nMemFree: 1 kB\n"})
		m.smi("0, GPU-a, 0000000F:01:00.0, "+total+", [N/A], [N/A], None, NVIDIA GB10\n", "", 0)
		m.want("0 GPU-a nvidia NVIDIA GB10 " + want + "\n")
	}
}

// proves W-1: nvidia-smi is found where WSL and Jetson Linux put it, whatever the worker's PATH.
func TestDriverOutsidePath(t *testing.T) {
	for _, dir := range []string{"usr/lib/wsl/lib", "usr/sbin"} {
		m := newMachine(t, map[string]string{dir + "/nvidia-smi": "#!/bin/sh\necho '0, GPU-a, 00000000:01:00.0, 24564, [N/A], [N/A], None, RTX 4090'\n"})
		m.want("0 GPU-a nvidia RTX 4090 25.8\n")
	}
}

// proves W-1: a GPU job on a Jetson gets the groups of the device files that CUDA opens, and no other job does.
func TestJetsonGroups(t *testing.T) {
	testenv.Root(t, "to set the group of a file")
	const video, render, debug = 44, 104, 999
	m := newMachine(t, nil)
	m.smi("0, 3333, [N/A], [N/A], [N/A], [N/A], [N/A], Orin (nvgpu)\n", "", 0)
	for name, f := range map[string]struct {
		group int
		mode  os.FileMode
	}{"/dev/nvmap": {video, 0o440}, "/dev/dri/renderD128": {render, 0o660}, "/dev/nvgpu/igpu0/dbg": {debug, 0o660}, "/dev/nvidia0": {5, 0o666}} {
		m.write(name, "")
		if os.Chown(m.root+name, 0, f.group) != nil || os.Chmod(m.root+name, f.mode) != nil {
			t.Fatal("cannot set the permissions of", name)
		}
	}
	v := m.find()
	if got := v.Groups([]jobs.GPUShare{{UUID: "3333"}}, false); !slices.Equal(got, []int{video, render}) {
		t.Errorf("a GPU job gets the groups %v", got)
	}
	if got := v.Groups(nil, false); got != nil {
		t.Errorf("a job without a GPU gets the groups %v", got)
	}
}
