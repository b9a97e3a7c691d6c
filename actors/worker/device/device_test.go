package device

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// machine is a directory of plain files that looks like a machine with GPUs.
type machine struct {
	t    *testing.T
	root string
	env  map[string]string
	Finder
}

func newMachine(t *testing.T, files map[string]string) *machine {
	m := &machine{t: t, root: t.TempDir(), env: map[string]string{}}
	m.Root, m.Path = m.root, filepath.Join(m.root, "bin")
	m.Getenv = func(name string) (string, bool) { v, ok := m.env[name]; return v, ok }
	for name, text := range files {
		m.write(name, text)
	}
	return m
}

func (m *machine) write(name, text string) {
	m.t.Helper()
	name = filepath.Join(m.root, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		m.t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o755); err != nil {
		m.t.Fatal(err)
	}
}

// smi installs a fake nvidia-smi.
func (m *machine) smi(query, list string, code int) {
	m.write("query", query)
	m.write("list", list)
	m.write("bin/nvidia-smi", fmt.Sprintf("#!/bin/sh\n[ \"$1\" = -L ] && exec /bin/cat %[1]s/list\n/bin/cat %[1]s/query; exit %[2]d\n", m.root, code))
}

func (m *machine) find() *Inventory {
	m.t.Helper()
	v, err := m.Find(context.Background())
	if err != nil {
		m.t.Fatal(err)
	}
	return v
}

// show formats an inventory as lines of text.
func show(v *Inventory) string {
	var b strings.Builder
	for _, d := range v.Devices() {
		fmt.Fprintf(&b, "%d %s %s %s %.1f", d.Index, d.UUID, d.Vendor, strings.TrimSpace(d.Model+" "+d.Profile), float64(d.Memory)/1e9)
		if d.Parent != "" {
			b.WriteString(" of " + d.Parent)
		}
		if d.Lost {
			b.WriteString(" lost")
		}
		if d.Fault != "" {
			b.WriteString(": " + d.Fault)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func (m *machine) want(want string) *Inventory {
	m.t.Helper()
	v := m.find()
	if got := show(v); got != strings.TrimLeft(want, "\n") {
		m.t.Errorf("found\n%swant%s", got, want)
	}
	return v
}

func information(model, uuid string) string {
	return "Model: \t\t " + model + "\nIRQ:   \t\t 862\nGPU UUID: \t " + uuid + "\nBus Type: \t PCIe\nDevice Minor: \t 0\nGPU Excluded:\t No\n"
}

func twoModels(t *testing.T) *machine {
	return newMachine(t, map[string]string{
		"proc/driver/nvidia/gpus/0000:01:00.0/information": information("NVIDIA GeForce RTX 3090", "GPU-a"),
		"proc/driver/nvidia/gpus/0000:4f:00.0/information": information("NVIDIA H100 PCIe", "GPU-b"),
		"proc/driver/nvidia/gpus/0000:50:00.0/information": information("NVIDIA H100 PCIe", "GPU-c"),
	})
}

const threeRows = `0, GPU-a, 00000000:01:00.0, 24576, [N/A], [N/A], None, NVIDIA GeForce RTX 3090
1, GPU-b, 00000000:4F:00.0, 81559, Disabled, 0, None, NVIDIA H100 PCIe
`

// proves W-1: NVIDIA GPUs are detected with their model, memory and health, from the driver alone or from nvidia-smi.
// This includes an nvidia-smi that is old, lists fewer GPUs than the driver, or fails.
func TestNVIDIA(t *testing.T) {
	m := twoModels(t)
	m.want(`
0 GPU-a nvidia NVIDIA GeForce RTX 3090 0.0
1 GPU-b nvidia NVIDIA H100 PCIe 0.0
2 GPU-c nvidia NVIDIA H100 PCIe 0.0
`)
	m.smi(threeRows+"2, GPU-c, 00000000:50:00.0, 81559, Disabled, 3, None, NVIDIA H100 PCIe\n", "", 0)
	m.want(`
0 GPU-a nvidia NVIDIA GeForce RTX 3090 25.8
1 GPU-b nvidia NVIDIA H100 PCIe 85.5
2 GPU-c nvidia NVIDIA H100 PCIe 85.5: uncorrectable memory errors since its driver was loaded: 3
`)
	m.smi(threeRows+"2, GPU-c, 00000000:50:00.0, [GPU is lost], [GPU is lost], [GPU is lost], [GPU is lost], [GPU is lost]\n", "", 0)
	m.want(`
0 GPU-a nvidia NVIDIA GeForce RTX 3090 25.8
1 GPU-b nvidia NVIDIA H100 PCIe 85.5
2 GPU-c nvidia NVIDIA H100 PCIe 85.5 lost: nvidia-smi reports: GPU is lost
`)
	m.smi(threeRows+"Unable to determine the device handle for GPU0000:50:00.0: Unknown Error\n", "", 15)
	m.want(`
0 GPU-a nvidia NVIDIA GeForce RTX 3090 25.8
1 GPU-b nvidia NVIDIA H100 PCIe 85.5
2 GPU-c nvidia NVIDIA H100 PCIe 85.5 lost: Unable to determine the device handle for GPU0000:50:00.0: Unknown Error
`)
	m = twoModels(t)
	m.smi(threeRows, "", 0) // nvidia-smi omits the third GPU, as if it were reserved for another user
	m.want(`
0 GPU-a nvidia NVIDIA GeForce RTX 3090 25.8
1 GPU-b nvidia NVIDIA H100 PCIe 85.5
`)
	m.smi("Failed to initialize NVML: Driver/library version mismatch\nNVML library version: 580.65\n", "", 18)
	if v := m.find(); len(v.Devices()) != 3 || !v.Devices()[0].Lost || v.Devices()[0].Fault != "Failed to initialize NVML: Driver/library version mismatch" {
		t.Errorf("after an update of the driver: %s", show(v))
	}
	old := twoModels(t)
	old.write("bin/nvidia-smi", `#!/bin/sh
case "$1" in
*recovery*) echo 'Field "gpu_recovery_action" is not a valid field to query.'; exit 2;;
*mig.mode*) echo 'Field "mig.mode.current" is not a valid field to query.'; exit 2;;
*) echo "0, GPU-a, 00000000:01:00.0, 16160, 0, Tesla V100-SXM2-16GB";;
esac
`)
	old.want("\n0 GPU-a nvidia Tesla V100-SXM2-16GB 16.9\n")
}

// proves J-9: a job's environment selects its GPUs by index in PCI bus order, or by UUID where an index would not work.
// It excludes the GPUs of other jobs, and those hidden from the worker.
func TestGrant(t *testing.T) {
	m := twoModels(t)
	m.smi(threeRows+"2, GPU-c, 00000000:50:00.0, 81559, Disabled, 0, None, NVIDIA H100 PCIe\n", "", 0)
	share := func(uuids ...string) (s []jobs.GPUShare) {
		for _, u := range uuids {
			s = append(s, jobs.GPUShare{UUID: u, Amount: entropy.Unit})
		}
		return s
	}
	check := func(what string, g Grant, want string) {
		t.Helper()
		if got := strings.Join(append(g.Environ, g.Flags...), " "); got != want {
			t.Errorf("%s: %s\nwant %s", what, got, want)
		}
	}
	const order = " CUDA_DEVICE_ORDER=PCI_BUS_ID"
	v := m.find()
	check("two", v.Grant(share("GPU-a", "GPU-c"), false, ""), "CUDA_VISIBLE_DEVICES=0,2"+order+" ENTROPY_GPU_UUIDS=GPU-a,GPU-c")
	check("none", v.Grant(nil, false, ""), "CUDA_VISIBLE_DEVICES="+order)
	check("none, and all are shown", v.Grant(nil, true, ""), "")
	check("by an old control plane", v.Grant([]jobs.GPUShare{{Index: 1}}, false, ""), "CUDA_VISIBLE_DEVICES=1"+order+" ENTROPY_GPU_UUIDS=GPU-b")
	check("one that has gone", v.Grant(share("GPU-x"), false, ""), "CUDA_VISIBLE_DEVICES=GPU-x")
	check("in Docker", v.Grant(share("GPU-b", "GPU-c"), false, "docker"), `CUDA_VISIBLE_DEVICES=0,1`+order+` ENTROPY_GPU_UUIDS=GPU-b,GPU-c --gpus="device=GPU-b,GPU-c"`)
	check("in Podman without a description", v.Grant(share("GPU-b"), false, "podman"), "CUDA_VISIBLE_DEVICES=1"+order+" ENTROPY_GPU_UUIDS=GPU-b")
	m.write("etc/cdi/nvidia.yaml", "kind: nvidia.com/gpu\ndevices:\n- name: \"1\"\n")
	check("in Podman", m.find().Grant(share("GPU-b"), false, "podman"), "CUDA_VISIBLE_DEVICES=0"+order+" ENTROPY_GPU_UUIDS=GPU-b --device=nvidia.com/gpu=1")
	check("told by the owner", (*Inventory)(nil).Grant([]jobs.GPUShare{{Index: 2}, {Index: 3}}, false, ""), "CUDA_VISIBLE_DEVICES=2,3")

	m.env["CUDA_VISIBLE_DEVICES"] = "GPU-a,2"
	v = m.want(`
0 GPU-a nvidia NVIDIA GeForce RTX 3090 25.8
2 GPU-c nvidia NVIDIA H100 PCIe 85.5
`)
	check("hidden from the worker", v.Grant(nil, true, ""), "CUDA_VISIBLE_DEVICES=0,2"+order)
	check("beside a hidden one", v.Grant(share("GPU-c"), true, ""), "CUDA_VISIBLE_DEVICES=2"+order+" ENTROPY_GPU_UUIDS=GPU-c")
	m.env["CUDA_VISIBLE_DEVICES"] = "1"
	if v = m.find(); v.Doubt() == "" {
		t.Error("numbers of several models in CUDA's own order are not doubted")
	}
	m.env["CUDA_VISIBLE_DEVICES"] = ""
	m.want("\n")
	delete(m.env, "CUDA_VISIBLE_DEVICES")
	m.smi(threeRows+"2, GPU-c, 00000000:50:00.0, [GPU is lost], [GPU is lost], [GPU is lost], [GPU is lost], [GPU is lost]\n", "", 0)
	check("beside a lost one", m.find().Grant(share("GPU-b"), false, ""), "CUDA_VISIBLE_DEVICES=GPU-b"+order+" ENTROPY_GPU_UUIDS=GPU-b")
}

// proves J-9: each MIG instance counts as a device, but the GPU that contains them does not.
func TestInstances(t *testing.T) {
	m := twoModels(t)
	m.smi(`0, GPU-a, 00000000:01:00.0, 81920, Enabled, 0, None, NVIDIA A100-SXM4-80GB
1, GPU-b, 00000000:4F:00.0, 81920, Disabled, 0, None, NVIDIA A100-SXM4-80GB
2, GPU-c, 00000000:50:00.0, 81920, Enabled, 0, None, NVIDIA A100-SXM4-80GB
`, `GPU 0: NVIDIA A100-SXM4-80GB (UUID: GPU-a)
  MIG 3g.40gb     Device  0: (UUID: MIG-1)
  MIG 1g.10gb     Device  1: (UUID: MIG-GPU-a/9/0)
GPU 1: NVIDIA A100-SXM4-80GB (UUID: GPU-b)
GPU 2: NVIDIA A100-SXM4-80GB (UUID: GPU-c)
`, 0)
	v := m.want(`
1 GPU-b nvidia NVIDIA A100-SXM4-80GB 85.9
2 GPU-c nvidia NVIDIA A100-SXM4-80GB 85.9 lost: it is in MIG mode and has no instances
3 MIG-1 nvidia NVIDIA A100-SXM4-80GB 3g.40gb 40.0 of GPU-a
4 MIG-GPU-a/9/0 nvidia NVIDIA A100-SXM4-80GB 1g.10gb 10.0 of GPU-a
`)
	g := v.Grant([]jobs.GPUShare{{Index: 3, UUID: "MIG-1"}}, false, "")
	if got := strings.Join(g.Environ, " "); got != "CUDA_VISIBLE_DEVICES=MIG-1 CUDA_DEVICE_ORDER=PCI_BUS_ID ENTROPY_GPU_UUIDS=MIG-1" {
		t.Error(got)
	}
}

// proves W-1, J-9: discrete AMD and Intel GPUs are detected, and integrated GPUs are ignored.
func TestOtherVendors(t *testing.T) {
	node := func(n, location, minor int, id uint64) (string, string) {
		return fmt.Sprintf("sys/class/kfd/kfd/topology/nodes/%d/properties", n),
			fmt.Sprintf("cpu_cores_count 0\nsimd_count 480\ngfx_target_version 90010\ndevice_id 29580\nlocation_id %d\ndomain 0\ndrm_render_minor %d\nunique_id %d\n", location, minor, id)
	}
	files := map[string]string{
		"sys/class/kfd/kfd/topology/nodes/0/properties":        "cpu_cores_count 20\nsimd_count 0\n",
		"sys/bus/pci/devices/0000:13:00.0/gpu_metrics":         "\x80\x00\x02\x04", // an integrated GPU
		"sys/bus/pci/devices/0000:23:00.0/mem_info_vram_total": "68702699520\n",
		"sys/bus/pci/devices/0000:23:00.0/gpu_metrics":         "\x78\x00\x01\x03",
		"sys/bus/pci/devices/0000:23:00.0/revision":            "0x01\n",
		"sys/bus/pci/devices/0000:26:00.0/ras/umc_err_count":   "ue: 2\nce: 7\n",
		"usr/share/libdrm/amdgpu.ids":                          "# List\n1.0.0\n738C,\t02,\tOther\n738C,\t01,\tAMD Instinct MI100\n",
		"usr/share/misc/pci.ids":                               "1002  AMD\n\t56a0  Not this\n8086  Intel Corporation\n\t56a0  DG2 [Arc A770]\n",
		"sys/class/drm/card0/device/vendor":                    "0x8086\n",
		"sys/class/drm/card0/device/device":                    "0x46a6\n",
		"sys/class/drm/card0/device/uevent":                    "DRIVER=i915\nPCI_SLOT_NAME=0000:00:02.0\n",
		"sys/class/drm/card1/device/vendor":                    "0x8086\n",
		"sys/class/drm/card1/device/device":                    "0x56a0\n",
		"sys/class/drm/card1/device/uevent":                    "DRIVER=xe\nPCI_SLOT_NAME=0000:03:00.0\n",
		"sys/class/drm/card1/device/drm/renderD130/dev":        "226:130\n",
		"sys/class/drm/card1-DP-1/device/vendor":               "0x8086\n",
		"sys/class/drm/card1/lmem_total_bytes":                 "17179869184\n",
	}
	for _, n := range []struct {
		n, location, minor int
		id                 uint64
	}{{1, 0x1300, 129, 0}, {2, 0x2300, 128, 7809984429061111111}, {10, 0x2600, 131, 0}} {
		name, text := node(n.n, n.location, n.minor, n.id)
		files[name] = text
	}
	m := newMachine(t, files)
	v := m.want(`
0 GPU-6c62a3758b84fd47 amd AMD Instinct MI100 68.7
1 PCI-0000:26:00.0 amd AMD gfx90a 0.0: uncorrectable memory errors since its driver was loaded: 2
2 PCI-0000:03:00.0 intel Intel DG2 [Arc A770] 17.2
`)
	const order = " ZE_ENABLE_PCI_ID_DEVICE_ORDER=1"
	for _, c := range []struct {
		uuid, runtime, want string
	}{
		{"GPU-6c62a3758b84fd47", "", "ROCR_VISIBLE_DEVICES=1 HIP_VISIBLE_DEVICES=0 ZE_AFFINITY_MASK=999" + order + " ENTROPY_GPU_UUIDS=GPU-6c62a3758b84fd47"},
		{"PCI-0000:03:00.0", "podman", "ROCR_VISIBLE_DEVICES= HIP_VISIBLE_DEVICES= ZE_AFFINITY_MASK=0" + order + " ENTROPY_GPU_UUIDS=PCI-0000:03:00.0 --device=/dev/dri/renderD130 --group-add=keep-groups"},
	} {
		g := v.Grant([]jobs.GPUShare{{UUID: c.uuid}}, false, c.runtime)
		if got := strings.Join(append(g.Environ, g.Flags...), " "); got != c.want {
			t.Errorf("%s\nwant %s", got, c.want)
		}
	}
	m.env["ROCR_VISIBLE_DEVICES"] = "2"
	if got := show(m.find()); !strings.HasPrefix(got, "1 PCI-0000:26:00.0") {
		t.Errorf("ROCR_VISIBLE_DEVICES of the worker shows\n%s", got)
	}
	for roc, hip := range map[string]string{"": "2", "1,2": "1", "2,1": "0"} {
		if m.env["ROCR_VISIBLE_DEVICES"], m.env["HIP_VISIBLE_DEVICES"] = roc, hip; roc == "" {
			delete(m.env, "ROCR_VISIBLE_DEVICES")
		}
		if got := show(m.find()); !strings.HasPrefix(got, "1 PCI-0000:26:00.0") {
			t.Errorf("ROCR_VISIBLE_DEVICES=%s HIP_VISIBLE_DEVICES=%s shows\n%s", roc, hip, got)
		}
	}
}

func TestAGPUThatStopsAnsweringIsLost(t *testing.T) {
	m := newMachine(t, nil) // this machine has no GPU list from the driver
	m.smi(threeRows, "", 0)
	if d := m.find().Unanswered().Devices()[0]; d.Why() != "nvidia-smi does not answer" {
		t.Errorf("while nvidia-smi hangs: %+v", d)
	}
	first, _, _ := strings.Cut(threeRows, "\n")
	for _, second := range []string{"Unable to determine the device handle for GPU0000:4F:00.0: Unknown Error",
		"1, GPU-b, 00000000:4F:00.0, 81559, Disabled, ERR!, None, NVIDIA H100 PCIe"} {
		m.smi(first+"\n"+second+"\n", "", 15)
		if all := m.find().Devices(); len(all) != 2 || all[0].Why() != "" || !all[1].Lost {
			t.Errorf("after %q: %+v", second, all)
		}
	}
}

func TestAGPUThatVanishesIsLostUntilItReturns(t *testing.T) {
	m := twoModels(t)
	m.smi(threeRows, "", 0)
	before := show(m.find())
	_, second, _ := strings.Cut(threeRows, "\n")
	m.smi(second, "", 0)
	m.want(`
0 GPU-a nvidia NVIDIA GeForce RTX 3090 25.8 lost: its driver no longer lists it
1 GPU-b nvidia NVIDIA H100 PCIe 85.5
`)
	m.smi("0"+second[1:], "", 0)
	m.want(`
0 GPU-b nvidia NVIDIA H100 PCIe 85.5
1 GPU-a nvidia NVIDIA GeForce RTX 3090 25.8 lost: its driver no longer lists it
`)
	m.smi(threeRows, "", 0)
	m.want(before)
}
