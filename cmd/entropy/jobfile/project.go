package jobfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Setup holds the step that builds a job's environment. Spec is nil if there is none.
type Setup struct{ Spec *entropy.Setup }

// UnmarshalJSON reads a command, or the fields of [entropy.Setup].
func (s *Setup) UnmarshalJSON(b []byte) error {
	if s.Spec = new(entropy.Setup); json.Unmarshal(b, &s.Spec.Command) == nil {
		if s.Spec.Command == "" { // an empty string cancels a setup inherited from the file's defaults
			s.Spec = nil
		}
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if d.Decode(s.Spec) != nil {
		return errors.New("write it as a command, or as {command: COMMAND, files: [PATH]}")
	}
	return nil
}

// Links specifies how to handle symbolic links that point outside a project: "ship", "keep" or "PATH=CHOICE".
type Links []string

// UnmarshalJSON reads one choice, a list of them, or a map of choices by path.
func (l *Links) UnmarshalJSON(b []byte) error {
	var one string
	var list []string
	var byPath map[string]string
	switch {
	case json.Unmarshal(b, &list) == nil:
	case json.Unmarshal(b, &one) == nil:
		list = []string{one}
	case json.Unmarshal(b, &byPath) == nil:
		for _, path := range slices.Sorted(maps.Keys(byPath)) {
			list = append(list, path+"="+byPath[path])
		}
	default:
		return errors.New("write it as ship, keep, or {PATH: ship}")
	}
	*l = list
	return nil
}

// Source is an entry of input_from: another job whose artifacts become this job's inputs. It refers to that job as
// [After] does.
type Source struct{ entropy.Dependency }

// UnmarshalJSON reads the forms of [jobs.ParseInputFrom].
func (s *Source) UnmarshalJSON(b []byte) (err error) {
	var text string
	if json.Unmarshal(b, &text) != nil {
		return errors.New(`write it as "NAME", "DIR=NAME" or "NAME:end"`)
	}
	s.Dependency, err = jobs.ParseInputFrom(text)
	return err
}

// resolve returns s as a dependency. If s refers to a job in the same file by name, the name is replaced by that job's
// ID and becomes the default directory for its results.
func (s Source) resolve(ids map[entropy.JobID]entropy.JobID) entropy.Dependency {
	if id, own := ids[s.Job]; own {
		if s.Into == "." {
			s.Into = string(s.Job)
		}
		s.Job = id
	}
	return s.Dependency
}
