package snapshot

import "io/fs"

func identify(s *stamp, local string, _ fs.FileInfo) { s.name = local }
