package cli

import (
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/when"
)

// KeyValues parses the values of a repeatable k=v flag. If a key repeats, the last value wins.
func KeyValues(flag string, pairs []string) (map[string]string, error) {
	if len(pairs) == 0 {
		return nil, nil
	}
	m := make(map[string]string, len(pairs))
	for _, p := range pairs {
		k, v, ok := strings.Cut(p, "=")
		if !ok || k == "" {
			return nil, Usagef("--%s %q is not of the form key=value", flag, p).WithHint("use --%s key=value", flag)
		}
		m[k] = v
	}
	return m, nil
}

// DataVar registers --data. It makes the path absolute, because users copy printed paths for use elsewhere.
func DataVar(s *pflag.FlagSet, p *string, value, usage string) {
	*p = value
	s.Var((*directory)(p), "data", usage)
}

// directory is the value of a flag that names a directory.
type directory string

func (d *directory) String() string { return string(*d) }

// Type implements pflag.Value.
func (d *directory) Type() string { return "string" }

// Set implements pflag.Value.
func (d *directory) Set(s string) (err error) {
	if s != "" {
		s, err = filepath.Abs(s)
	}
	*d = directory(s)
	return err
}

// Moment parses a time, or a duration from now. A time without a zone is local. It returns nil if s is empty.
func Moment(flag, s string, now time.Time) (*time.Time, error) {
	if s == "" {
		return nil, nil
	}
	if d, err := core.ParseDuration(s); err == nil && d >= 0 {
		t := now.Add(d).UTC()
		return &t, nil
	}
	t, err := (&when.Style{Zone: time.Local}).Parse(s)
	if err != nil {
		return nil, Usagef("--%s %v", flag, err).WithHint("use a time such as '2026-11-20 16:42' or 2026-11-20T16:42:00Z, or a duration from now such as 90s or 2d")
	}
	return &t, nil
}

// duration is a duration flag that also accepts days and weeks.
type duration time.Duration

// String implements [pflag.Value].
func (d *duration) String() string {
	if *d == 0 {
		return "0" // pflag omits this default from the help
	}
	return time.Duration(*d).String()
}

// Type implements [pflag.Value].
func (d *duration) Type() string { return "duration" }

// Set implements [pflag.Value].
func (d *duration) Set(s string) error {
	v, err := core.ParseDuration(s)
	if err != nil {
		e := entropy.AsError(err)
		return errors.New(e.Message + "; " + e.Hint)
	}
	*d = duration(v)
	return nil
}

// DurationVar registers a duration flag that also accepts days and weeks.
func DurationVar(s *pflag.FlagSet, to *time.Duration, name string, value time.Duration, usage string) {
	*to = value
	s.Var((*duration)(to), name, usage)
}

// NotNegative returns a usage error if any duration is negative. The map's keys are flag names.
func NotNegative(flags map[string]time.Duration) error {
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		if flags[name] < 0 {
			return Usagef("--%s is %s, but must not be negative", name, flags[name]).WithHint("use a duration such as --%s 90s, or 0 for no limit", name)
		}
	}
	return nil
}

// Argument returns a validator that requires the number of positional arguments to be in [least, most]. If most < 0,
// there is no upper limit. The last parameter describes a missing argument in the error message.
func Argument(least, most int, what string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return Usagef("%s is required", what)
		case most >= 0 && len(args) > most:
			return Usagef("unexpected argument %q", args[most])
		}
		return nil
	}
}

// HideDefault keeps a default that depends on this machine out of the help.
func HideDefault(s *pflag.FlagSet, flag string) { s.Lookup(flag).DefValue = "" }

// Amounts reads the values NAME=AMOUNT of a repeatable flag.
func Amounts(flag string, values []string) (entropy.Resources, error) {
	pairs, err := KeyValues(flag, values)
	if err != nil || len(pairs) == 0 {
		return nil, err
	}
	r := make(entropy.Resources, len(pairs))
	for name, text := range pairs {
		if err := core.ValidateID("resource", name); err != nil {
			return nil, Usagef("--%s: %v", flag, err)
		}
		if r[name], err = Amount("--"+flag+" "+name+"=", text); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// Amount parses a resource amount. The flag is used only in the error message.
func Amount(flag, text string) (entropy.Amount, error) {
	n, err := jobs.ParseAmount(text)
	if err != nil {
		return 0, Usagef("%s%s is not an amount or is too large", flag, text).
			WithHint("use a value such as %s2, 0.5 or 64G, with up to three decimals and an optional unit: k, M, G, T, Ki, Mi, Gi or Ti", flag)
	}
	return n, nil
}

// ReadTime parses text into *to. If text is empty, *to is left unchanged.
func ReadTime(text string, to *time.Time) error {
	if text == "" {
		return nil
	}
	t, err := (&when.Style{Zone: time.Local}).Parse(text)
	if err != nil {
		return Usagef("the time %v", err).WithHint("use a time such as '2026-01-31 16:42' or 2026-01-31T16:42:00Z")
	}
	*to = t
	return nil
}

// ReadPast is like [ReadTime], but also accepts a duration, which it subtracts from the current time, and the words
// "today" and "yesterday", which mean the start of that day.
func ReadPast(flag, text string, now time.Time, to *time.Time) error {
	if text == "" {
		return nil
	}
	if daysAgo, ok := map[string]int{"today": 0, "yesterday": 1}[text]; ok {
		year, month, day := now.Local().Date()
		*to = time.Date(year, month, day-daysAgo, 0, 0, 0, 0, time.Local).UTC()
	} else if d, err := core.ParseDuration(text); err == nil && d >= 0 {
		*to = now.Add(-d)
	} else if strings.Trim(text, "-.0123456789") == "" && len(text) < len("20261120") || ReadTime(text, to) != nil {
		return Usagef("--%s %q is not a duration or a time", flag, text).WithHint("write it as 2h, 3d, yesterday, 2026-11-20 or '2026-11-20 16:42'")
	}
	return nil
}
