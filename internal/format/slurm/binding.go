package slurm

import (
	"fmt"
	"strconv"
	"strings"
)

// Binding is the value of --gpu-bind. With the zero value, each task has all GPUs of its step.
type Binding struct {
	Verbose bool

	tasksPerGPU int
	gpusPerTask int
	list        [][]int // the GPUs for each task on a node; the list wraps around as needed
}

// maxBindings limits the length of a map_gpu or mask_gpu list after its repetitions are expanded.
const maxBindings = 1 << 16

// ParseBinding reads the value of --gpu-bind.
func ParseBinding(text string) (b Binding, err error) {
	rest, verbose := strings.CutPrefix(text, "verbose")
	kind, value, _ := strings.Cut(strings.TrimPrefix(rest, ","), ":")
	switch b.Verbose = verbose; kind {
	case "", "none", "closest":
	case "single":
		b.tasksPerGPU, err = Options{kind: value}.Count(kind)
	case "per_task":
		b.gpusPerTask, err = Options{kind: value}.Count(kind)
	case "map_gpu":
		b.list, err = parseGPUList(value, parseGPUIndex)
	case "mask_gpu":
		b.list, err = parseGPUList(value, parseGPUMask)
	default:
		err = strconv.ErrSyntax
	}
	if err != nil {
		return b, fmt.Errorf("invalid --gpu-bind %.80q: write single:TASKS, per_task:GPUS, map_gpu:LIST, mask_gpu:LIST or none", text)
	}
	return b, nil
}

// parseGPUList reads a list such as 0*4,1.
func parseGPUList(text string, parse func(string) ([]int, error)) (list [][]int, err error) {
	for item := range strings.SplitSeq(text, ",") {
		value, count, repeated := strings.Cut(item, "*")
		gpus, err := parse(value)
		times := 1
		if repeated && err == nil {
			times, err = strconv.Atoi(count)
		}
		if err != nil || len(gpus) == 0 || times < 1 || times > maxBindings-len(list) {
			return nil, strconv.ErrSyntax
		}
		for range times {
			list = append(list, gpus)
		}
	}
	return list, nil
}

func parseGPUIndex(text string) ([]int, error) {
	n, err := strconv.ParseUint(text, 10, 16)
	return []int{int(n)}, err
}

func parseGPUMask(text string) (gpus []int, err error) {
	mask, err := strconv.ParseUint(strings.TrimPrefix(strings.ToLower(text), "0x"), 16, 64)
	for i := range 64 {
		if mask>>i&1 != 0 {
			gpus = append(gpus, i)
		}
	}
	return gpus, err
}

// Select returns which of a step's GPUs on a node belong to the task with the given node-local ID.
func (b *Binding) Select(gpus []int, local int) (own []int, err error) {
	switch {
	case len(gpus) == 0:
	case b.tasksPerGPU > 0:
		return []int{gpus[local/b.tasksPerGPU%len(gpus)]}, nil
	case b.gpusPerTask*(local+1) > len(gpus):
		return nil, fmt.Errorf("--gpu-bind=per_task:%d needs more GPUs on a node than the step's %d", b.gpusPerTask, len(gpus))
	case b.gpusPerTask > 0:
		return gpus[local*b.gpusPerTask:][:b.gpusPerTask], nil
	case len(b.list) > 0:
		for _, i := range b.list[local%len(b.list)] {
			if i >= len(gpus) {
				return nil, fmt.Errorf("--gpu-bind names GPU %d, but the step's GPUs on a node are numbered from 0 to %d", i, len(gpus)-1)
			}
			own = append(own, gpus[i])
		}
		return own, nil
	}
	return gpus, nil
}
