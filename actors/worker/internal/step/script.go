package step

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/entropy-fabric/entropy/internal/host/propagate"
)

// scriptArgument makes srun exec the job's script.
const scriptArgument = "--batch-script"

// Propagating wraps argv in a command that first applies the umask and stack limit from the environment; see package
// propagate. The wrapper cannot be /bin/sh, because dash drops exported shell functions such as "module".
func (j *Job) Propagating(argv []string) []string {
	return append([]string{j.Bin() + "/srun", scriptArgument}, argv...)
}

// becomeScript execs the script. It returns only on failure, with the exit code that a shell would use.
func becomeScript(argv []string) (int, error) {
	env := envMap(os.Environ())
	applySettings(env)
	err := syscall.Exec(argv[0], argv, envList(env))
	if errors.Is(err, syscall.ENOENT) {
		return 127, errors.New("the interpreter in the script's #! line is not installed on this worker")
	}
	return 126, fmt.Errorf("execute the script: %w", err)
}

// applySettings removes the umask and stack limit variables from env, and applies them to this process.
func applySettings(env map[string]string) {
	if err := propagate.Apply(env); err != nil {
		warnf("%s: %v", env["SLURMD_NODENAME"], err)
	}
}

func envMap(list []string) map[string]string {
	env := make(map[string]string, len(list))
	for _, entry := range list {
		name, value, _ := strings.Cut(entry, "=")
		env[name] = value
	}
	return env
}

func envList(env map[string]string) (list []string) {
	for name, value := range env {
		list = append(list, name+"="+value)
	}
	return list
}
