package slurm

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
)

// Shape is a job's resource request. CPUs, memory and GPUs are per node.
type Shape struct {
	Nodes, Tasks int
	CPUs         int   // 0 if unspecified
	Memory       int64 // MiB; 0 if unspecified
	GPUs         int
	GPUModel     string
	Resources    []string // other generic resources, as NAME=AMOUNT
}

// Count returns the value of an option that is a number, or 0 if it is not given.
func (o Options) Count(name string) (int, error) {
	if !o.Has(name) {
		return 0, nil
	}
	n, err := strconv.ParseUint(o[name], 10, 24)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("invalid --%s %.80q: write a number of at least 1", name, o[name])
	}
	return int(n), nil
}

// NodeCount returns the number of nodes, the smallest if --nodes is a range, or 0 if it is not given.
func (o Options) NodeCount() (int, error) {
	if least, most, ranged := strings.Cut(o["nodes"], "-"); ranged && most != "" && strings.Trim(most, "0123456789") == "" {
		return Options{"nodes": least}.Count("nodes")
	}
	return o.Count("nodes")
}

func ceilDiv(a, b int) int { return (a + b - 1) / b }

// Shape returns the resources that the options request. Without --nodes or --ntasks-per-node, all tasks share one node.
func (o Options) Shape() (s Shape, err error) {
	nodes, err := o.NodeCount()
	hosts, herr := ExpandHosts(o["nodelist"])
	_, berr := ParseBinding(o["gpu-bind"])
	problems := []error{err, herr, berr}
	count := func(name string) int {
		n, err := o.Count(name)
		problems = append(problems, err)
		return n
	}
	tasks, perNode, perTask, perGPU, least := count("ntasks"), count("ntasks-per-node"), count("cpus-per-task"), count("cpus-per-gpu"), count("mincpus")
	tasksPerGPU := count("ntasks-per-gpu")
	if err := errors.Join(problems...); err != nil {
		return s, err
	}
	if nodes == 0 && tasks > 0 && perNode > 0 {
		nodes = ceilDiv(tasks, perNode)
	}
	s.Nodes = cmp.Or(nodes, len(hosts), 1)
	s.Tasks = cmp.Or(tasks, s.Nodes*max(perNode, 1))
	s.Nodes = min(s.Nodes, s.Tasks)
	if err := o.genericResources(&s); err != nil {
		return s, err
	}
	switch {
	case tasksPerGPU > 0 && s.GPUs == 0:
		s.GPUs = ceilDiv(s.TasksOn(0), tasksPerGPU)
	case tasksPerGPU > 0 && tasks == 0:
		s.Tasks = s.Nodes * s.GPUs * tasksPerGPU
	}
	if tasks+perNode+perTask+perGPU+least+tasksPerGPU > 0 {
		running := s.TasksOn(0)
		if o.Has("overcommit") {
			running = 1
		}
		s.CPUs = max(running*max(perTask, 1), s.GPUs*perGPU, least)
	}
	s.Memory, err = o.memory(&s)
	return s, err
}

// TasksOn returns how many tasks run on a node. The first nodes get the remainder.
func (s *Shape) TasksOn(node int) int { return ceilDiv(s.Tasks-node, s.Nodes) }

func (o Options) memory(s *Shape) (int64, error) {
	for name, times := range map[string]int{"mem": 1, "mem-per-cpu": max(s.CPUs, 1), "mem-per-gpu": s.GPUs} { // mutually exclusive options
		if o.Has(name) {
			size, err := ParseSize(o[name])
			if err != nil {
				return 0, fmt.Errorf("invalid --%s %.80q: write a size such as 500M or 4G", name, o[name])
			}
			return size * int64(times), nil
		}
	}
	return 0, nil
}

var sizePattern = lazyregexp.New(`^([0-9]{1,9}(?:\.[0-9]+)?) ?(?:([KMGT])I?B?)?$`)

// ParseSize reads an amount of memory, and returns it in MiB. A number without a unit is MiB.
func ParseSize(text string) (int64, error) {
	m := sizePattern().FindStringSubmatch(strings.ToUpper(text))
	if m == nil {
		return 0, fmt.Errorf("invalid size %.80q", text)
	}
	n, err := strconv.ParseFloat(m[1], 64)
	n *= map[string]float64{"K": 1.0 / 1024, "": 1, "M": 1, "G": 1 << 10, "T": 1 << 20}[m[2]]
	if n > 1<<36 {
		return 0, fmt.Errorf("size %.80q is too large", text)
	}
	return int64(n + 0.9999), err
}

// genericResources reads --gres and all forms of --gpus.
func (o Options) genericResources(s *Shape) error {
	for item := range strings.SplitSeq(o["gres"], ",") {
		name, amount, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(item, "gres/"), "gres:"), ":")
		switch {
		case name == "" || strings.EqualFold(name, "none"):
		case strings.EqualFold(name, "gpu"):
			if err := s.addGPUs("gres", cmp.Or(amount, "1"), func(n int) int { return s.GPUs + n }); err != nil {
				return err
			}
		default:
			s.Resources = append(s.Resources, name+"="+cmp.Or(amount[strings.LastIndexByte(amount, ':')+1:], "1"))
		}
	}
	sockets, err := o.Count("sockets-per-node")
	for _, form := range []struct {
		name    string
		perNode func(n int) int
	}{
		{"gpus", func(n int) int { return ceilDiv(n, s.Nodes) }},
		{"gpus-per-node", func(n int) int { return n }},
		{"gpus-per-socket", func(n int) int { return n * max(sockets, 1) }},
		{"gpus-per-task", func(n int) int { return n * s.TasksOn(0) }},
	} {
		if o.Has(form.name) && err == nil {
			err = s.addGPUs(form.name, o[form.name], func(n int) int { return max(s.GPUs, form.perNode(n)) })
		}
	}
	return err
}

// addGPUs reads [MODEL:]NUMBER, or a model alone for one GPU.
func (s *Shape) addGPUs(option, text string, total func(n int) int) error {
	model, number, both := strings.Cut(text, ":")
	if !both && strings.Trim(text, "0123456789") == "" {
		model, number = "", text
	} else if !both {
		number = "1"
	}
	n, err := strconv.ParseUint(number, 10, 16)
	switch {
	case err != nil || strings.ContainsAny(model, ",. ") && !both || strings.HasPrefix(model, "-"):
		return fmt.Errorf("invalid GPUs %.80q in --%s: write NUMBER or MODEL:NUMBER", text, option)
	case model != "" && s.GPUModel != "" && model != s.GPUModel:
		return fmt.Errorf("--%s asks for the GPU models %s and %s, but a job can name only one", option, s.GPUModel, model)
	}
	if s.GPUs = total(int(n)); n > 0 {
		s.GPUModel = cmp.Or(model, s.GPUModel)
	}
	return nil
}

// Repeats formats counts in the notation of SLURM_TASKS_PER_NODE, such as 2(x3),1.
func Repeats(counts []int) string {
	var parts []string
	for i := 0; i < len(counts); {
		n := 1
		for i+n < len(counts) && counts[i+n] == counts[i] {
			n++
		}
		if n > 1 {
			parts = append(parts, fmt.Sprintf("%d(x%d)", counts[i], n))
		} else {
			parts = append(parts, strconv.Itoa(counts[i]))
		}
		i += n
	}
	return strings.Join(parts, ",")
}

// Repeated returns the i-th count in a list formatted by [Repeats], or 0 if the list is too short.
func Repeated(list string, i int) int {
	for part := range strings.SplitSeq(list, ",") {
		count, times := 0, 1
		_, _ = fmt.Sscanf(part, "%d(x%d)", &count, &times) // the second number is optional
		if i -= times; i < 0 {
			return count
		}
	}
	return 0
}

// Variables returns the environment variables that follow from the options of a job.
func (o Options) Variables(s *Shape) map[string]string {
	tasks := make([]int, s.Nodes)
	for i := range tasks {
		tasks[i] = s.TasksOn(i)
	}
	v := map[string]string{"SLURM_TASKS_PER_NODE": Repeats(tasks)}
	if o.Has("ntasks") || o.Has("ntasks-per-node") || o.Has("ntasks-per-gpu") {
		v["SLURM_NTASKS"], v["SLURM_NPROCS"] = strconv.Itoa(s.Tasks), strconv.Itoa(s.Tasks)
	}
	for name := range strings.FieldsSeq(`cpus-per-gpu cpus-per-task distribution gpu-bind gpus gpus-per-node gpus-per-socket gpus-per-task
		ntasks-per-core ntasks-per-gpu ntasks-per-node ntasks-per-socket threads-per-core`) {
		if o.Has(name) {
			v["SLURM_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))] = o[name]
		}
	}
	for name, variable := range map[string]string{"mem": "SLURM_MEM_PER_NODE", "mem-per-cpu": "SLURM_MEM_PER_CPU", "mem-per-gpu": "SLURM_MEM_PER_GPU"} {
		if size, err := ParseSize(o[name]); err == nil && size > 0 {
			v[variable] = strconv.FormatInt(size, 10)
		}
	}
	for name, variable := range map[string]string{"account": "SLURM_JOB_ACCOUNT", "dependency": "SLURM_JOB_DEPENDENCY", "qos": "SLURM_JOB_QOS"} {
		if o[name] != "" {
			v[variable] = o[name]
		}
	}
	if mode := o["open-mode"]; mode != "" {
		v["SLURM_OPEN_MODE"] = strings.ToLower(mode[:1])
	}
	if o.Has("overcommit") {
		v["SLURM_OVERCOMMIT"] = "1"
	}
	return v
}
