//go:build !linux && !darwin

package dirid

import (
	"os"

	"github.com/entropy-fabric/entropy"
)

func identify(d *entropy.Directory) error {
	_, err := os.Stat(d.Path)
	return err
}
