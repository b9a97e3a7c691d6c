//go:build linux && cgo

package servercmd

import "github.com/spf13/pflag"

// backupKeyVar registers the flag that names the key of an encrypted backup location.
func backupKeyVar(s *pflag.FlagSet, file *string) {
	s.StringVar(file, "backup-key-file", "", "`FILE` with the key that encrypts the backups; create one with entropy backup keygen")
}
