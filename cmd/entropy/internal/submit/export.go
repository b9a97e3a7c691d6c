package submit

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

var (
	// credential matches Entropy's tokens, whichever variable holds one.
	credential = lazyregexp.New(`ent_[a-z]+_[^\s]{43,}`)
	// connectionVariables let a job's own calls of sbatch and squeue find the control plane. None is a secret.
	connectionVariables = []string{"ENTROPY_SERVER", "ENTROPY_TOKEN_FILE", "ENTROPY_CA_FILE", "ENTROPY_USE_PROXY"}
	// launcherVariable matches the variables that a worker sets for mpirun, Apptainer, DVC and GPU visibility.
	launcherVariable = lazyregexp.New(`^((OMPI|PRTE)_MCA_|OMPI_ALLOW_|HYDRA_|PMI_(PORT|ID)$|PMIX_(SERVER_URI|NAMESPACE$|RANK$)|` +
		`MPIR_CVAR_PMI_VERSION$|APPTAINER_MOUNT$|DVC_SITE_CACHE_DIR$|GLOO_SOCKET_IFNAME$|(CUDA|HIP|ROCR)_VISIBLE_DEVICES$|ZE_AFFINITY_MASK$)`)
)

// Exporter passes the submitter's environment variables to a job of sbatch or --here.
type Exporter struct {
	App    *cli.App
	Outer  *entropy.Job // the job in which the command runs, if any
	Inform func(format string, args ...any)
}

// Add puts env into the spec, without tokens and the values of secrets. The spec's own variables take precedence.
func (e Exporter) Add(spec *entropy.JobSpec, env map[string]string) error {
	size := 0
	for _, name := range slices.Sorted(maps.Keys(env)) {
		_, secret := spec.Secrets[name]
		switch value := env[name]; {
		case secret || name == "ENTROPY_TOKEN":
			delete(env, name)
		case e.inheritSecret(spec, name, value):
			delete(env, name)
		case credential().MatchString(value):
			e.App.Remarkf("%s is not exported, because it holds an Entropy token", name)
			delete(env, name)
		case !utf8.ValidString(name + value):
			e.App.Notef("warning: %s is not exported, because it is not UTF-8 text", cli.Printable(name))
			delete(env, name)
		default:
			size += len(name) + len(value) + 2
		}
	}
	if size > jobs.MaxCommandSize {
		return cli.Usagef("the exported environment has %s, but the limit is %s; unset large variables, or select some with sbatch --export",
			human.Size(int64(size)), human.Size(jobs.MaxCommandSize))
	}
	spec.Env = Overlay(env, spec.Env)
	return nil
}

// inheritSecret reports whether a variable holds a secret of the job in which the command runs. The new
// job then gets a reference to the secret, so that the value is not stored.
func (e Exporter) inheritSecret(spec *entropy.JobSpec, name, value string) bool {
	if e.Outer == nil || e.Outer.Spec.Secrets[name] == "" || value != e.App.Env(name) {
		return false
	}
	ref := e.Outer.Spec.Secrets[name]
	if _, replaced := spec.Env[name]; !replaced {
		spec.Secrets = Overlay(map[string]string{name: ref}, spec.Secrets)
		e.Inform("%s is exported as the secret %s", cli.Printable(name), cli.Printable(ref))
	}
	return true
}

// Environ returns this process's environment, without Entropy's own variables and those of an enclosing job.
func Environ(a *cli.App) (list []string) {
	outer := a.Env("ENTROPY_BATCH")
	inJob := a.Env("ENTROPY_JOB_ID") != "" || a.Env("SLURM_JOB_ID") != ""
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		switch {
		case strings.HasPrefix(name, "ENTROPY_") && !slices.Contains(connectionVariables, name), strings.HasPrefix(name, "SLURM_ARRAY_"), describesWindows(name):
			continue
		case inJob && (strings.HasPrefix(name, "SLURM") && name != "SLURM_CONF" || name == "TMPDIR" || launcherVariable().MatchString(name)):
			continue
		case name == "PATH" && outer != "":
			value = strings.ReplaceAll(value, outer+"/bin:", "")
		case strings.HasSuffix(name, "_FILE") && strings.HasPrefix(name, "ENTROPY_") && value != "":
			value, _ = filepath.Abs(value) // the job may have another working directory
		}
		list = append(list, name+"="+value)
	}
	return list
}

// OuterJob returns the job in which the command runs, or nil if there is none that the caller can see.
func OuterJob(ctx context.Context, a *cli.App) (*entropy.Job, error) {
	id := entropy.JobID(a.Env("ENTROPY_JOB_ID"))
	if id == "" {
		return nil, nil
	}
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	j, err := cli.Patiently(ctx, a, func() (*entropy.Job, error) { return service.Job(ctx, id) })
	if entropy.ErrorCode(err) == entropy.CodeNotFound {
		return nil, nil
	}
	return j, err
}
