package tree

import (
	"strings"

	"github.com/entropy-fabric/entropy/api/core"
)

const partPrefix = ".part-"

// PartName returns the name of an unfinished download.
func PartName(sum string) string { return partPrefix + sum }

// IsPartName reports whether a file name is that of an unfinished download, which is never uploaded.
func IsPartName(name string) bool {
	sum, ok := strings.CutPrefix(name, partPrefix)
	return ok && core.ValidSHA256(sum)
}
