package fleetcmd

import (
	"cmp"
	"time"

	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

// limitFlags holds the flags of "entropy policy set" for the time and memory of jobs.
type limitFlags struct {
	defaultTime, maxTime     time.Duration
	defaultMemory, maxMemory string
}

func (f *limitFlags) register(s *pflag.FlagSet) {
	cli.DurationVar(s, &f.defaultTime, "default-run-timeout", 0, "give jobs without a time limit this `DURATION`; 0 means --max-run-timeout")
	cli.DurationVar(s, &f.maxTime, "max-run-timeout", 0, "refuse jobs with a time limit above this `DURATION`; 0 means no maximum")
	s.StringVar(&f.defaultMemory, "default-mem", "", "give jobs that request no memory this `SIZE`, as in 4Gi; 0 means no default")
	s.StringVar(&f.maxMemory, "max-mem", "", "refuse jobs that request more than this `SIZE` of memory on a node; 0 means no maximum")
}

func (f *limitFlags) edit(p *entropy.Policy, given func(flag string) bool) error {
	l := *cmp.Or(p.Limits, new(service.JobLimits))
	setIf(given("default-run-timeout"), &l.DefaultRunTimeout, entropy.Duration(f.defaultTime))
	setIf(given("max-run-timeout"), &l.MaxRunTimeout, entropy.Duration(f.maxTime))
	for _, m := range []struct {
		flag, text string
		to         *entropy.Amount
	}{{"default-mem", f.defaultMemory, &l.DefaultMemory}, {"max-mem", f.maxMemory, &l.MaxMemory}} {
		if !given(m.flag) {
			continue
		}
		n, err := cli.Amount("--"+m.flag+" ", m.text)
		if err != nil {
			return err
		}
		if n > 0 && n < entropy.Bytes(1<<20) {
			return cli.Usagef("--%s %s is only %s bytes", m.flag, m.text, n).WithHint("add a unit, as in --%s 4Gi", m.flag)
		}
		*m.to = n
	}
	p.Limits = &l
	return nil
}

// limitRows adds the limits that are set to the policy's table.
func limitRows(t *cli.Table, l *service.JobLimits) {
	if l == nil {
		return
	}
	if d := cmp.Or(l.DefaultRunTimeout, l.MaxRunTimeout); d > 0 {
		t.Row("default run timeout", d.String())
	}
	if l.MaxRunTimeout > 0 {
		t.Row("max run timeout", l.MaxRunTimeout.String())
	}
	if l.DefaultMemory > 0 {
		t.Row("default memory", human.Size(int64(l.DefaultMemory/entropy.Unit)))
	}
	if l.MaxMemory > 0 {
		t.Row("max memory", human.Size(int64(l.MaxMemory/entropy.Unit)))
	}
}
