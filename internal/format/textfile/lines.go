package textfile

import (
	"bufio"
	"errors"
	"fmt"
)

// ScanError returns the error of a scanner of lines. If a line was longer than the scanner's
// limit in bytes, the error says so.
func ScanError(lines *bufio.Scanner, limit int) error {
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("a line is longer than %d bytes", limit)
	}
	return lines.Err()
}
