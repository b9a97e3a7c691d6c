package journeys

import (
	_ "embed"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/format/slurm"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

//go:embed testdata/slurm-options.txt
var optionProofs string

// optionProbe is a script that prints the job properties that an option can change.
const optionProbe = `#!/bin/sh
echo "task $SLURM_PROCID on $SLURMD_NODENAME has [$CUDA_VISIBLE_DEVICES] in $PWD, stack $(ulimit -s)"
env; echo complaint >&2
if [ -t 0 ]; then echo terminal; else cat; fi
[ -n "$INSIDE" ] || entropy job $ENTROPY_JOB_ID -o json | tr -d ' \n'
[ -z "$EACH" ] || { echo; echo reached $(srun printenv SLURMD_NODENAME | sort); }
exit ${STATUS:-0}
`

// optionTasks holds the scripts, by name, that a test case can have srun run instead of optionProbe.
var optionTasks = map[string]string{
	"straggle": `[ $SLURM_PROCID = 1 ] && exec sleep 600`,
	"prompt":   `printf 'prompt '; timeout 60 sh -c 'until test -s o.txt; do sleep 0.1; done' && echo was shown`,
	"beside":   `[ $SLURM_PROCID != 0 ] || { env -u SLURM_STEP_ID timeout $1 srun -n1 true; echo second step: $?; }`,
}

// optionPlaces lists the places where an option can be written. Each has a script that puts $OPTION in that place.
// $OTHERS holds additional options, and may end with a command for srun.
var optionPlaces = []struct{ name, command, script string }{
	{"sbatch", "sbatch", `printf '#!/bin/sh\n#PBS -N pbs\n#SBATCH %s\nprobe\n' "$EARLIER" | sbatch $WAIT $OPTION $OTHERS`},
	{"script", "sbatch", `printf '#!/bin/sh\n#PBS -N pbs\n#SBATCH %s\n#SBATCH %s\nprobe\n' "$EARLIER" "$OPTION" | sbatch $WAIT $OTHERS`},
	{"srun", "srun", `srun $OPTION $OTHERS probe`},
	{"step", "srun", `INSIDE=1 sbatch -W ${JOB:--n 4 --gres=gpu:2} --wrap 'srun $OPTION $OTHERS probe'`},
}

// TestEverySlurmOption takes the options of sbatch and srun from Slurm's own programs. Wherever it is written (see
// optionPlaces), an option must have the effect that testdata/slurm-options.txt lists, or be named in a warning or an error.
func TestEverySlurmOption(t *testing.T) {
	testenv.Release(t, "slurm")
	t.Parallel()
	reference, c := startSlurm(t), startEntropy(t, false)
	c.install("bin/probe", []byte(optionProbe))
	for name, script := range optionTasks {
		c.install("bin/"+name, []byte("#!/bin/sh\n"+script+"\n"))
	}
	for _, place := range optionPlaces {
		listed, _ := reference.shell(place.command + " --=").CombinedOutput() // the empty name abbreviates every option, so the error lists them all
		names := regexp.MustCompile(`'--(\w[\w-]*)'`).FindAllStringSubmatch(string(listed), -1)
		if len(names) < 100 {
			t.Fatalf("Slurm lists %d options: %s", len(names), listed)
		}
		table := map[string]slurm.Table{"sbatch": slurm.Sbatch(), "srun": slurm.Srun()}[place.command]
		for _, m := range names {
			t.Run(place.name+"/"+m[1], func(t *testing.T) {
				t.Parallel()
				o, known := table[m[1]]
				if !known {
					t.Fatal("the option is unknown")
				}
				p := proofOf(place.name, m[1], o)
				if out := c.tryOption(place.script, p.option, p.others); p.shows.MatchString(out) == p.hides || p.hides && !strings.Contains(out, "task 0") {
					t.Errorf("%s %s fails its proof, %s:\n%s", p.option, p.others, p.shows, out)
				}
				if p.differs && p.shows.MatchString(c.tryOption(place.script, "", p.others)) != p.hides {
					t.Errorf("%s has the same result without the option, so it proves nothing", p.shows)
				}
			})
		}
	}
}

// optionProof is an example use of an option, with the expected output.
type optionProof struct {
	option, others string
	shows          *regexp.Regexp
	differs        bool // the expected output must not appear without the option
	hides          bool // the expected output must appear only without the option
}

// proofOf returns the first test case listed for an option in the given place. If there is none, it returns a case
// that expects a warning or an error.
func proofOf(place, name string, o slurm.Option) optionProof {
	for line := range strings.Lines(optionProofs) {
		f := regexp.MustCompile(` +\| +`).Split(strings.TrimSpace(line), 3)
		if len(f) < 3 || line[0] == '#' {
			continue
		}
		places := strings.NewReplacer("all", "sbatch script srun step", "job", "sbatch script srun").Replace(f[0])
		option, others, _ := strings.Cut(f[1], " ")
		if strings.Contains(places, place) && strings.HasPrefix(option+"=", "--"+name+"=") {
			pattern, only := strings.CutPrefix(f[2], "only ")
			pattern, hides := strings.CutPrefix(pattern, "not ")
			return optionProof{option, others, regexp.MustCompile("(?m)" + pattern), !only, hides}
		}
	}
	p := optionProof{option: "--" + name, others: "--test-only"}
	if o.Value {
		p.option += "=1"
	}
	p.shows = regexp.MustCompile("--" + strings.ReplaceAll(name, "_", "-") + `(=1)? is (ignored|not supported)`)
	return p
}

// tryOption runs a script from optionPlaces in a new directory, and returns its messages and files.
func (c *cluster) tryOption(script, option, others string) string {
	others, job, _ := strings.Cut(others, "in ")
	others, earlier, _ := strings.Cut(others, "after ")
	out, _ := c.shell(fmt.Sprintf(`cd $(mktemp -d -p work); mkdir sub; echo old >old.txt
		echo n2 >sub/nodes; printf 'FROM=file\0INSIDE=1\0PATH=%%s\0' "$PATH" >sub/env
		ulimit -Ss 4320
		export OPTION=%q OTHERS=%q JOB=%q ENTROPY_TOKEN_FILE=$HOME/.local/state/entropy/admin.token
		EARLIER=%q; [ "$OPTION" = --wait ] || WAIT=-W
		{ %s || echo exit $?; tail -v -n +1 *.*; } 2>&1 | grep -v ^OPTION=`, option, others, job, earlier, script)).Output() // the caller checks the output
	return string(out)
}
