package shipped

import (
	"maps"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// OriginVariable names a variable of a batch job that was submitted by another batch job. It is set if the submitting
// job ran in a copy of its directory, and lists the paths of that copy, one per line.
const OriginVariable = "SLURM_SHIPPED_FROM"

var (
	// toolVariable matches the variables with which shells and tools find their own files.
	toolVariable = lazyregexp.New(`^(_.*|(OLD)?PWD|HOME|SHELL|TMPDIR|PS1|HISTFILE|XAUTHORITY|INIT_CWD|BASH_ENV|KUBECONFIG|` +
		`(|C|F|GO|MAN|INFO|CLASS|MODULE|PYTHON|NODE_|PKG_CONFIG_|CMAKE_PREFIX_|.*LIBRARY_|.*INCLUDE_)PATH|.*CACHE.*|(CARGO|RUSTUP|JAVA|CUDA|HF|TORCH)_HOME|` +
		`(VIRTUAL_ENV|CONDA|MAMBA|PIXI|UV|PYENV|NVM|DIRENV|XDG|SSH|GIT|VSCODE|LMOD|npm|ENTROPY|SLURM|SBATCH)(_.*)?)$`)
	restOfName = lazyregexp.New(`^[\w.-]`)
)

// NamedBy checks whether a job mentions dir or a path below it. It returns a phrase that says where, such as "the
// script", or "" if neither the job's script, its arguments nor its environment does.
func NamedBy(spec *entropy.JobSpec, script []byte, dir string) string {
	names := func(text string) bool {
		return len(dir) > 1 && slices.ContainsFunc(strings.Split(text, dir)[1:], func(rest string) bool { return !restOfName().MatchString(rest) })
	}
	if names(string(script)) || slices.ContainsFunc(spec.Command, names) {
		return "the script"
	}
	variables := slices.DeleteFunc(slices.Sorted(maps.Keys(spec.Env)), func(name string) bool {
		return !names(spec.Env[name]) || toolVariable().MatchString(name)
	})
	if len(variables) == 0 {
		return ""
	}
	return "the environment (" + human.Some(variables, 3) + ")"
}
