package checkpoint

import "os"

// written always reports false, because macOS cannot report whether a file is open for writing. A file that
// changes while it is read is still detected.
func written(*os.File) bool { return false }
