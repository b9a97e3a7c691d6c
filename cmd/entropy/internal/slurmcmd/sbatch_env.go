package slurmcmd

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/submit"
	"github.com/entropy-fabric/entropy/internal/files/smallfile"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

var (
	// credential matches Entropy's tokens, whichever variable holds one.
	credential = lazyregexp.New(`ent_[a-z]+_[^\s]{43,}`)
	// connectionVariables let a job's own calls of sbatch and squeue find the control plane. None is a secret.
	connectionVariables = []string{"ENTROPY_SERVER", "ENTROPY_TOKEN_FILE", "ENTROPY_CA_FILE", "ENTROPY_USE_PROXY"}
	// launcherVariable matches the variables that a worker sets for mpirun, Apptainer and GPU visibility.
	launcherVariable = lazyregexp.New(`^((OMPI|PRTE)_MCA_|OMPI_ALLOW_|HYDRA_|PMI_(PORT|ID)$|PMIX_(SERVER_URI|NAMESPACE$|RANK$)|` +
		`MPIR_CVAR_PMI_VERSION$|APPTAINER_MOUNT$|GLOO_SOCKET_IFNAME$|(CUDA|HIP|ROCR)_VISIBLE_DEVICES$|ZE_AFFINITY_MASK$)`)
)

// setEnvironment adds the variables selected by --export to the job's environment. Variables set by the script's
// #ENTROPY lines take precedence.
func (b *batchJob) setEnvironment() error {
	environ := b.environ()
	if b.script.Options.Has("export-file") {
		text, err := smallfile.Read(b.script.Options["export-file"])
		if err != nil {
			return cli.Usagef("--export-file: %v", err)
		}
		environ = strings.FieldsFunc(string(text), func(r rune) bool { return r == 0 })
	}
	env, err := slurm.Export(b.script.Options["export"], environ)
	if err != nil {
		return cli.Usagef("%v", err)
	}
	spec, size := &b.sub.Spec, 0
	for _, name := range slices.Sorted(maps.Keys(env)) {
		_, secret := spec.Secrets[name]
		switch value := env[name]; {
		case secret || name == "ENTROPY_TOKEN":
			delete(env, name)
		case b.inheritSecret(name, value):
			delete(env, name)
		case credential().MatchString(value):
			b.a.Notef("%s is not exported, because it holds an Entropy token", cli.Printable(name))
			delete(env, name)
		case !utf8.ValidString(name + value):
			b.a.Notef("warning: %s is not exported, because it is not UTF-8 text", cli.Printable(name))
			delete(env, name)
		default:
			size += len(name) + len(value) + 2
		}
	}
	if size > entropy.MaxCommandSize {
		return cli.Usagef("the exported environment has %s, but the limit is %s; unset large variables, or name the ones to export with --export",
			human.Size(int64(size)), human.Size(entropy.MaxCommandSize))
	}
	spec.Env = submit.Overlay(env, spec.Env)
	return nil
}

// inheritSecret reports whether a variable holds a secret of the job in which sbatch runs. The new
// job then gets a reference to the secret, so that the value is not stored.
func (b *batchJob) inheritSecret(name, value string) bool {
	if b.outer == nil || b.outer.Spec.Secrets[name] == "" || value != b.a.Env(name) {
		return false
	}
	spec, ref := &b.sub.Spec, b.outer.Spec.Secrets[name]
	if _, replaced := spec.Env[name]; !replaced {
		spec.Secrets = submit.Overlay(map[string]string{name: ref}, spec.Secrets)
		b.inform("%s is exported as the secret %s", cli.Printable(name), cli.Printable(ref))
	}
	return true
}

// environ returns this process's environment, without Entropy's own variables and those of an enclosing job.
func (b *batchJob) environ() (list []string) {
	outer := b.a.Env("ENTROPY_BATCH")
	inJob := b.a.Env("ENTROPY_JOB_ID") != "" || b.a.Env("SLURM_JOB_ID") != ""
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		switch {
		case strings.HasPrefix(name, "ENTROPY_") && !slices.Contains(connectionVariables, name), strings.HasPrefix(name, "SLURM_ARRAY_"):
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
