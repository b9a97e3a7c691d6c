package differs

import (
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy/internal/files/cachefile"
	"github.com/entropy-fabric/entropy/internal/files/tree"
)

// keptFor is how long the differences of a copy are kept.
const keptFor = 60 * 24 * time.Hour

// Copy identifies a shipped directory. Its differences are saved in the user's cache and not with the job, because even
// the names of omitted files must not leave the user's machine.
type Copy struct {
	Dir     string // as in entropy.Here
	Project string // the hash of the shipped tree
}

// Save records the differences that concern one command or, if command is nil, every job that runs in the copy.
func (c Copy) Save(command, clauses []string) error {
	file, err := c.file(command)
	if len(clauses) == 0 {
		_ = os.Remove(file) // it rarely exists
		return nil
	}
	if err != nil {
		return err
	}
	text, _ := json.Marshal(clauses) // strings always encode
	return cachefile.Write(file, text, keptFor)
}

// load returns what Save has recorded on this machine.
func (c Copy) load(command []string) (clauses []string) {
	file, _ := c.file(command)
	if text, err := os.ReadFile(file); err == nil {
		_ = json.Unmarshal(text, &clauses) // Save writes whole files
	}
	return clauses
}

func (c Copy) file(command []string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	key, _ := json.Marshal(append([]string{c.Dir, c.Project}, command...)) // strings always encode
	return filepath.Join(cache, "entropy", "differences", tree.Sum(key)[:32]), nil
}
