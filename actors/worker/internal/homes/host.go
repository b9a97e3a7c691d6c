package homes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// lookupTimeout is the timeout for a lookup in a network user database.
const lookupTimeout = 10 * time.Second

// host locates the user databases of this machine.
type host struct{ etc, getent string }

// holder describes the entry that has the given ID or name, or returns "" if there is none. An entry that has both
// describes the account itself.
func (h host) holder(id int, name string) (string, error) {
	number := strconv.Itoa(id)
	for _, database := range []string{"passwd", "group"} {
		list, err := h.lookUp(database, number, name)
		if err != nil {
			return "", err
		}
		for line := range strings.Lines(list) {
			if f := strings.Split(line, ":"); len(f) > 3 && (f[0] == name) != (f[2] == number) {
				return fmt.Sprintf("the %s entry %s", database, f[0]), nil
			}
		}
	}
	for _, file := range []string{"subuid", "subgid"} {
		list, err := h.read(file)
		if err != nil {
			return "", err
		}
		for line := range strings.Lines(list) {
			var first, count int64
			owner, ids, _ := strings.Cut(line, ":")
			if _, err := fmt.Sscanf(ids, "%d:%d", &first, &count); err == nil && !strings.HasPrefix(owner, "#") && first <= int64(id) && int64(id) < first+count {
				return fmt.Sprintf("the %s entry %s", file, owner), nil
			}
		}
	}
	return "", nil
}

// lookUp returns lines of a database that include all entries for the keys.
func (h host) lookUp(database string, keys ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, h.getent, append([]string{database}, keys...)...).Output()
	if errors.Is(err, exec.ErrNotFound) {
		return h.read(database)
	}
	const keyNotFound = 2
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != keyNotFound) {
		return "", fmt.Errorf("getent %s: %w", database, err)
	}
	return string(out), nil
}

func (h host) read(name string) (string, error) {
	text, err := os.ReadFile(filepath.Join(h.etc, name))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return string(text), err
}
