package supervisor

import (
	"os"
	"strconv"
	"strings"
)

// caughtSignals returns the signals for which a process has handlers; none if it has exited.
func caughtSignals(pid int) signalSet {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(b)) {
		if mask, ok := strings.CutPrefix(line, "SigCgt:"); ok {
			if set, err := strconv.ParseUint(strings.TrimSpace(mask), 16, 64); err == nil {
				return signalSet(set)
			}
		}
	}
	return 0
}
