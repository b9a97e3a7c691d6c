package outbox

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/files/atomicfile"
)

// A cursor is a file of one line: the position and its CRC. It is replaced by a
// rename, so that a crash leaves the old one or the new one.

// readCursor returns the stored position, or the zero position if there is no cursor. For a damaged cursor it returns
// the zero position and an error; events may then be delivered again.
func readCursor(path string) (entropy.Position, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return entropy.Position{}, nil
	}
	if err != nil {
		return entropy.Position{}, fmt.Errorf("read the cursor: %w", err)
	}
	text, sum, _ := strings.Cut(strings.TrimSpace(string(b)), " ")
	pos, err := core.ParsePosition(text)
	if err != nil || sum != checksum(text) {
		return entropy.Position{}, fmt.Errorf("the cursor %s is damaged", path)
	}
	return pos, nil
}

func checksum(text string) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(text))) }

func writeCursor(path string, pos entropy.Position) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("write the cursor: %w", err)
	}
	text := pos.String()
	if err := atomicfile.Write(path, []byte(text+" "+checksum(text)+"\n"), 0o600); err != nil {
		return fmt.Errorf("write the cursor: %w", err)
	}
	return nil
}
