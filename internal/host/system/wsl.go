package system

import (
	"os"
	"path/filepath"
	"slices"
)

// WSLDrivers is where WSL mounts the programs of the Windows GPU driver, such as nvidia-smi.
const WSLDrivers = "/usr/lib/wsl/lib"

// AddWSLDrivers appends [WSLDrivers] to PATH if it exists. WSL does that for a login, but not for a service or under sudo.
func AddWSLDrivers(getenv func(string) string) {
	path := getenv("PATH")
	if _, err := os.Stat(WSLDrivers); err == nil && path != "" && !slices.Contains(filepath.SplitList(path), WSLDrivers) {
		_ = os.Setenv("PATH", path+":"+WSLDrivers) // the name and the value are valid
	}
}
