package analysiscmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// replaceMatching is the value of --replace that overwrites events without removing an import.
const replaceMatching = "matching"

// importSession begins and finishes one import, and explains how it relates to earlier ones.
type importSession struct {
	a       *cli.App
	in      analysis.ImportService
	replace string // the value of --replace

	analysis.Import                 // its ID is 0 before begin
	shared          map[int64]int64 // the number of duplicates, by the earlier import that supplied them
	differs         string          // the first difference from a stored event
	differsFrom     int64           // the import that supplied that event, or 0
}

// maxColumnBytes limits the column names that an import records. Wider files record none.
const maxColumnBytes = 8 << 10

func (s *importSession) begin(ctx context.Context, files []*eventFile) (err error) {
	spec := files[0].spec()
	for _, f := range files[1:] {
		spec.File = head(spec.File+", "+f.spec().File, 1000)
	}
	if len(strings.Join(spec.Columns, ",")) > maxColumnBytes {
		spec.Columns = nil
	}
	if spec.Overwrite = s.replace != ""; spec.Overwrite && s.replace != replaceMatching {
		if spec.Replaces, err = importID(s.replace); err != nil {
			return err
		}
	}
	s.shared = map[int64]int64{}
	s.Import, err = cli.Patiently(ctx, s.a, func() (analysis.Import, error) { return s.in.BeginImport(ctx, spec) })
	return err
}

// note counts the duplicates among the results of a request.
func (s *importSession) note(results []analysis.IngestResult, lines []int) {
	for i := range results {
		if r := &results[i]; r.Status == analysis.IngestDuplicate {
			if s.shared[r.Import]++; r.Differs != "" && s.differs == "" {
				s.differs, s.differsFrom = fmt.Sprintf("%s, line %d: %s", s.File, lines[i], r.Differs), r.Import
			}
		}
	}
}

// end finishes the import, unless sending it has failed. It returns the error to report.
func (s *importSession) end(ctx context.Context, total *importCounts, failed error) error {
	later, cancel := outlast(ctx, pipeGrace) // a signal is the usual end of a pipe
	defer cancel()
	if s.replace != "" {
		return s.endReplacement(later, total, cmp.Or(failed, context.Cause(ctx)))
	}
	if failed == nil && s.ID != 0 {
		_, failed = s.finish(later, total)
	}
	if failed != nil {
		e := *entropy.AsError(failed)
		e.Message += ", after " + total.String()
		return &e
	}
	total.conflict = cmp.Or(total.conflict, s.compare(later))
	return nil
}

func (s *importSession) finish(ctx context.Context, total *importCounts) (analysis.ImportChange, error) {
	c, err := cli.Patiently(ctx, s.a, func() (analysis.ImportChange, error) { return s.in.FinishImport(ctx, s.ID) })
	if c.ID != 0 {
		total.Imports = append(total.Imports, c.ID)
	}
	noteLaterEvents(s.a, c)
	return c, err
}

// endReplacement commits a replacement that was sent in full, and discards any other.
func (s *importSession) endReplacement(ctx context.Context, total *importCounts, failed error) error {
	if failed != nil || s.ID == 0 {
		e := *entropy.AsError(cmp.Or[error](failed, entropy.Errorf(entropy.CodeInvalid, "the input has no records")))
		e.Message += "; nothing was replaced"
		return s.discard(ctx, &e)
	}
	c, err := s.finish(ctx, total)
	switch entropy.ErrorCode(err) {
	case entropy.CodeInvalid, entropy.CodeNotFound, entropy.CodeDiskFull:
		total.noteReasons(s.a)
		return s.discard(ctx, err)
	}
	if err != nil {
		return entropy.AsError(err).WithHint("either all or nothing was replaced; check with: entropy ledger imports ls")
	}
	replaced := "the matching events"
	if s.Replaces != 0 {
		replaced = fmt.Sprint("import ", s.Replaces)
	}
	s.a.Notef("import %d replaces %s; %s", c.ID, replaced, describeChange(c))
	return nil
}

// discard drops the records of a replacement, and returns why.
func (s *importSession) discard(ctx context.Context, why error) error {
	if s.ID != 0 {
		_, _ = s.in.RemoveImport(ctx, s.ID) // if this fails, the control plane drops them after a day
	}
	return why
}

// compare returns an error if stored events differ from their records. It suggests replacing an import only if that
// loses none of its events.
func (s *importSession) compare(ctx context.Context) error {
	if len(s.shared) == 0 {
		return nil
	}
	advice := replaceMatching
	earlier, _ := s.in.Imports(ctx, s.ID) // without the list, the advice is still safe
	for i := range earlier {
		switch m, n := &earlier[i], s.shared[earlier[i].ID]; {
		case m.Mapping["key"] != "": // its IDs do not depend on how a file is read, so matching corrects everything
		case m.ID == s.differsFrom && n >= m.Events:
			advice = fmt.Sprint(m.ID)
		case n >= m.Events && n > 0 && m.File == s.File && s.DefaultSource && m.Source != s.Source:
			s.a.Notef("these events keep the source %s of import %d; to change it, repeat this command with --replace %[2]d", cli.Printable(m.Source), m.ID)
		case n > 0 && n < m.Events && m.File == s.File && m.File != "-" && len(s.shared) == 1: // another encoding or rule can change the IDs
			s.a.Notef("import %d of %s has other events (%d), which stay; if this file is a corrected copy of that one, --replace %[1]d deletes them",
				m.ID, cli.Printable(m.File), m.Events-n)
		}
	}
	if s.differs == "" {
		return nil
	}
	return entropy.Errorf(entropy.CodeConflict, "the stored events differ, and were not changed: %s", s.differs).
		WithHint("to correct those events, repeat this command with --replace %s", advice)
}
