package batch

import (
	"bufio"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/host/propagate"
)

// Command returns the command line and the environment that run the script, given the result of [Job.Environment].
// Its errors are the worker's fault.
func (j *Job) Command(env []string) (argv, environ []string, err error) {
	spec := &j.Assignment.Spec
	argv = append([]string{filepath.Join(j.Inputs, spec.Command[0])}, spec.Command[1:]...)
	if len(j.steps.Nodes) > 1 {
		if err := j.As.Do(func() error { return j.steps.RecordEnvironment(env) }); err != nil {
			return nil, nil, err
		}
	}
	var settings []string
	if mask, differs := j.umask(); differs {
		settings = append(settings, fmt.Sprintf("%s=%04o", propagate.Umask, mask))
	}
	if limit, ok := propagate.StackOf(spec.Batch.Variables); ok {
		if _, usual, known := j.Inherited(); !known || usual != limit {
			settings = append(settings, fmt.Sprintf("%s=%d", propagate.Stack, limit))
		}
	}
	if len(settings) > 0 { // most jobs can skip this extra exec
		argv, env = j.steps.Propagating(argv), append(env, settings...)
	}
	return argv, env, nil
}

// umask returns the job's umask if it may differ from the worker's, and otherwise 0.
//
// The job normally gets the submitter's umask. The exception is an account of Entropy's that runs in the submitter's directory: the
// submitter uses another account, so the job's files are made as writable as the directory.
func (j *Job) umask() (mask fs.FileMode, differs bool) {
	if (j.As.Own || j.As.Allotted) && !j.InCopy {
		info, err := os.Stat(j.Workdir)
		if err != nil {
			return 0, false
		}
		return 0o022 &^ info.Mode().Perm(), true
	}
	own, ok := propagate.UmaskOf(j.Assignment.Spec.Batch.Variables)
	if usual, _, known := j.Inherited(); !ok || known && usual == own {
		return 0, false
	}
	return fs.FileMode(own), true
}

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
func (j *Job) prepareLogin() error {
	f, err := jobfs.Open(filepath.Join(j.Inputs, j.Assignment.Spec.Command[0]))
	if err != nil {
		return nil //nolint:nilerr // starting the script reports it
	}
	defer f.Close()
	line, _ := bufio.NewReader(f).ReadSlice('\n') // the buffer is larger than the kernel's limit for a #! line
	j.login = strings.Contains(string(line), "bash") && slices.ContainsFunc(strings.Fields(string(line)), func(word string) bool {
		return word == "--login" || strings.HasPrefix(word, "-") && !strings.HasPrefix(word, "--") && strings.Contains(word, "l")
	})
	if !j.login {
		return nil
	}
	return os.WriteFile(j.steps.Dir+"/"+loginFile, []byte(loginScript), 0o600)
}
