package analysiscmd

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/analysis/imports"
)

// source returns the name that the file's series get: that of --source, or else the file's.
func (f *eventFile) source() string {
	base, _, _ := strings.Cut(filepath.Base(f.name), ".")
	switch {
	case f.o.source != "":
		return f.o.source
	case f.format == records.XES:
		return records.Stem(f.name)
	case base == "" || base == "-":
		return "import"
	}
	return kind(base)
}

// sourceExists reports whether the file's source has an earlier import.
func (f *eventFile) sourceExists() bool {
	return slices.ContainsFunc(f.earlier, func(m analysis.Import) bool { return m.Source == f.source() })
}

// isTable reports whether the file is mapped by its columns, rather than by rules.
func (f *eventFile) isTable() bool { return !f.raw && f.look.columns.time != "" }

// detectsMeasures reports whether a table's outcome, duration and value are extras that the user did not ask for. The import
// must then not fail because of them. With a key, they are all that is stored.
func (f *eventFile) detectsMeasures() bool {
	return f.o.columns.measures == (measures{}) && f.look.columns.key == ""
}

// spec describes the file, whose mapping has been detected, as an import.
func (f *eventFile) spec() analysis.ImportSpec {
	s := analysis.ImportSpec{File: filepath.Base(f.name), Source: f.o.source, Columns: f.look.names}
	if s.Source == "" && (f.format == records.XES || f.isTable()) {
		s.Source, s.DefaultSource = f.source(), true
	}
	if l := f.look; f.isTable() {
		s.Mapping = l.columns.byUse()
		s.Mapping["key"], s.Mapping[unitFlag] = l.columns.key, l.columns.unit
		if f.detectsMeasures() {
			s.Mapping[imports.Detected] = "outcome,duration,value"
		}
		for key, setting := range timeSettings(&l.times) {
			s.Mapping[key] = cmp.Or(f.o.times[key], *setting)
		}
		maps.DeleteFunc(s.Mapping, func(_, v string) bool { return v == "" })
	}
	return s
}

// inherit completes the flags' columns, and the time settings, from the source's last import that had the file's fields, or a key.
// Detection alone depends on the values, so a small export could start other series. With --time, only the outcome, duration
// and value are inherited.
func (f *eventFile) inherit(times *ingest.Times) columns {
	l, c := f.look, f.o.columns
	i := slices.IndexFunc(f.earlier, func(m analysis.Import) bool {
		added := slices.ContainsFunc(l.names, func(name string) bool { return !slices.Contains(m.Columns, name) })
		return m.Source == f.source() && m.Mapping != nil && (!added || m.Mapping["key"] != "")
	})
	if i < 0 {
		return c
	}
	was, named := f.earlier[i].Mapping, slices.Collect(maps.Values(c.byUse()))
	take := func(to *string, name string) {
		if name == noColumn || !slices.Contains(named, name) && (slices.Contains(l.names, name) || strings.Contains(name, "{")) {
			*to = cmp.Or(*to, name)
		}
	}
	if take(&c.outcome, was["outcome"]); c.duration == "" && c.value == "" {
		take(&c.duration, was["duration"])
		take(&c.value, was["value"])
	}
	if column := l.field(c.duration); column != nil && c.duration == was["duration"] && column.isNumber() {
		c.unit, l.unitless = cmp.Or(c.unit, was[unitFlag]), was[unitFlag] == ""
	}
	if c.time != "" {
		return c
	}
	for use, to := range map[string]*string{"time": &c.time, "step": &c.step, "case": &c.caseID, "entity": &c.entity} {
		take(to, cmp.Or(was[use], noColumn))
	}
	l.inherited = "settings without a flag are those of " + f.earlier[i].File
	settings := timeSettings(times)
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if to := settings[key]; was[key] != "" && *to == "" && f.o.times[key] == "" {
			*to = was[key]
			l.inherited += ", " + key + "=" + *to
		}
	}
	return c
}

// suggestSource prints a note if the file's name would start new series, although an earlier import had the same columns.
func (f *eventFile) suggestSource() {
	spec := f.spec()
	if !spec.DefaultSource {
		return
	}
	earlier := slices.DeleteFunc(slices.Clone(f.earlier), func(i analysis.Import) bool {
		return i.Source == "" || i.Events == 0 || !slices.Equal(slices.Sorted(slices.Values(i.Columns)), spec.Columns)
	})
	if len(earlier) == 0 || slices.ContainsFunc(earlier, func(i analysis.Import) bool { return i.Source == spec.Source }) {
		return
	}
	f.a.Notef("%s has the same columns as %s (import %d), but its name starts the new source %s; "+
		"to continue the earlier one, use --source %s (with --replace once the file is imported)",
		f.name, cli.Printable(earlier[0].File), earlier[0].ID, spec.Source, cli.Printable(cli.ShellWords([]string{earlier[0].Source})))
}
