package servicecmd

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// versionTimeout bounds the wait for the installed program to print its version.
const versionTimeout = 30 * time.Second

// checkDowngrade returns an error if the installed program is of a newer release than this one. A program that is missing
// or reports no version may be replaced.
func (m *machine) checkDowngrade(ctx context.Context, installed string) error {
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	out, _ := exec.CommandContext(ctx, installed, "version", "-o", "json").Output()
	var theirs struct{ Version string }
	if json.Unmarshal(out, &theirs) == nil && isOlder(m.app.Version, theirs.Version) {
		return entropy.Errorf(entropy.CodeConflict, "this program is version %s, but the installed %s is newer (%s), so nothing was replaced",
			m.app.Version, installed, cli.Printable(theirs.Version)).
			WithHint("repeat the command with %s; to go back on purpose, follow \"Roll back\" in docs/operations/upgrading.md", installed)
	}
	return nil
}

// isOlder reports whether version a precedes version b. A prerelease precedes its release, but the prereleases of one
// release are not ordered, and neither are versions of an unknown form.
func isOlder(a, b string) bool {
	x, y := releaseOrder(a), releaseOrder(b)
	return x != nil && y != nil && slices.Compare(x, y) < 0
}

// releaseOrder returns a version's sort key, or nil if the version does not start with three numbers.
func releaseOrder(version string) []int {
	key := []int{0, 0, 0, 1}
	version, _, _ = strings.Cut(version, "+")
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &key[0], &key[1], &key[2]); err != nil {
		return nil
	}
	if strings.Contains(version, "-") {
		key[3] = 0
	}
	return key
}
