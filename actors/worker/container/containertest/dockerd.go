package containertest

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/actors/worker/container"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// startDaemon runs a private dockerd until the test ends, and returns its address. The daemon
// has its own containerd and its own store, and leaves the machine's network as it is.
func startDaemon(t testing.TB) string {
	t.Helper()
	testenv.Root(t, "start a docker daemon")
	containerd, dockerd := testenv.Program(t, "containerd"), testenv.Program(t, "dockerd", "/usr/sbin/dockerd")
	dir, err := os.MkdirTemp("", "docker") // the paths below t.TempDir are too long for sockets
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = syscall.Unmount(dir+"/run/netns/default", syscall.MNT_DETACH) // dockerd leaves this mounted if a container ran
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	mustWrite(t, dir+"/containerd.toml", fmt.Sprintf(
		"version = 2\ndisabled_plugins = [%q, %q]\n", "io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"))
	mustWrite(t, dir+"/daemon.json", "{}")
	socket, host := dir+"/containerd.sock", "unix://"+dir+"/docker.sock"
	serve(t, func() bool { _, err := os.Stat(socket); return err == nil },
		containerd, "--config", dir+"/containerd.toml", "--root", dir+"/containerd", "--state", dir+"/state", "--address", socket)
	serve(t, func() bool { _, err := command(container.Docker, "--host", host, "version"); return err == nil },
		dockerd, "--config-file", dir+"/daemon.json", "--host", host, "--containerd", socket,
		"--data-root", dir+"/data", "--exec-root", dir+"/run", "--pidfile", dir+"/pid", "--storage-driver", "vfs",
		"--bridge", "none", "--iptables=false", "--ip-forward=false", "--ip-masq=false")
	return host
}

// serve runs a server until the test ends, and waits until it is ready.
func serve(t testing.TB, ready func() bool, program string, args ...string) {
	t.Helper()
	server := exec.Command(program, args...)
	server.Stdout, server.Stderr = t.Output(), t.Output()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() {
		_ = server.Wait() // if the server failed, its output says why
		close(exited)
	}()
	t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGTERM)
		await.Value(t, program+" exits", exited)
	})
	await.Until(t, program+" is ready", func() bool {
		select {
		case <-exited:
			testenv.Missing(t, "%s does not start on this machine: %s", program, server.ProcessState)
		default:
		}
		return ready()
	})
}
