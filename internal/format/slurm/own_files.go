package slurm

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// OldSuffix is appended to the name of an existing output file, so that a new job with the same job number does not
// overwrite it.
const OldSuffix = ".old"

// NamesOneJob reports whether a file name pattern gives each job, or each member of an array, its own file.
func NamesOneJob(pattern string, array bool) bool {
	has := map[string]bool{}
	for _, m := range replacement().FindAllStringSubmatch(pattern, -1) {
		has[m[2]] = true
	}
	return !strings.Contains(pattern, `\`) && (has["j"] || has["J"] || has["A"] && (has["a"] || !array))
}

// KeepOld renames an output file left by an earlier job, and returns a message for the user, or "" if there was
// nothing to keep.
func KeepOld(name string) (note string, err error) {
	if info, err := os.Lstat(name); err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return "", nil //nolint:nilerr // opening the file reports it
	}
	kept := name
	for ; err == nil; _, err = os.Lstat(kept) {
		kept += OldSuffix
	}
	if err := os.Rename(name, kept); os.IsNotExist(err) { // another step has already renamed it
		return "", nil
	} else if err != nil {
		return "", fmt.Errorf("the job's output would overwrite that of an earlier job of the same number: %w", err)
	}
	return fmt.Sprintf("%s was from an earlier job of the same number, and is now %s", filepath.Base(name), filepath.Base(kept)), nil
}

// MayName reports whether a file name pattern gives some job the file with this name.
func MayName(pattern, name string) bool {
	ok, _ := path.Match(path.Clean(replacement().ReplaceAllString(pattern, "*")), name) // a malformed pattern matches nothing
	return ok
}
