package snapshot

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/human"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
)

// OmissionKind tells why the user must decide on some paths.
type OmissionKind int

// The kinds of [Omission].
const (
	IgnoredFiles OmissionKind = iota + 1 // Git's rules exclude them
	GitHistory                           // a .git directory
)

// Omission is a set of paths on which no .entropyignore has decided. One rule excludes them all, so shipping them lifts
// only that rule. An omission without files only holds others.
type Omission struct {
	Kind OmissionKind
	content
	Path  string      // the first path
	Needs []*Omission // those of the directories above, which must be shipped too

	patterns []string // relative to the project
	members  []*exclusion
	prefix   string // see omissions
}

// Omissions returns what the user has yet to decide on, the largest first. It counts at most limit files in each omitted
// directory. An omission is either inside or outside of the directory "split", which is "" or ends with a slash.
func (s *Snapshot) Omissions(limit int, split string) (list []*Omission) {
	all := s.exclusions(limit)
	of, byKey := map[*exclusion]*Omission{}, map[string]*Omission{}
	for x, key := range groupKeys(all, split) {
		o := byKey[key]
		if o == nil {
			o = &Omission{Kind: x.kind, Path: x.path, prefix: s.prefix}
			byKey[key], list = o, append(list, o)
		}
		of[x], o.members = o, append(o.members, x)
		o.Files, o.Size, o.More, o.Keys = o.Files+x.Files, o.Size+x.Size, o.More || x.More, append(o.Keys, x.Keys...)
	}
	needed := map[*Omission]bool{}
	for _, x := range all {
		for o, above := of[x], x.parent; above != nil && x.Files > 0; above = above.parent {
			if needed[of[above]] = true; of[above] != o && !slices.Contains(o.Needs, of[above]) {
				o.Needs = append(o.Needs, of[above])
			}
		}
	}
	list = slices.DeleteFunc(list, func(o *Omission) bool { return o.Files == 0 && !needed[o] })
	for _, o := range list {
		var others []*exclusion
		if !byName(o.members) {
			others = slices.DeleteFunc(slices.Clone(all), func(x *exclusion) bool { return of[x] == o })
		}
		o.patterns = patternsFor(o.members, others)
	}
	slices.SortStableFunc(list, func(a, b *Omission) int { return cmp.Compare(b.Size, a.Size) })
	return list
}

// CheckDecided refuses a directory in which Git ignores files on which no .entropyignore has decided. Only the user can tell
// data, without which a job may succeed with a wrong result, from credentials. The hint has the lines to choose from.
func (s *Snapshot) CheckDecided() error {
	if !slices.ContainsFunc(s.exclusions(1), func(x *exclusion) bool { return x.kind == IgnoredFiles && x.Files > 0 }) {
		return nil
	}
	var names, lines []string
	rest := []string{"# To decline all the rest, now and later:", staysPrefix + "*"}
	for _, o := range s.Omissions(jobs.MaxTreeEntries, "") {
		if o.Kind != IgnoredFiles {
			continue
		}
		if o.Files > 0 {
			name := o.Name(func(name string) string { return name })
			about := "# " + name + ": " + human.Size(o.Size) + " in " + human.Count(o.Files, "file")
			if len(o.Keys) > 0 {
				about += "; " + o.Keys[0] + " may hold credentials"
			}
			names, lines = append(names, name), append(lines, about)
		}
		lines = append(lines, o.Lines(o.Files == 0 || len(o.Keys) < o.Files, s.Dir, "")...)
		if len(o.patterns) == maxPatterns { // the rest would include some of its files
			rest = nil
		}
	}
	return invalid("the job would run without files that Git ignores: %s", human.Some(names, 5)).
		WithHint("add the lines that you want to %s; ! ships a path:\n%s", filepath.Join(s.Dir, ownIgnoreFile), strings.Join(append(lines, rest...), "\n"))
}

// groupKeys yields the undecided exclusions, with equal keys for those that form one omission: the paths that one rule
// excludes below one of the project's directories. At the top, only many files with one extension are grouped.
func groupKeys(all []*exclusion, split string) func(yield func(*exclusion, string) bool) {
	keyOf := func(x *exclusion) (key string, atTop bool) {
		below, inside := strings.CutPrefix(x.path, split)
		switch first, _, nested := strings.Cut(below, "/"); {
		case x.kind != IgnoredFiles, x.dir && !nested, strings.HasPrefix(path.Base(x.path), "."), !x.dir && len(x.Keys) > 0:
			return x.path, false
		case !nested:
			return x.by + "\n" + path.Join(path.Dir(x.path), "*"+path.Ext(x.path)), true
		case inside:
			return x.by + "\n" + split + first, false
		case strings.HasPrefix(split, first+"/"): // a wildcard below first would reach into split
			return x.by + "\n" + path.Dir(x.path), false
		default:
			return x.by + "\n" + first, false
		}
	}
	sizes := map[string]int{}
	for _, x := range all {
		key, _ := keyOf(x)
		sizes[key]++
	}
	return func(yield func(*exclusion, string) bool) {
		for _, x := range all {
			key, atTop := keyOf(x)
			if atTop && sizes[key] <= maxLiterals && !isLog(x) {
				key = x.path
			}
			if x.kind != 0 && !yield(x, key) {
				return
			}
		}
	}
}

// Name describes the omission's paths, each converted by the given function from a path in the project.
func (o *Omission) Name(convert func(string) string) string {
	names := make([]string, len(o.patterns))
	for i, pattern := range o.patterns {
		names[i] = convert(readable(pattern))
	}
	return human.Some(names, maxLiterals)
}

// staysPrefix begins a comment in an .entropyignore that names a path which the user has chosen not to ship. A real
// exclusion would also remove the empty output directory and the fetched results at that path.
const staysPrefix = "# stays: "

// liftsPrefix begins a comment that limits the next line of an .entropyignore to one of Git's rules. Without it, a
// wildcard would also ship a later file that another rule ignores, such as a key.
const liftsPrefix = "# lifts: "

// liftLines returns the comments that limit a wildcard to the rules that exclude the omission's paths today.
func (o *Omission) liftLines() []string {
	lines := map[string]bool{}
	for _, x := range o.members {
		for _, text := range x.rules.excluders(o.prefix+x.path, x.dir) {
			lines[liftsPrefix+text] = true
		}
	}
	return slices.Sorted(maps.Keys(lines))
}

// Lines returns the lines that record the user's choice in the .entropyignore of the project's subdirectory dir, which
// is "" or ends with a slash. The project is at root.
func (o *Omission) Lines(ship bool, root, dir string) (lines []string) {
	lifts := sync.OnceValue(o.liftLines)
	for _, pattern := range o.patterns {
		wildcard := literal(strings.TrimSuffix(readable(pattern), "/")) != strings.TrimSuffix(pattern, "/")
		switch pattern = "/" + strings.TrimPrefix(pattern, literal(dir)); {
		case ship && o.Kind == GitHistory:
			lines = append(lines, historyLines(pattern, path.Join(root, o.Path))...)
		case ship && wildcard:
			lines = append(append(lines, lifts()...), "!"+pattern)
		case ship:
			lines = append(lines, "!"+pattern)
		default:
			lines = append(lines, staysPrefix+pattern)
		}
	}
	return lines
}

// AddLines appends lines to the .entropyignore of a directory. It does not follow a link that leaves the directory.
func AddLines(dir string, lines []string) error {
	if len(lines) == 0 {
		return nil
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	text, err := root.ReadFile(ownIgnoreFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	flags, added := os.O_APPEND, []byte(nil)
	if decoded, err := textfile.ReadFile(path.Join(dir, ownIgnoreFile), maxIgnoreFile); err == nil && bytes.IndexByte(text, 0) >= 0 { // UTF-16
		flags, text, added = os.O_TRUNC, decoded, decoded
	}
	if len(text) > 0 && text[len(text)-1] != '\n' {
		added = append(added, '\n')
	}
	f, err := root.OpenFile(ownIgnoreFile, os.O_WRONLY|os.O_CREATE|flags, 0o666)
	if err != nil {
		return err
	}
	_, err = f.Write(append(added, strings.Join(lines, "\n")+"\n"...))
	return cmp.Or(err, f.Close())
}
