package slurm

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// OutputLinks returns the paths of the links to a batch job's output and error files. dir is the value of the job's
// ENTROPY_BATCH variable.
func OutputLinks(dir string) [2]string { return [2]string{dir + "/output", dir + "/error"} }

// noIndex replaces %a, the array index, in the file names of a job that is not part of an array.
const noIndex = "4294967294"

var replacement = lazyregexp.New(`%([0-9]*)([%AaJjNnstux])`)

// FileName replaces the symbols of a file name pattern, such as %j, for the process that has the
// given SLURM_ variables.
func FileName(pattern string, getenv func(string) string) string {
	if strings.Contains(pattern, `\`) {
		return strings.ReplaceAll(pattern, `\`, "")
	}
	job, step := getenv("SLURM_JOB_ID"), getenv("SLURM_STEP_ID")
	host, _, _ := strings.Cut(getenv("SLURMD_NODENAME"), ".")
	texts := map[string]string{"%": "%", "N": host, "u": getenv("SLURM_JOB_USER"), "x": getenv("SLURM_JOB_NAME")}
	numbers := map[string]string{"A": cmp.Or(getenv("SLURM_ARRAY_JOB_ID"), job), "a": cmp.Or(getenv("SLURM_ARRAY_TASK_ID"), noIndex), "J": job, "j": job,
		"n": getenv("SLURM_NODEID"), "s": cmp.Or(step, "batch"), "t": getenv("SLURM_PROCID")}
	return replacement().ReplaceAllStringFunc(pattern, func(symbol string) string {
		m := replacement().FindStringSubmatch(symbol)
		if text, ok := texts[m[2]]; ok {
			return text
		}
		text := numbers[m[2]]
		if width, err := strconv.Atoi(m[1]); err == nil && text != "batch" {
			text = fmt.Sprintf("%0*s", min(width, 10), text)
		}
		if m[2] == "J" && step != "" {
			text += "." + step
		}
		return text
	})
}
