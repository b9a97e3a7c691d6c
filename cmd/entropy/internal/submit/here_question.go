package submit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/checklist"
	"github.com/entropy-fabric/entropy/internal/files/snapshot"
	"github.com/entropy-fabric/entropy/internal/format/human"
)

const (
	maxOffered = 30     // omissions in one question; the next command offers the smaller ones
	maxWeighed = 50_000 // files that are counted in one omitted directory
)

// errAnswered means that the user's answer has changed what is shipped, so the job must be placed again.
var errAnswered = errors.New("the user has chosen what to ship")

// question asks which of the paths that a copy omits should be shipped.
type question struct {
	*hereJob
	listed *snapshot.Snapshot // the enclosing checkout if that is offered, and otherwise the shipped directory
	inner  string             // the current directory's path in listed, with a final slash unless it is ""

	items    []*checklist.Item
	checkout *checklist.Item // nil unless it is offered
	of       map[*snapshot.Omission]*checklist.Item
	all      []*snapshot.Omission
}

// decide refuses the listing of the directory if it has undecided paths. The user of a typed command is asked instead, and
// decide returns errAnswered after it has saved the answer.
func (h *hereJob) decide(ctx context.Context, s *snapshot.Snapshot) error {
	refusal := s.CheckDecided()
	if h.asked || !h.App.Typed() {
		return refusal
	}
	h.asked = true
	q := &question{hereJob: h, listed: s, of: map[*snapshot.Omission]*checklist.Item{}}
	if q.offerCheckout(ctx); refusal == nil && q.checkout == nil { // the Git history alone is no reason to ask
		return nil
	}
	if inner := PathBelow(q.listed.Dir, h.cwd); inner != "." {
		q.inner = inner + "/"
	}
	q.offerOmissions()
	if len(q.items) == 0 {
		return refusal
	}
	answered, err := checklist.Ask(ctx, h.App.Terminal(), "entropy: the job runs in a copy of your directory. What else should be uploaded for it?", q.items)
	if err != nil || !answered {
		return cmp.Or(err, refusal)
	}
	if err := q.save(); err != nil {
		return fmt.Errorf("cannot save your answer: %w", err)
	}
	return errAnswered
}

// offerCheckout offers the checkout around the directory, unless that cannot be shipped.
func (q *question) offerCheckout(ctx context.Context) {
	if q.enclosing == "" || !q.canStartBelow() {
		return
	}
	o, err := projectOptions(q.App, q.enclosing, nil, true)
	if err != nil {
		return
	}
	whole, err := snapshot.Project(ctx, q.enclosing, o)
	if err != nil {
		return
	}
	files, size := whole.Totals()
	ownFiles, ownSize := q.listed.Totals()
	rest := sizeText(max(0, files-ownFiles), max(0, size-ownSize), false)
	q.checkout = &checklist.Item{Name: "the rest of the checkout", Detail: rest + ", below " + q.enclosing}
	q.listed, q.items = whole, []*checklist.Item{q.checkout}
}

func (q *question) offerOmissions() {
	q.all = q.listed.Omissions(maxWeighed, q.inner)
	rank := map[snapshot.OmissionKind]int{snapshot.GitHistory: 1} // after the files
	slices.SortStableFunc(q.all, func(a, b *snapshot.Omission) int { return rank[a.Kind] - rank[b.Kind] })
	offered := 0
	for _, o := range q.all {
		if o.Files > 0 && (offered < maxOffered || o.Kind == snapshot.GitHistory) {
			q.of[o], offered = q.describe(o), offered+1
		}
	}
	for _, o := range q.all {
		item := q.of[o]
		if item == nil || slices.ContainsFunc(o.Needs, func(above *snapshot.Omission) bool { return above.Files > 0 && q.of[above] == nil }) {
			delete(q.of, o)
			continue
		}
		for _, above := range o.Needs {
			if above.Files > 0 {
				item.Needs = append(item.Needs, q.of[above])
			}
		}
		if q.checkout != nil && !strings.HasPrefix(o.Path, q.inner) {
			item.Needs = append(item.Needs, q.checkout)
		}
		q.items = append(q.items, item)
	}
}

func (q *question) describe(o *snapshot.Omission) *checklist.Item {
	item := &checklist.Item{Detail: sizeText(o.Files, o.Size, o.More), Risky: len(o.Keys) > 0}
	item.Name = o.Name(func(name string) string { return seenFrom(q.inner, name) })
	if target, err := os.Readlink(filepath.Join(q.listed.Dir, o.Path)); err == nil && o.Files == 1 {
		item.Detail = "a link to " + target + "; a target outside the directory is uploaded only with --links ship"
	}
	if o.Kind == snapshot.GitHistory {
		item.Name, item.Detail = "the Git history", human.Size(o.Size)+", with all branches and stashes, but no remotes or hooks"
		if o.Path != ".git" {
			item.Name += " of " + seenFrom(q.inner, path.Dir(o.Path))
		}
	}
	switch keys := o.Keys; {
	case len(keys) == 1 && keys[0] == o.Path && o.Files == 1:
		item.Detail += "; may hold credentials"
	case len(keys) > 0:
		item.Detail += "; may hold credentials, in " + seenFrom(q.inner, keys[0])
	}
	return item
}

func sizeText(files int, size int64, more bool) string {
	text := human.Size(size) + " in " + human.Count(files, "file")
	if more {
		return "over " + text
	}
	return text
}

// save records the answer. The choices below the current directory go into its own .entropyignore.
func (q *question) save() error {
	chosen := map[*snapshot.Omission]bool{}
	for o, item := range q.of {
		if item.Chosen {
			for _, needed := range append(slices.Clip(o.Needs), o) {
				chosen[needed] = true
			}
		}
	}
	var inner, outer []string
	for _, o := range q.all {
		below := func(other *snapshot.Omission) bool { return q.of[other] != nil && slices.Contains(other.Needs, o) }
		switch {
		case q.of[o] == nil && (o.Files > 0 || !slices.ContainsFunc(q.all, below)): // it was not offered
		case !chosen[o] && slices.ContainsFunc(o.Needs, func(above *snapshot.Omission) bool { return !chosen[above] && !slices.Contains(above.Needs, o) }):
		case strings.HasPrefix(o.Path, q.inner):
			inner = append(inner, o.Lines(chosen[o], q.listed.Dir, q.inner)...)
		default:
			outer = append(outer, o.Lines(chosen[o], q.listed.Dir, "")...)
		}
	}
	var err error
	if q.checkout != nil && !q.checkout.Chosen {
		inner, outer = append(inner, snapshot.StaysBelow), nil
	} else if q.checkout != nil {
		err = saveConsent(q.App, q.cwd, q.enclosing)
	}
	if err = cmp.Or(err, snapshot.AddLines(q.cwd, inner), snapshot.AddLines(q.listed.Dir, outer)); err != nil {
		return err
	}
	fmt.Fprintf(q.App.Terminal(), "Saved. To change the answer, edit %s.\n", strings.Join(q.savedIn(inner, outer), " and "))
	if slices.ContainsFunc(q.all, func(o *snapshot.Omission) bool { return chosen[o] && o.Kind == snapshot.GitHistory }) {
		fmt.Fprintln(q.App.Terminal(), "Until you commit or ignore .entropyignore, Git reports it as a change, both here and in the job.")
	}
	return nil
}

// savedIn returns the files that hold the answer.
func (q *question) savedIn(inner, outer []string) (files []string) {
	if len(inner) > 0 {
		files = append(files, ".entropyignore")
	}
	if len(outer) > 0 {
		files = append(files, filepath.Join(q.listed.Dir, ".entropyignore"))
	}
	if q.checkout != nil && q.checkout.Chosen {
		files = append(files, consentFile(q.App))
	}
	return files
}
