package journeys

import (
	"bytes"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/entropy-fabric/entropy/internal/host/terminal"
	"github.com/entropy-fabric/entropy/internal/testing/await"
)

const prompt = "Type numbers, all or none:"

// erased matches the text of a progress bar, which the user no longer sees.
var erased = regexp.MustCompile(".*\x1b\\[K")

// typed runs a command as a shell does when a user types it, and gives one answer to each prompt. The command must use
// up the answers. What the terminal showed becomes stdout.
func typed(ts *testscript.TestScript, negated bool, args []string) {
	at := slices.Index(args, "--")
	if at < 0 || at == len(args)-1 {
		ts.Fatalf("usage: typed [ANSWER...] -- COMMAND...")
	}
	ts.Check(ts.Exec("sh", "-c", `env -0 > "$WORK/.typed-env"`))
	cmd := exec.Command("/bin/sh", append([]string{"-c", `exec "$@"`, "sh"}, args[at+1:]...)...)
	cmd.Dir, cmd.Env = ts.MkAbs("."), strings.Split(strings.TrimSuffix(ts.ReadFile(ts.Getenv("WORK")+"/.typed-env"), "\x00"), "\x00")
	person, theirs, err := terminal.Open(50, 200)
	ts.Check(err)
	defer person.Close()
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = theirs, theirs, theirs, &syscall.SysProcAttr{Setsid: true, Setctty: true}
	err = cmd.Start()
	theirs.Close()
	ts.Check(err)
	defer time.AfterFunc(await.Within(await.Limit), func() { _ = cmd.Process.Kill() }).Stop()

	var screen []byte
	prompts := 0
	for buf := make([]byte, 4096); err == nil; { // the read fails once the command has exited
		var n int
		n, err = person.Read(buf)
		for screen = append(screen, buf[:n]...); prompts < bytes.Count(screen, []byte(prompt)); prompts++ {
			fmt.Fprintln(person, append(args[:at:at], "")[min(prompts, at)])
		}
	}
	err = cmd.Wait()
	_, _ = ts.Stdout().Write(erased.ReplaceAll(bytes.ReplaceAll(screen, []byte("\r\n"), []byte("\n")), nil))
	switch {
	case prompts != at:
		ts.Fatalf("the command prompted %d times, want %d:\n%s", prompts, at, screen)
	case (err != nil) != negated:
		ts.Fatalf("the command ended with %v:\n%s", err, screen)
	}
}
