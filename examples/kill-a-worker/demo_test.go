package main

import (
	"bytes"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/examples/internal/harness"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/leftovers"
	"github.com/entropy-fabric/entropy/internal/testing/program"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// demoVariable makes the test binary run the demo, which saves linking a second program.
const demoVariable = "ENTROPY_TEST_RUN_DEMO"

// TestMain leaves nothing behind, however the tests end.
func TestMain(m *testing.M) {
	if os.Getenv(demoVariable) != "" {
		main()
		return
	}
	os.Exit(leftovers.Run(m))
}

// proves the whole of make demo on a smaller batch: W-4, W-5, P-1, J-4, L-7.
// The program itself fails on any deviation.
func TestTheDemonstration(t *testing.T) {
	testenv.Integration(t)
	bin := t.TempDir()
	program.Compile(t, bin, "./prove")
	var out bytes.Buffer
	demo := exec.Command(os.Args[0], "-prove", filepath.Join(bin, "prove"), "-entropy", program.Entropy(t), "-jobs", "140", "-timeout", await.Within(2*time.Minute).String())
	demo.Stdout, demo.Stderr = &out, &out
	demo.Env = append(demo.Environ(), "TMPDIR="+t.TempDir(), demoVariable+"=1")
	if err := demo.Run(); err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	for _, want := range []string{"jobs that succeeded, each exactly once        140\n", "PROVED"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in the output:\n%s", want, out.String())
		}
	}
}

// The link forwards in both directions. Cutting it breaks open connections and refuses new ones, until it is reconnected.
func TestTheLink(t *testing.T) {
	echo, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer echo.Close()
	go func() {
		for {
			c, err := echo.Accept()
			if err != nil {
				return
			}
			go func() {
				io.Copy(c, c)
				c.Close()
			}()
		}
	}()
	k, err := newLink(echo.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer k.close()
	address := strings.TrimPrefix(k.url(), "http://")
	call := func() (net.Conn, error) {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		c.SetDeadline(time.Now().Add(10 * time.Second))
		c.Write([]byte("x"))
		_, err = io.ReadFull(c, make([]byte, 1))
		return c, err
	}
	c, err := call()
	if err != nil {
		t.Fatalf("nothing comes back: %v", err)
	}
	k.cut()
	if _, err := c.Read(make([]byte, 1)); err == nil {
		t.Error("a connection survives the cut")
	}
	if _, err := call(); err == nil {
		t.Error("a connection is carried over a cut cable")
	}
	k.reconnect()
	if _, err := call(); err != nil {
		t.Errorf("mended, it carries nothing: %v", err)
	}
}

// Killing a machine must kill only its own processes. They are recognized by their command line, working directory,
// environment or parent.
func TestWhatBelongsToAMachine(t *testing.T) {
	all := []harness.Process{
		{PID: 10, Parent: 1, Command: "entropy worker --data /d/lab-1 --token-file /d/join.token"},
		{PID: 11, Parent: 1, Command: "entropy worker --data /d/lab-10"},
		{PID: 12, Parent: 1, Dir: "/d/lab-1/scratch/a"},
		{PID: 13, Parent: 10, Command: "sh -c whatever"},
		{PID: 14, Parent: 13, Command: "sha256sum"},
		{PID: 15, Parent: 1, Environ: "PATH=/bin\x00ENTROPY_ARTIFACT_DIR=/d/lab-1/x\x00"},
		{PID: 16, Parent: 1, Environ: "A=/d/lab-12\x00", Dir: "/d/lab-100"},
	}
	var got []int
	for _, p := range below(all, "/d/lab-1") {
		got = append(got, p.PID)
	}
	want := []int{10, 12, 13, 14, 15}
	if len(got) != len(want) {
		t.Fatalf("took %v, want %v", got, want)
	}
	for i := range want {
		if got[i] != want[i] {
			t.Fatalf("took %v, want %v", got, want)
		}
	}
}
