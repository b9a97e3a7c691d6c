package slurm

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func parse(t *testing.T, line string) Options {
	t.Helper()
	o := Options{}
	if problems := Sbatch().ParseLine(strings.Fields(line), o); problems != nil {
		t.Fatalf("%s: %v", line, problems)
	}
	return o
}

func TestParse(t *testing.T) {
	o := Options{}
	rest, err := Sbatch().Parse(strings.Fields("-HWn4 -J a --job-name b --mem-per-cpu=1G --me=2 job.sh -x y"), o)
	if err == nil || !strings.Contains(err.Error(), "--me is ambiguous") {
		t.Errorf("%q, %v", rest, err)
	}
	rest, err = Sbatch().Parse(strings.Fields("--mem 2G --dep=afterok:1 --exclusive --nice job.sh -x y"), o)
	want := Options{"hold": "", "wait": "", "ntasks": "4", "job-name": "b", "mem": "2G", "dependency": "afterok:1", "exclusive": "", "nice": ""}
	if err != nil || !maps.Equal(o, want) || !slices.Equal(rest, []string{"job.sh", "-x", "y"}) {
		t.Errorf("%v, %q, %v", o, rest, err)
	}
}

func TestInvalidLinesAreRefused(t *testing.T) {
	for _, line := range []string{"--what --gres=gpu:1", "--what=3 --gres=gpu:1", "--what 3 --gres gpu:1", "-Y --gres=gpu:1", "stray --gres=gpu:1", "--hold=1 --gres=gpu:1", "--gres=gpu:1 -t"} {
		if o := (Options{}); Sbatch().ParseLine(strings.Fields(line), o) == nil {
			t.Errorf("%s: read as %v", line, o)
		}
	}
}

func TestShape(t *testing.T) {
	for line, want := range map[string]Shape{
		"":                                    {Nodes: 1, Tasks: 1},
		"-N 2 -n 5 -c 2 --mem-per-cpu=1gb":    {Nodes: 2, Tasks: 5, CPUs: 6, Memory: 6144},
		"-n 8 --ntasks-per-node=4 --mem=1.5G": {Nodes: 2, Tasks: 8, CPUs: 4, Memory: 1536},
		"-N 4-8 -n 2 --mem=0":                 {Nodes: 2, Tasks: 2, CPUs: 1},
		"-w a,b[1-2] --mem=100K":              {Nodes: 3, Tasks: 3, Memory: 1},
		"-n 9 -O":                             {Nodes: 1, Tasks: 9, CPUs: 1},
		"--gres=gpu":                          {Nodes: 1, Tasks: 1, GPUs: 1},
		"--gres=gpu:0":                        {Nodes: 1, Tasks: 1},
		"--gres=gpu:v100":                     {Nodes: 1, Tasks: 1, GPUs: 1, GPUModel: "v100"},
		"--gres=scratch:10G,gpu:a100:2":       {Nodes: 1, Tasks: 1, GPUs: 2, GPUModel: "a100", Resources: []string{"scratch=10G"}},
		"--gres=gres/gpu:2080:3":              {Nodes: 1, Tasks: 1, GPUs: 3, GPUModel: "2080"},
		"-N 2 -G 3":                           {Nodes: 2, Tasks: 2, GPUs: 2},
		"--gpus-per-node=h100:4 --mem-per-gpu=2G":    {Nodes: 1, Tasks: 1, GPUs: 4, GPUModel: "h100", Memory: 8192},
		"-n 3 --gpus-per-task=2 --cpus-per-gpu=4":    {Nodes: 1, Tasks: 3, GPUs: 6, CPUs: 24},
		"--gpus-per-socket=2 --sockets-per-node=2":   {Nodes: 1, Tasks: 1, GPUs: 4},
		"--gpus=2 --ntasks-per-gpu=3":                {Nodes: 1, Tasks: 6, GPUs: 2, CPUs: 6},
		"--gres=gpu:2 --gpus-per-node=2 --mem=512MB": {Nodes: 1, Tasks: 1, GPUs: 2, Memory: 512},
	} {
		if got, err := parse(t, line).Shape(); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v; want %+v", line, got, err, want)
		}
	}
	for _, line := range []string{"-n 0", "-c two", "-N 1-", "--mem=-1", "--mem=4X", "--gres=gpu:a:b", "--gpus=1.5", "--gres=gpu:a:1,gpu:b:1", "-w a[1"} {
		if got, err := parse(t, line).Shape(); err == nil {
			t.Errorf("%s: %+v", line, got)
		}
	}
}

func TestHosts(t *testing.T) {
	for list, want := range map[string]string{"a": "a", "gpu[08-10,7],login": "gpu08 gpu09 gpu10 gpu7 login", "r[1-2]n[1-2]": "r1n1 r1n2 r2n1 r2n2", "n[9-11]": "n9 n10 n11"} {
		names, err := ExpandHosts(list)
		again, _ := ExpandHosts(CompressHosts(names))
		if err != nil || strings.Join(names, " ") != want || !slices.Equal(again, names) {
			t.Errorf("%s: %q, %q, %v", list, names, again, err)
		}
	}
	for _, list := range []string{"a[", "a]", "a[2-1]", "a[]", "a[0-999999999]", "a[0-999]b[0-999]",
		strings.Repeat("a", 256), strings.Repeat("a", 255) + "[1-9]", "a[" + strings.Repeat("0", 255) + "-9]", strings.Repeat("[1]", 256)} {
		if names, err := ExpandHosts(list); err == nil {
			t.Errorf("%s: %d names", list, len(names))
		}
	}
}

func TestTimes(t *testing.T) {
	for text, want := range map[string]time.Duration{"90": 90 * time.Minute, "1:30": 90 * time.Second, "48:00:00": 48 * time.Hour, "1-12": 36 * time.Hour, "1-0:30": 24*time.Hour + 30*time.Minute, "UNLIMITED": 0} {
		if got, err := ParseLimit(text); err != nil || got != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	now := time.Date(2027, 3, 4, 13, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{"now+1hour": "03-04 14:00", "now+120": "03-04 13:02", "NOW+2days": "03-06 13:00", "16:00": "03-04 16:00", "noon": "03-05 12:00",
		"4:30PM": "03-04 16:30", "tomorrow": "03-05 00:00", "2027-05-06T07:08:00": "05-06 07:08", "05/06/27": "05-06 00:00"} {
		if got, err := ParseTime(text, now, false); err != nil || got.Format("01-02 15:04") != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "soon", "now+1fortnight", "now+999999999weeks", "25:00", "2027-02-30"} {
		_, lerr := ParseLimit(text + "x")
		if got, err := ParseTime(text, now, false); err == nil || lerr == nil {
			t.Errorf("%q: %v", text, got)
		}
	}
}

func TestFileName(t *testing.T) {
	env := map[string]string{"SLURM_JOB_ID": "128", "SLURM_JOB_NAME": "%j", "SLURMD_NODENAME": "n1.lab", "SLURM_PROCID": "1"}
	getenv := func(name string) string { return env[name] }
	if got := FileName("%x-%4j-%J-%s-%A_%a-%N-%2t-%%-%q", getenv); got != "%j-0128-128-batch-128_4294967294-n1-01-%-%q" {
		t.Error(got)
	}
	env["SLURM_STEP_ID"] = "0"
	if got := FileName("%J", getenv) + FileName(`a\%j`, getenv); got != "128.0a%j" {
		t.Error(got)
	}
}

func TestExport(t *testing.T) {
	for option, want := range map[string]string{"": "map[A:1 B:2 SLURM_X:3]", "NONE": "map[SLURM_X:3]", "A,MISSING,C=x=y": "map[A:1 C:x=y SLURM_X:3]",
		"ALL,A='p,q',C=it's": "map[A:p,q B:2 C:it's SLURM_X:3]"} {
		if got, err := Export(option, []string{"A=1", "B=2", "SLURM_X=3"}); err != nil || fmt.Sprint(got) != want {
			t.Errorf("%s: %v, %v", option, got, err)
		}
	}
}

func FuzzOptions(f *testing.F) {
	f.Add("-N2 -n5 --gres=gpu:a:2 --mem=1G -w a[1-2],b -t 1-2:3 --begin=now+1day --export=A='b' -o %3j")
	f.Add("--ntasks-per-gpu 2 -é --gpus-per-task= --nice -- x")
	f.Add("--gpu-bind=verbose,mask_gpu:0x3*2,1")
	f.Fuzz(func(t *testing.T, line string) {
		o := Options{}
		Sbatch().ParseLine(strings.Fields(line), o)
		_, _ = ParseTime(o["begin"], time.Unix(0, 0), false)
		_, _ = Export(o["export"], nil)
		FileName(o["output"], func(string) string { return "1" })
		if limit, err := ParseLimit(o["time"]); err == nil && limit < 0 {
			t.Errorf("limit %v", limit)
		}
		if s, err := o.Shape(); err == nil && (s.Nodes < 1 || s.Tasks < s.Nodes || s.CPUs < 0 || s.Memory < 0 || s.GPUs < 0) {
			t.Errorf("%+v", s)
		}
	})
}
