package jobcmd

import "os"

func failInBackground() {}

// inForeground reports whether a terminal is this command's to read from. On Windows
// it always is.
func inForeground(*os.File) bool { return true }
