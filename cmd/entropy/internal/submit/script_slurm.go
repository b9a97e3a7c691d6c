package submit

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/slurm"
)

// translatedOptions lists the Slurm options that map to flags of "entropy submit" or to its default behavior.
var translatedOptions = strings.Fields(`account array begin constraint cpus-per-gpu cpus-per-task dependency gpus gpus-per-node gpus-per-socket
	gpus-per-task gres hold job-name mem mem-per-cpu mem-per-gpu mincpus nice no-requeue nodelist nodes ntasks ntasks-per-gpu ntasks-per-node
	overcommit partition priority requeue time`)

// refusedOptions lists the Slurm options without which a job would run with other software, data or permissions.
var refusedOptions = []string{"bb", "bbf", "container", "gid", "uid"}

// translation converts Slurm options to the equivalent flags of "entropy submit".
type translation struct {
	options slurm.Options
	Shape   slurm.Shape
	Words   []string
	notes   []string       // warnings about differences from Slurm
	AnyOf   []entropy.Need // alternative requirements, as from --constraint 'a|b', which no flag can express
}

func (t *translation) add(name, value string) {
	if value != "" {
		t.Words = append(t.Words, "--"+name, value)
	}
}

func translate(o slurm.Options, now time.Time) (*translation, error) {
	if i := slices.IndexFunc(refusedOptions, o.Has); i >= 0 {
		return nil, cli.Usagef("--%s is not supported", refusedOptions[i]).WithHint("remove the option; for a container, use entropy submit --image IMAGE")
	}
	shape, err := o.Shape()
	if err != nil {
		return nil, cli.Usagef("%v", err)
	}
	t := &translation{options: o, Shape: shape}
	if shape.Nodes > 1 { // Slurm runs the script on the first node
		t.add("nodes", strconv.Itoa(shape.Nodes))
		t.add("launch", jobs.LaunchFirst)
	}
	t.add("name", o["job-name"])
	queue, others, _ := strings.Cut(o["partition"], ",")
	if t.add("queue", queue); others != "" {
		t.notes = append(t.notes, "of several partitions, only the first is used: "+queue)
	}
	t.add("tenant", o["account"])
	for _, step := range []func() error{t.place, t.resources, func() error { return t.times(now) }, t.dependencies, t.priority} {
		if err := step(); err != nil {
			return nil, cli.Usagef("%v", err)
		}
	}
	for _, name := range []string{"hold", "no-requeue"} {
		if o.Has(name) {
			t.Words = append(t.Words, "--"+name)
		}
	}
	return t, nil
}

// place translates --nodelist and --constraint. The Slurm feature NAME corresponds to the worker label NAME=yes.
func (t *translation) place() error {
	hosts, err := slurm.ExpandHosts(t.options["nodelist"])
	switch {
	case err != nil:
		return err
	case len(hosts) == 1 && t.Shape.Nodes == 1:
		t.add("worker", hosts[0])
	case len(hosts) <= t.Shape.Nodes:
		for rank, host := range hosts {
			t.add("member", fmt.Sprintf("%d: --require %s=%s", rank, jobs.LabelWorker, host))
		}
	default:
		for _, host := range hosts {
			t.AnyOf = append(t.AnyOf, entropy.Need{Require: map[string]string{jobs.LabelWorker: host}})
		}
	}
	constraint := strings.Trim(t.options["constraint"], "[]")
	if strings.ContainsAny(constraint, "()*![]") {
		return fmt.Errorf("unsupported --constraint %.80q: write features joined by & or |, without counts or parentheses", constraint)
	}
	if !strings.Contains(constraint, "|") {
		for _, label := range features(constraint) {
			t.add("require", label)
		}
		return nil
	}
	places := t.AnyOf
	if t.AnyOf = nil; len(places) == 0 {
		places = make([]entropy.Need, 1)
	}
	for choice := range strings.SplitSeq(constraint, "|") {
		labels, err := cli.KeyValues("constraint", features(choice))
		if err != nil {
			return err
		}
		for _, p := range places {
			t.AnyOf = append(t.AnyOf, entropy.Need{Require: Overlay(p.Require, labels)})
		}
	}
	return nil
}

// features converts a list of Slurm features, joined by & or commas, to worker labels of the form KEY=VALUE.
func features(list string) (labels []string) {
	for name := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == '&' || r == ',' }) {
		if !strings.Contains(name, "=") {
			name += "=yes"
		}
		labels = append(labels, name)
	}
	return labels
}

func (t *translation) resources() error {
	s := &t.Shape
	if s.CPUs > 0 {
		t.add("cpus", strconv.Itoa(s.CPUs))
	}
	switch {
	case s.Memory > 0 && s.Memory%1024 == 0:
		t.add("mem", strconv.FormatInt(s.Memory/1024, 10)+"Gi")
	case s.Memory > 0:
		t.add("mem", strconv.FormatInt(s.Memory, 10)+"Mi")
	}
	if t.add("gpu", s.GPUModel); s.GPUs > 0 {
		t.add("gpus", strconv.Itoa(s.GPUs))
	}
	for _, r := range s.Resources {
		t.add("resource", r)
	}
	return nil
}

func (t *translation) times(now time.Time) error {
	limit, err := slurm.ParseLimit(cmp.Or(t.options["time"], "0"))
	if err != nil {
		return err
	}
	if limit > 0 {
		t.add("run-timeout", limit.String())
	}
	t.add("array", strings.NewReplacer("[", "", "]", "").Replace(t.options["array"])) // Slurm allows [0-32]%20
	if !t.options.Has("begin") {
		return nil
	}
	begin, err := slurm.ParseTime(t.options["begin"], now, false)
	if err == nil && begin.After(now) {
		t.add("not-before", begin.Format(time.RFC3339))
	}
	return err
}

// singleton is Slurm's dependency on earlier jobs of the same name. Only the sbatch command resolves it to jobs.
const singleton = "singleton"

func (t *translation) IsSingleton() bool {
	return slices.Contains(strings.Split(t.options["dependency"], ","), singleton)
}

// dependencies translates a list such as afterok:17:18,afterany:19.
func (t *translation) dependencies() error {
	list := t.options["dependency"]
	for part := range strings.SplitSeq(list, ",") {
		kind, ids, typed := strings.Cut(part, ":")
		if !typed {
			kind, ids = "afterany", part
		}
		suffix, known := map[string]string{"afterok": "", "aftercorr": "", "afterany": ":" + jobs.OnEnd, "afternotok": ":" + jobs.OnFailure}[kind]
		switch {
		case list == "" || part == singleton:
			continue
		case !known || strings.ContainsAny(part, "?+"):
			return fmt.Errorf("unsupported --dependency %.80q: write afterok:JOB, afterany:JOB, afternotok:JOB or singleton, joined by commas", list)
		case slices.Contains(strings.Split(ids, ":"), ""):
			return fmt.Errorf("--dependency %.80q lacks a job; if it comes from a shell variable, check that the variable is set", list)
		case kind == "aftercorr":
			t.notes = append(t.notes, "aftercorr is treated as afterok: each member waits until the whole other array has succeeded")
		}
		for id := range strings.SplitSeq(ids, ":") {
			t.add("after", strings.TrimSuffix(id, "_*")+suffix)
		}
	}
	return nil
}

func (t *translation) priority() error {
	for _, o := range []struct {
		name string
		sign int
	}{{"nice", -1}, {"priority", 1}} {
		if !t.options.Has(o.name) {
			continue
		}
		n, err := strconv.Atoi(cmp.Or(t.options[o.name], "100"))
		if err != nil {
			return fmt.Errorf("invalid --%s %.80q: write a number", o.name, t.options[o.name])
		}
		t.add("priority", strconv.Itoa(max(jobs.MinPriority, min(jobs.MaxPriority, o.sign*n))))
	}
	return nil
}
