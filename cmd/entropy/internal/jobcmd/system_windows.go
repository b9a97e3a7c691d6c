package jobcmd

import "os"

func failInBackground() {}

// inForeground reports whether a terminal is this command's to read from. On Windows
// it always is.
func inForeground(*os.File) bool { return true }

// lockFile does nothing: only jobs need it, and no worker runs on Windows.
func lockFile(*os.File) error { return nil }
