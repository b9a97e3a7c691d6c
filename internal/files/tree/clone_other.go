//go:build !darwin

package tree

// clone reports false. On Linux, an ordinary copy already shares its blocks where the file system allows it.
func clone(_, _ string) bool { return false }
