package leftovers

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// TestMain lets the test binary also act as the program that is killed, and as that program's guard.
func TestMain(m *testing.M) {
	Main()
	if os.Getenv("LEFTOVERS_TEST_PART") == "run" {
		playRun()
	}
	os.Exit(m.Run())
}

// playRun simulates a test run: it starts a process in a new session with a separate environment, and then waits to be killed.
func playRun() {
	dir, err := Guard("et")
	if err != nil {
		panic(err)
	}
	left := exec.Command("sleep", "600")
	left.Env, left.SysProcAttr = []string{"WORK=" + dir}, &syscall.SysProcAttr{Setsid: true}
	if err := left.Start(); err != nil {
		panic(err)
	}
	fmt.Println(dir, left.Process.Pid)
	select {}
}

func TestAKilledRunLeavesNothing(t *testing.T) {
	run := exec.Command(os.Args[0])
	run.Env = []string{"LEFTOVERS_TEST_PART=run", "PATH=" + os.Getenv("PATH"), "TMPDIR=" + t.TempDir()}
	out, err := run.StdoutPipe()
	if err == nil {
		err = run.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	var dir string
	var pid int
	if _, err := fmt.Fscan(bufio.NewReader(out), &dir, &pid); err != nil {
		t.Fatal(err)
	}
	if err := run.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = run.Wait() // the error only reports the kill
	await.Until(t, "its directory and its process are gone", func() bool {
		_, err := os.Stat(dir)
		state, _ := os.ReadFile(filepath.Join("/proc", fmt.Sprint(pid), "stat"))
		return os.IsNotExist(err) && (len(state) == 0 || strings.Contains(string(state), ") Z "))
	})
}
