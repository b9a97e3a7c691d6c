package analysiscmd

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/analysis"
	"github.com/entropy-fabric/entropy/cluster/ingest"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/records"
	"github.com/entropy-fabric/entropy/internal/format/reasons"
)

// detectFor is like detect, for an import. Unless flags describe the records, the control plane's rules come before
// the detected mapping, because they may hide personal data.
func (f *eventFile) detectFor(ctx context.Context, in entropy.IngestService, all recordSeq) error {
	undetected := f.detect(all)
	l, o := f.look, f.o
	switch {
	case o.rules != "" || o.columns != (columns{}) || undetected != nil && len(l.sample) == 0:
		return cmp.Or(undetected, f.checkClear())
	case undetected == nil && l.Rules == "" && l.columns.time == "": // envelopes, or nothing that the CLI can read
		f.raw = o.source == "" && len(o.times) == 0
		return nil
	}
	results, err := f.dryRun(ctx, in)
	if err != nil {
		return err
	}
	known := slices.ContainsFunc(results, ruleMatched)
	local := o.source != "" || len(o.times) > 0
	switch {
	case known && local:
		return cli.Usagef("%s: the control plane's rules read this file, so --source and --times do not apply", f.name).
			WithHint("change those rules, or map the file yourself with --time or --normalize")
	case local, len(results) > 0 && !known && (!f.piped || f.format != records.JSON): // a pipe's first objects say little about the rest
		return cmp.Or(undetected, f.checkClear())
	}
	if f.raw = true; undetected == nil && known && f.ordersLike(results) {
		return nil
	}
	if !f.piped {
		f.a.Notef("%s: the control plane's rules decide the events' times, so the records are sent in the file's order", f.name)
	}
	return f.use(ingest.Config{})
}

// ruleMatched reports whether the control plane has a rule for a record, even one that then fails.
func ruleMatched(r analysis.IngestResult) bool {
	return r.Status != analysis.IngestDead || reasons.RuleFailed.In(r.Reason)
}

// previewTimeout limits each request of a preview.
const previewTimeout = 2 * time.Second

// doubtRemoteRules warns in a preview if the import would not use the detected columns.
func (f *eventFile) doubtRemoteRules(ctx context.Context, in entropy.IngestService) {
	if f.o.rules != "" || f.o.columns != (columns{}) || f.look.columns.time == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	if results, err := f.dryRun(ctx, in); err == nil && slices.ContainsFunc(results, ruleMatched) {
		f.look.doubt("the control plane's rules read this file; the import uses them instead of this mapping, unless you name columns with flags")
	}
}

// dryRun asks how the control plane reads the first records of the sample.
func (f *eventFile) dryRun(ctx context.Context, in entropy.IngestService) (results []analysis.IngestResult, err error) {
	r, size := analysis.IngestRequest{DryRun: true}, 0
	for _, rec := range f.look.sample {
		if size += len(rec.Data); size < batchBytes {
			r.Items = append(r.Items, rec.Data)
		}
	}
	if len(r.Items) == 0 { // the first record is too large
		return nil, nil
	}
	err = f.a.NewPatience(cli.SendPatience).Do(ctx, func() (err error) {
		results, err = in.IngestFile(ctx, r)
		return err
	})
	return results, err
}

// ordersLike reports whether the detected times put the sample in the same order as the times of a dry run.
func (f *eventFile) ordersLike(results []analysis.IngestResult) bool {
	var ours, theirs time.Time
	for i, r := range results {
		if r.TS.IsZero() {
			continue
		}
		o, _, _ := f.normalize(f.look.sample[i].Data, 0) // after an error the time is zero, and disagrees
		if o.Event.TS.Compare(ours) != r.TS.Compare(theirs) {
			return false
		}
		ours, theirs = o.Event.TS, r.TS
	}
	return true
}
