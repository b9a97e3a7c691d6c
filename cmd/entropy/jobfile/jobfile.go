package jobfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/internal/format/textfile"
	"github.com/entropy-fabric/entropy/internal/format/yamlfile"
)

// MaxSize bounds a job file, in bytes.
const MaxSize = yamlfile.MaxSize

// Job is one job or array in a job file. Zero values have the same meaning as in [entropy.JobSpec] and
// [entropy.Submission].
type Job struct {
	// A new field needs omitempty: the JSON of a Job identifies an actor's children, also across an upgrade.

	ID       entropy.JobID `json:"id"`
	Hold     bool          `json:"hold"`
	Array    Range         `json:"array"`     // "0-99", "3,7,9", "1-10%2", or one index
	EachLine string        `json:"each_line"` // path relative to the job file; each line of that file makes one array member
	Replace  string        `json:"replace"`
	Inputs   []string      `json:"inputs"` // files and directories, relative to the job file
	After    []After       `json:"after"`
	Nodes    Nodes         `json:"nodes"` // 4, "2-4", or a map

	Params     []entropy.Param `json:"params,omitempty"`      // written as a map; each combination makes one array member
	ParamsFile string          `json:"params_file,omitempty"` // a CSV file, relative to the job file; each row is combined with Params

	Project   string   `json:"project"`    // a directory, relative to the job file
	Links     Links    `json:"links"`      // handling of symbolic links that point outside the project
	Setup     Setup    `json:"setup"`      // a command, or a map
	InputFrom []Source `json:"input_from"` // jobs whose artifacts are inputs

	MaxRunning  int `json:"max_running"`            // limit on concurrently running array members, like %N in Array
	MaxFailures int `json:"max_failures,omitempty"` // see entropy.ArraySpec

	entropy.JobSpec // its Inputs, After, Array, Nodes, Project and Setup stay empty

	Line int `json:"-"` // line on which the job starts
}

// Range holds the indexes of an array. Spec is nil if the job is not an array.
type Range struct{ Spec *entropy.ArraySpec }

// UnmarshalJSON reads the forms of [jobs.ParseArray], or a list of indexes.
func (r *Range) UnmarshalJSON(b []byte) (err error) {
	var s string
	if json.Unmarshal(b, &s) != nil {
		s = strings.NewReplacer("[", "", "]", "", `"`, "", " ", "").Replace(string(b))
	}
	r.Spec, err = jobs.ParseArray(s)
	return err
}

// Nodes holds the node count and settings of a multi-node job. Spec is nil for a single-node job.
type Nodes struct{ Spec *entropy.Nodes }

// UnmarshalJSON reads 4, "2-4", or the fields of [entropy.Nodes].
func (n *Nodes) UnmarshalJSON(b []byte) error {
	n.Spec = new(entropy.Nodes)
	if len(b) == 0 || b[0] != '{' {
		return n.Spec.UnmarshalJSON(b)
	}
	type fields entropy.Nodes // drops UnmarshalJSON, so that unknown fields are rejected
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	return d.Decode((*fields)(n.Spec))
}

// After is a dependency. It refers to a job in the same file by name, or else to an existing job by ID, number or
// name. It is written as "NAME", "NAME:end" or a map.
type After struct{ entropy.Dependency }

// UnmarshalJSON reads "NAME", "NAME:end" or {"job": NAME, "on": "end"}. Names of
// jobs in the file may be any text without a colon.
func (a *After) UnmarshalJSON(b []byte) error {
	var s string
	if json.Unmarshal(b, &s) == nil {
		name, on, _ := bytes.Cut([]byte(s), []byte(":"))
		a.Job, a.On = entropy.JobID(name), string(on)
		return a.check()
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&a.Dependency); err != nil {
		return errors.New(`write it as "NAME", "NAME:end" or {job: NAME, on: end}`)
	}
	return a.check()
}

func (a *After) check() error {
	switch a.On {
	case "", jobs.OnEnd, jobs.OnFailure:
	case jobs.OnSuccess:
		a.On = ""
	default:
		return fmt.Errorf("unknown condition %q: use success, failure or end", a.On)
	}
	if a.Job == "" {
		return errors.New("a job is required")
	}
	return nil
}

// Read parses a job file and returns its jobs in order, with the file's defaults applied. The name is used in errors.
// An invalid file yields an [entropy.Error] with CodeInvalid or CodeTooLarge that gives the line.
func Read(name string, r io.Reader) ([]Job, error) {
	in, err := textfile.NewReader(r, textfile.Options{})
	if err != nil {
		return nil, textfile.Name(name, err)
	}
	text, err := textfile.ReadAll(in, MaxSize)
	if entropy.ErrorCode(err) != entropy.CodeTooLarge && err != nil {
		return nil, textfile.Name(name, err)
	}
	if err != nil {
		return nil, entropy.Errorf(entropy.CodeTooLarge, "%s is larger than %d bytes", name, MaxSize).
			WithHint("upload data with inputs, and use an array for many similar jobs")
	}
	d := reader{&yamlfile.Decoder{File: name, Keys: "docs/jobs/job-files.md", Zone: time.Local}}
	jobs, err := d.document(text)
	if err != nil {
		return nil, err
	}
	if err := checkNames(name, jobs); err != nil {
		return nil, err
	}
	return jobs, nil
}

// reader reads the document of a job file.
type reader struct{ *yamlfile.Decoder }

func (d reader) document(text []byte) ([]Job, error) {
	all, err := d.Documents(text)
	switch {
	case err != nil:
		return nil, err
	case len(all) == 0:
		return nil, entropy.Errorf(entropy.CodeInvalid, "%s is empty", d.File)
	case len(all) > 1:
		return nil, d.Errorf(all[1], "only one YAML document is allowed; list several jobs under jobs")
	}
	return d.top(all[0])
}

// top reads the top-level mapping, which is either one job or a list of jobs with defaults.
func (d reader) top(n *yaml.Node) ([]Job, error) {
	var list, defaults *yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		switch n.Content[i].Value {
		case "jobs":
			list = n.Content[i+1]
		case "defaults":
			defaults = n.Content[i+1]
		}
	}
	if list == nil && defaults == nil {
		j, err := d.job(nil, n)
		return []Job{j}, err
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		if k := n.Content[i]; k.Value != "jobs" && k.Value != "defaults" {
			return nil, d.Errorf(k, "only jobs and defaults are allowed at the top level; move %s into one of them", k.Value)
		}
	}
	if err := d.Once(n); err != nil {
		return nil, err
	}
	if list == nil || list.Kind != yaml.SequenceNode || len(list.Content) == 0 {
		return nil, d.Errorf(n, "jobs is required and must be a list of jobs")
	}
	if len(list.Content) > entropy.MaxBatch {
		return nil, d.Errorf(list, "the file has %d jobs, but the limit is %d; use an array for similar jobs", len(list.Content), entropy.MaxBatch)
	}
	jobs := make([]Job, len(list.Content))
	for i, item := range list.Content {
		var err error
		if jobs[i], err = d.job(defaults, item); err != nil {
			return nil, err
		}
	}
	return jobs, nil
}

// job reads one job on top of the defaults. Maps are merged, and all other values are replaced.
func (d reader) job(defaults, n *yaml.Node) (Job, error) {
	j := Job{Line: n.Line}
	quoteAfter(defaults)
	quoteAfter(n)
	if defaults != nil {
		if err := d.readJob(defaults, &j, "defaults"); err != nil {
			return j, err
		}
		if j.ID != "" || j.JobSpec.Name != "" {
			return j, d.Errorf(defaults, "defaults cannot set id or name")
		}
	}
	if err := d.readJob(n, &j, "job"); err != nil {
		return j, err
	}
	if (len(j.Params) > 0 || j.ParamsFile != "") && (j.Array.Spec != nil || j.EachLine != "") {
		return j, d.Errorf(n, "params and params_file cannot be combined with array or each_line")
	}
	if j.JobSpec.RetryOf != "" {
		return j, d.Errorf(n, "retry_of cannot be set in a job file; entropy retry sets it")
	}
	return j, nil
}

// quoteAfter tags the numbers under "after" and "input_from" as strings. They are job numbers, and 17.10 (member 10
// of array 17) must not be read as 17.1.
func quoteAfter(job *yaml.Node) {
	var quote func(n *yaml.Node)
	quote = func(n *yaml.Node) {
		if n.Anchor == "" && (n.Tag == "!!int" || n.Tag == "!!float") {
			n.Tag = "!!str"
		}
		for _, child := range n.Content {
			quote(child)
		}
	}
	for i := 0; job != nil && i+1 < len(job.Content); i += 2 {
		if job.Content[i].Value == "after" || job.Content[i].Value == "input_from" {
			quote(job.Content[i+1])
		}
	}
}

// checkNames rejects duplicate job names, which would make dependencies ambiguous.
func checkNames(file string, jobs []Job) error {
	lines := make(map[string]int)
	for i := range jobs {
		name := jobs[i].Name
		if name == "" {
			continue
		}
		if first, twice := lines[name]; twice {
			return entropy.Errorf(entropy.CodeInvalid, "%s:%d: the name %q is already used by the job at line %d", file, jobs[i].Line, name, first).
				WithHint("rename one of them: after refers to jobs by name")
		}
		lines[name] = jobs[i].Line
	}
	return nil
}

// Submissions converts jobs to submissions for one atomic request. It calls newID for each job without an ID, and
// replaces references to the file's job names with IDs. The caller must fill in the inputs, the project, the lines
// of each_line and the rows of params_file.
func Submissions(list []Job, newID func() string) []entropy.Submission {
	ids := make(map[entropy.JobID]entropy.JobID)
	subs := make([]entropy.Submission, len(list))
	for i := range list {
		j := &list[i]
		id := j.ID
		if id == "" {
			id = entropy.JobID(newID())
		}
		if j.Name != "" {
			ids[entropy.JobID(j.Name)] = id
		}
		subs[i] = entropy.Submission{ID: id, Spec: j.JobSpec, Hold: j.Hold, Atomic: true}
		subs[i].Spec.Setup = j.Setup.Spec
		if spec := &subs[i].Spec; j.Nodes.Spec != nil {
			if spec.Nodes = j.Nodes.Spec; spec.Disconnect.Worker == "" {
				spec.Disconnect.Worker = jobs.DisconnectStop
			}
		}
		if j.Array.Spec != nil || len(j.Params) > 0 {
			array := *cmp.Or(j.Array.Spec, &entropy.ArraySpec{Params: j.Params})
			array.Replace, array.MaxRunning = j.Replace, cmp.Or(j.MaxRunning, array.MaxRunning)
			subs[i].Array = &array
		}
	}
	for i := range list {
		for _, a := range list[i].After {
			if id, own := ids[a.Job]; own {
				a.Job = id
			}
			subs[i].Spec.After = append(slices.Clip(subs[i].Spec.After), a.Dependency)
		}
		for _, s := range list[i].InputFrom {
			subs[i].Spec.After = append(slices.Clip(subs[i].Spec.After), s.resolve(ids))
		}
	}
	return subs
}
