// Package smallfile reads user-specified files that must fit in memory, such as certificates and lists. It limits their
// size, because the user may name a device or a pipe that never ends.
package smallfile

import (
	"fmt"
	"io"
	"os"
)

const maxSize = 16 << 20

// Read is like [os.ReadFile], but refuses a file of more than 16 MiB.
func Read(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxSize+1))
	if len(b) > maxSize {
		return nil, fmt.Errorf("%s is larger than %d MiB", name, maxSize>>20)
	}
	return b, err
}
