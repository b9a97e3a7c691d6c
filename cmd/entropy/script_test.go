package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// proves I-5: directives for other schedulers apply, Entropy's own directives override them, and unsupported ones are
// reported with their line numbers.
func TestScriptsFromElsewhere(t *testing.T) {
	for name, c := range map[string]struct {
		text  string
		check func(s *entropy.Submission) bool
		says  []string
	}{
		"Slurm": {"#!/bin/sh\n#SBATCH --gres=gpu:1 --mem=32G\n#SBATCH --time=12:00:00\n#SBATCH --array=0-19%4\n#SBATCH --mail-type=END\n#ENTROPY --run-timeout 2d\necho hi\n",
			func(s *entropy.Submission) bool {
				return s.Spec.Resources["gpu"] == entropy.Unit && s.Spec.RunTimeout.D() == 48*time.Hour && s.Array.Last == 19 && s.Array.MaxRunning == 4 && strings.Contains(s.Spec.Command[2], "SLURM_ARRAY_TASK_ID")
			}, []string{"lines as: --mem 32Gi --gpus 1", "--array 0-19%4", "job.sh:5: #SBATCH --mail-type"}},
		"another array": {"#!/bin/sh\n#SBATCH --array=0-19\n#ENTROPY --array 0-3\necho hi\n", func(s *entropy.Submission) bool { return s.Array.Last == 3 }, nil},
		"Slurm on several hosts": {"#!/bin/sh\n#SBATCH --nodes=4 --ntasks=8 --cpus-per-task=2\nmpirun ./sum\n",
			func(s *entropy.Submission) bool {
				n := s.Spec.Nodes
				return n != nil && n.Most == 4 && n.Launch == jobs.LaunchFirst && s.Spec.Resources["cpu"] == 4*entropy.Unit && s.Spec.Disconnect.Worker == jobs.DisconnectStop
			}, []string{"--nodes 4 --launch first"}},
		"PBS": {"#!/bin/sh\n#PBS -N train -q gpu\n#PBS -l select=1:ncpus=8:mem=32gb:ngpus=1\n#PBS -l walltime=12:00:00\n#PBS -j oe\necho hi\n",
			func(s *entropy.Submission) bool {
				return s.Spec.Name == "train" && s.Spec.Queue == "gpu" && s.Spec.Resources["cpu"] == 8*entropy.Unit && s.Spec.Resources["gpu"] == entropy.Unit &&
					s.Spec.Resources["mem"] == 32<<30*entropy.Unit && s.Spec.RunTimeout.D() == 12*time.Hour && strings.Contains(s.Spec.Command[2], "PBS_JOBID")
			}, []string{"job.sh:5: #PBS -j oe is ignored"}},
		"behind set": {"#!/bin/sh\nset -eu\nexport A=1\n#ENTROPY --gpus 1\nmodule load cuda\nB=2\n#ENTROPY --name x\ncat <<END\n#ENTROPY --name y\nEND\n",
			func(s *entropy.Submission) bool {
				return s.Spec.Resources["gpu"] == entropy.Unit && s.Spec.Name == "x"
			}, []string{"job.sh:9: #ENTROPY is ignored because"}},
		"a byte-order mark": {"\ufeff#!/bin/sh\n#ENTROPY --gpus 1\necho hi\n",
			func(s *entropy.Submission) bool {
				return s.Spec.Resources["gpu"] == entropy.Unit && s.Spec.Inputs[0].Path == "job.sh" && s.Spec.Inputs[0].Size == 36
			}, nil},
		"another encoding": {"#!/bin/sh\n# M\xfcller\n#ENTROPY --name x\necho hi\n", func(s *entropy.Submission) bool { return s.Spec.Name == "x" }, nil},
	} {
		b := newBench(t)
		file := filepath.Join(t.TempDir(), "job.sh")
		if err := os.WriteFile(file, []byte(c.text), 0o700); err != nil {
			t.Fatal(err)
		}
		if code := b.run("submit", file); code != exitOK {
			t.Errorf("%s: exit %d, %s", name, code, b.stderr.String())
			continue
		}
		if s := &b.service.subs[0]; !c.check(s) {
			t.Errorf("%s: %+v", name, s)
		}
		for _, want := range c.says {
			if !strings.Contains(b.stderr.String(), want) {
				t.Errorf("%s: %q is not said in\n%s", name, want, b.stderr.String())
			}
		}
	}
}
