package supervisor

import (
	"bufio"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A script that starts with "#!/bin/bash -l" reads /etc/profile, which resets PATH. Bash then sources the file named by
// BASH_ENV. That variable is pointed at loginScript, which puts the directory with the job's srun back at the front of
// PATH.
const (
	loginFile   = "login.bash"
	loginScript = `PATH=$ENTROPY_BATCH/bin:$PATH
BASH_ENV=$ENTROPY_BASH_ENV
unset ENTROPY_BASH_ENV
if [ -n "$BASH_ENV" ]; then . "$BASH_ENV"; else unset BASH_ENV; fi
`
)

// prepareLogin writes loginFile if the script uses a login shell. Call it with the job's permissions.
func (r *run) prepareLogin(b *batch) error {
	f, err := os.Open(filepath.Join(r.dir.Inputs(), r.item.Assignment.Spec.Command[0]))
	if err != nil {
		return nil //nolint:nilerr // starting the script reports it
	}
	defer f.Close()
	line, _ := bufio.NewReader(f).ReadSlice('\n') // the buffer is larger than the kernel's limit for a #! line
	b.login = strings.Contains(string(line), "bash") && slices.ContainsFunc(strings.Fields(string(line)), func(word string) bool {
		return word == "--login" || strings.HasPrefix(word, "-") && !strings.HasPrefix(word, "--") && strings.Contains(word, "l")
	})
	if !b.login {
		return nil
	}
	return os.WriteFile(b.job.Dir+"/"+loginFile, []byte(loginScript), 0o600)
}
