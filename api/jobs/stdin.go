package jobs

import "slices"

// StdinPath is the path of the input that becomes a command's standard input, instead of a file in its directories.
const StdinPath = ".entropy-stdin"

// SplitStdin returns the input at [StdinPath], or nil, and the other inputs.
func (s *JobSpec) SplitStdin() (stdin *Input, others []Input) {
	i := slices.IndexFunc(s.Inputs, func(in Input) bool { return in.Path == StdinPath && !in.Dir })
	if i < 0 || s.Handler != "" {
		return nil, s.Inputs
	}
	return &s.Inputs[i], slices.Concat(s.Inputs[:i], s.Inputs[i+1:])
}
