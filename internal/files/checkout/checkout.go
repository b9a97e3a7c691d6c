// Package checkout describes the Git commit that a directory has checked out.
package checkout

import (
	"context"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// State is a parsed description.
type State struct {
	Tag      string // the nearest tag with a digit, or ""
	Distance int    // the number of commits since Tag, or of all commits if there is none
	Commit   string // the full hash
	Dirty    bool   // tracked files have uncommitted changes
}

var description = lazyregexp.New(`^(?:([\w.+/@!-]{1,128})-)?(\d{1,9})-g([0-9a-f]{40,64})(-dirty)?$`)

// Parse reads a result of [Describe], and reports whether it is one.
func Parse(text string) (State, bool) {
	m := description().FindStringSubmatch(text)
	if m == nil {
		return State{}, false
	}
	distance, _ := strconv.Atoi(m[2]) // cannot fail: it has at most nine digits
	return State{Tag: m[1], Distance: distance, Commit: m[3], Dirty: m[4] != ""}, true
}

// timeout limits how long Git can delay a submission.
const timeout = 10 * time.Second

// Describe returns the state of dir's checkout as [TAG-]DISTANCE-gCOMMIT[-dirty]. It returns "" if Git is missing or
// fails, or if the current commit has no file in dir. It writes nothing to the repository.
func Describe(ctx context.Context, dir string) string {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	git := func(args ...string) (string, bool) {
		cmd := exec.CommandContext(ctx, "git", append([]string{"--no-optional-locks", "-c", "core.fsmonitor="}, args...)...) // fsmonitor would run a program
		cmd.Dir, cmd.WaitDelay = dir, time.Second
		out, err := cmd.Output()
		return strings.TrimSpace(string(out)), err == nil
	}
	hashes, ok := git("rev-parse", "HEAD", "HEAD:./")
	if !ok {
		return ""
	}
	commit, _, _ := strings.Cut(hashes, "\n")
	text, _ := git("describe", "--tags", "--long", "--abbrev=64", "--match", "*[0-9]*", commit)
	if !description().MatchString(text) {
		count, _ := git("rev-list", "--count", commit)
		text = count + "-g" + commit
	}
	switch changes, ok := git("status", "--porcelain", "--untracked-files=no"); {
	case !ok || !description().MatchString(text):
		return ""
	case changes != "":
		return text + "-dirty"
	}
	return text
}
