package supervisor

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/actors/worker/internal/exported"
	"github.com/entropy-fabric/entropy/actors/worker/workspace"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/files/jobfs"
	"github.com/entropy-fabric/entropy/internal/files/recipe"
	"github.com/entropy-fabric/entropy/internal/format/shell"
)

// activate does what "conda activate" does: it sets the environment's variables, and then runs its activation scripts.
// The scripts run again for each job, because they may use the job's directories and variables.
func (s *setup) activate(c *jobs.Completion, log *workspace.Log) error {
	dir := s.place.plan.Setup.Environment.Dir()
	var scripts []string
	err := s.item.As.Do(func() error {
		scripts = filesIn(dir, recipe.Activation, "etc/conda/activate.d/*.sh")
		variables, err := condaVariables(dir)
		s.addVariables(variables)
		return err
	})
	if err != nil {
		return failActivation(c, err)
	}
	if len(scripts) == 0 {
		return nil
	}
	before, after := s.place.temp+"/.entropy-before", s.place.temp+"/.entropy-after"
	lines := []string{`export CONDA_PREFIX="$ENTROPY_ENV_DIR"`, "/usr/bin/env -0 > " + shell.Words(before)}
	for _, name := range scripts {
		lines = append(lines, shell.Words(".", name)) // conda too ignores the status of a script's last command
	}
	script := strings.Join(append(lines, "/usr/bin/env -0 > "+shell.Words(after)), "\n")
	result := *c
	if err := s.runScript(&result, log, `exec "$(command -v bash || echo /bin/sh)" -c `+shell.Words(script), s.item.Assignment.Spec.Cwd); err != nil {
		return err
	}
	if result.Outcome != jobs.OutcomeSucceeded {
		*c = result
		c.Message = cut("its environment was not activated: " + result.Message + "; the job's standard error has the scripts' output")
		return errSetupFailed
	}
	err = s.item.As.Do(func() error {
		old, oldErr := takeVariables(before)
		changed, err := takeVariables(after)
		maps.DeleteFunc(changed, func(name, value string) bool { was, ok := old[name]; return ok && was == value })
		s.addVariables(changed)
		return cmp.Or(oldErr, err)
	})
	if err != nil {
		return failActivation(c, fmt.Errorf("an activation script ended the shell: %w", err))
	}
	return nil
}

func failActivation(c *jobs.Completion, err error) error {
	c.Outcome, c.Reason, c.ExitCode = jobs.OutcomeFailed, entropy.ReasonExit, new(1)
	c.Message = cut("its environment was not activated: " + err.Error())
	return errSetupFailed
}

// addVariables adds the variables of an activated environment. The job's own variables take precedence, except that a
// search path may be extended. Exported variables do not take precedence, because they are only a copy of the
// submitter's shell environment.
func (s *setup) addVariables(variables map[string]string) {
	if s.activated == nil {
		s.activated = make(map[string]string)
	}
	spec := &s.item.Assignment.Spec
	for name, value := range variables {
		own, set := spec.Env[name]
		extends := name == "PATH" || strings.HasSuffix(name, "PATH") && strings.Contains(value, own)
		if (!set || extends || exported.In(spec)) && !slices.Contains([]string{"", "_", "PWD", "OLDPWD", "SHLVL"}, name) {
			s.activated[name] = value
		}
	}
}

// maxCondaVariables limits the total size of the files that condaVariables decodes, in bytes.
const maxCondaVariables = 2 << 20

// condaVariables returns the variables that a conda environment's packages define, overridden by those of the environment itself.
func condaVariables(dir string) (map[string]string, error) {
	state := struct {
		Variables map[string]any `json:"env_vars"`
	}{}
	size := 0
	for _, name := range filesIn(dir, "etc/conda/env_vars.d/*.json", "conda-meta/state") {
		var into any = &state
		if strings.HasSuffix(name, ".json") {
			into = &state.Variables
		}
		text, err := readJobFile(name)
		if size += len(text); size > maxCondaVariables {
			err = fmt.Errorf("the environment's variable files exceed the limit of %d MiB", maxCondaVariables>>20)
		}
		if err == nil && len(text) > 0 {
			err = json.Unmarshal(text, into)
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", name, err)
		}
	}
	variables := make(map[string]string)
	for name, value := range state.Variables {
		if value != "***unset***" { // from "conda env config vars unset"
			variables[name] = fmt.Sprint(value)
		}
	}
	return variables, nil
}

func filesIn(dir string, patterns ...string) (names []string) {
	for _, pattern := range patterns {
		matches, _ := jobfs.Glob(dir, pattern) // the patterns are valid
		for _, name := range matches {
			names = append(names, dir+"/"+name)
		}
	}
	return names
}

// takeVariables parses a file that holds the output of env -0, and then deletes the file.
func takeVariables(file string) (map[string]string, error) {
	text, err := readJobFile(file)
	variables := make(map[string]string)
	for entry := range strings.SplitSeq(string(text), "\x00") {
		name, value, _ := strings.Cut(entry, "=")
		variables[name] = value
	}
	return variables, cmp.Or(err, os.Remove(file))
}

// maxVariables is the size limit for a file of environment variables, in bytes. It exceeds the largest environment that
// a process can be given.
const maxVariables = 8 << 20

// readJobFile reads a file that a job controls. It reads no more than the file's size, which is 0 for a pipe and in /proc.
func readJobFile(name string) ([]byte, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(f, min(info.Size(), maxVariables)))
}
