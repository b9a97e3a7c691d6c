package jobs

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// Artifact is a content-addressed file that a job produced.
type Artifact struct {
	Name   string `json:"name"` // relative path, slash-separated
	SHA256 string `json:"sha256"`
	Size   int64  `json:"size"`
	Mode   uint32 `json:"mode,omitempty"` // permission bits; 0 means 0644
	// Replaces is the hash of the submitter's original file with this name. Only the shipped batch jobs of
	// release 0.6.0 and earlier have it.
	Replaces string `json:"replaces,omitempty"`
}

// Perm returns the permission bits of the file.
func (a *Artifact) Perm() uint32 {
	return cmp.Or(a.Mode, 0o644)
}

// ArtifactQuery selects artifacts of a job.
type ArtifactQuery struct {
	JobID   core.JobID
	Attempt int      // 0 selects the job's result; otherwise the number of an unsuccessful attempt
	Names   []string // empty means all
	Skip    int      // number of leading artifacts to skip
	Offset  int64    // number of leading bytes to leave out of the first artifact
	// Changes makes Names the hashes of content in FileDelivery.Changes or in the job's project. Only the job's owner and
	// admins may read those, and its tenant if it is shared.
	Changes bool
}

// Select returns the artifacts of j that match the query, or CodeNotFound for an unknown attempt or name.
func (q *ArtifactQuery) Select(j *Job) ([]Artifact, error) {
	list := j.Artifacts
	if q.Attempt != 0 {
		i := slices.IndexFunc(j.Attempts, func(a Attempt) bool { return a.Number == q.Attempt })
		if i < 0 {
			return nil, core.Errorf(core.CodeNotFound, "job %s has no attempt %d on record", j.ID, q.Attempt).WithHint("list its attempts with entropy job %s", j.ID)
		}
		list = j.Attempts[i].Artifacts
	}
	if len(q.Names) > 0 {
		byName := make(map[string]int, len(list))
		for i := range list {
			byName[list[i].Name] = i
		}
		chosen := make([]Artifact, len(q.Names))
		for i, name := range q.Names {
			k, ok := byName[name]
			if !ok {
				return nil, core.Errorf(core.CodeNotFound, "job %s has no artifact %q", j.ID, name).WithHint("entropy artifacts ls %s", j.ID)
			}
			chosen[i] = list[k]
		}
		list = chosen
	}
	return list[min(max(q.Skip, 0), len(list)):], nil
}

// Values of JobSpec.ArtifactsOn.
const (
	ArtifactsAlways    = "always"
	ArtifactsOnSuccess = "success"
)

// ArtifactPattern is a parsed shell-style glob that selects the files to keep from a job.
type ArtifactPattern struct {
	Elements []PatternElement // slash-separated elements; empty means the directory itself
	Dir      bool             // the pattern ends in a slash and matches only directories
}

// PatternElement is the part of a pattern that matches the name of one file or
// directory, or, as "**", any number of directories.
type PatternElement struct {
	Text string
	Wild bool // Text contains wildcards; otherwise it is a literal name
}

// Exact reports whether the pattern has no wildcard, and so names one file or directory.
func (p *ArtifactPattern) Exact() bool {
	return !slices.ContainsFunc(p.Elements, func(e PatternElement) bool { return e.Wild })
}

// String formats the pattern in the syntax that [ArtifactPatterns] parses.
func (p *ArtifactPattern) String() string {
	words := make([]string, len(p.Elements), len(p.Elements)+1)
	for i, e := range p.Elements {
		if words[i] = e.Text; !e.Wild {
			words[i] = escapePattern(e.Text)
		}
	}
	if p.Dir {
		words = append(words, "")
	}
	return cmp.Or(strings.Join(words, "/"), ".")
}

// Matches reports whether the element matches name. A wildcard does not match a leading dot.
func (e *PatternElement) Matches(name string) bool {
	if !e.Wild {
		return e.Text == name
	}
	if strings.HasPrefix(name, ".") && !strings.HasPrefix(e.Text, ".") {
		return false
	}
	ok, err := path.Match(e.Text, name)
	return ok && err == nil
}

// Deep reports whether the element is "**", which matches any number of directories.
func (e *PatternElement) Deep() bool { return e.Wild && e.Text == "**" }

// ArtifactPatterns parses one entry of JobSpec.Artifacts into one pattern per brace alternative. It returns
// CodeInvalid if the glob is malformed or points outside the working directory.
func ArtifactPatterns(glob string) ([]ArtifactPattern, error) {
	if len(glob) > 4096 || !utf8.ValidString(glob) || strings.ContainsAny(glob, "\x00\n\r") {
		return nil, patternError(glob, "must be one line of UTF-8 of at most 4096 bytes", "use * to match such names")
	}
	texts, err := expandBraces(glob, nil)
	if err != nil {
		return nil, err
	}
	list := make([]ArtifactPattern, len(texts))
	for i, text := range texts {
		if list[i], err = parsePattern(glob, text); err != nil {
			return nil, err
		}
	}
	return list, nil
}

func patternError(glob, what, hint string) error {
	return core.Errorf(core.CodeInvalid, "artifact glob %q %s", plain.Cut(glob), what).WithHint("%s", hint)
}

func parsePattern(glob, text string) (ArtifactPattern, error) {
	p := ArtifactPattern{Dir: strings.HasSuffix(text, "/")}
	switch {
	case text == "":
		return p, patternError(glob, "is empty", "use . to keep the whole working directory")
	case text[0] == '/':
		return p, patternError(glob, "is not relative to the working directory", "use a relative path, or copy the file into $ENTROPY_ARTIFACT_DIR")
	case text == "~" || strings.HasPrefix(text, "~/"):
		return p, patternError(glob, "begins with ~, which is not expanded", "copy the file into $ENTROPY_ARTIFACT_DIR")
	}
	for e := range strings.SplitSeq(text, "/") {
		switch e {
		case "", ".":
			continue
		case "..":
			return p, patternError(glob, "points outside the working directory", "copy the file into $ENTROPY_ARTIFACT_DIR")
		}
		if strings.Contains(e, "[[:") || strings.Contains(e, "[^[:") || strings.Contains(e, "[![:") {
			return p, patternError(glob, "uses a named character class, which is not supported", "use a range, such as [0-9]")
		}
		e = strings.ReplaceAll(e, "[!", "[^") // convert the shell's negation syntax to that of path.Match
		if _, err := path.Match(e, ""); err != nil {
			return p, patternError(glob, "is malformed", `close its brackets, or escape special characters with \`)
		}
		wild := hasWildcard(e)
		if !wild {
			e = unescape(e)
		}
		p.Elements = append(p.Elements, PatternElement{e, wild})
	}
	return p, nil
}

// hasWildcard reports whether e contains an unescaped wildcard.
func hasWildcard(e string) bool {
	for i := 0; i < len(e); i++ {
		switch e[i] {
		case '\\':
			i++
		case '*', '?', '[':
			return true
		}
	}
	return false
}

// unescape removes backslash escapes.
func unescape(s string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	b := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+1 < len(s) {
			i++
		}
		b = append(b, s[i])
	}
	return string(b)
}

// escapePattern escapes text so that it matches literally in a pattern.
func escapePattern(text string) string {
	if !strings.ContainsAny(text, `*?[]{},\`) {
		return text
	}
	b := make([]byte, 0, 2*len(text))
	for i := 0; i < len(text); i++ {
		if strings.IndexByte(`*?[]{},\`, text[i]) >= 0 {
			b = append(b, '\\')
		}
		b = append(b, text[i])
	}
	return string(b)
}

// expandBraces appends the brace expansions of glob to list. As in a shell, braces without a comma are literal.
func expandBraces(glob string, list []string) ([]string, error) {
	open, end, commas := findBraces(glob)
	if open < 0 {
		if len(list) == MaxGlobs {
			return nil, patternError(glob, "has too many alternatives", "use a wildcard, or keep a whole directory")
		}
		return append(list, glob), nil
	}
	if len(commas) == 0 { // a sequence such as {1..3}
		return nil, patternError(glob, "uses a brace sequence, which is not supported", "use a list, such as {1,2,3}, or a range, such as [1-3]")
	}
	from := open + 1
	var err error
	for _, to := range append(commas, end) {
		if list, err = expandBraces(glob[:open]+glob[from:to]+glob[end+1:], list); err != nil {
			return nil, err
		}
		from = to + 1
	}
	return list, nil
}

// findBraces returns the offsets of the first pair of braces that contains alternatives or a sequence, and of the
// commas between the alternatives. If there is no such pair, open is -1.
func findBraces(s string) (open, end int, commas []int) {
	type brace struct {
		at    int
		comma bool
	}
	var unclosed []brace
	open = -1
	dots, escaped := -1, false // dots is the offset of the latest ".."
	for i := range len(s) {
		if strings.HasPrefix(s[i:], "..") {
			dots = i
		}
		switch last := len(unclosed) - 1; {
		case escaped || s[i] == '\\':
			escaped = !escaped
		case s[i] == '{':
			unclosed = append(unclosed, brace{at: i})
		case s[i] == ',' && last >= 0:
			unclosed[last].comma = true
		case s[i] == '}' && last >= 0:
			if b := unclosed[last]; (b.comma || dots > b.at) && (open < 0 || b.at < open) {
				open = b.at
			}
			unclosed = unclosed[:last]
		}
	}
	if open >= 0 {
		end, commas = closingBrace(s, open)
	}
	return open, end, commas
}

// closingBrace returns the offset of the brace that closes the one at open, or 0, and the offsets of the top-level commas
// between them.
func closingBrace(s string, open int) (end int, commas []int) {
	depth := 0
	for i := open; i < len(s); i++ {
		switch s[i] {
		case '\\':
			i++
		case '{':
			depth++
		case ',':
			if depth == 1 {
				commas = append(commas, i)
			}
		case '}':
			if depth--; depth == 0 {
				return i, commas
			}
		}
	}
	return 0, nil
}
