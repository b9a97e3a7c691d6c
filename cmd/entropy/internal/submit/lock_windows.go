package submit

import "os"

// lockFile does nothing: only jobs need it, and no worker runs on Windows.
func lockFile(*os.File) error { return nil }
