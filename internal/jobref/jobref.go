// Package jobref decides what a reference to a job means: which job a number or a name selects, and which run a
// member of an array means. The control plane applies these rules for all clients.
package jobref

import (
	"context"
	"strconv"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/internal/format/lazyregexp"
	"github.com/entropy-fabric/entropy/internal/reruns"
)

var (
	// generatedID matches a full generated job ID, optionally followed by an array index.
	generatedID = lazyregexp.New(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}(\.[0-9]+)?$`)
	// jobNumber matches 17, #17, 17.3 and Slurm's 17_3. It does not match a leading zero, which indicates a shortened ID.
	jobNumber = lazyregexp.New(`^#?([1-9][0-9]{0,18})(?:[._](0|[1-9][0-9]*))?$`)
	// namedMember matches sweep.3, member 3 of the array named sweep.
	namedMember = lazyregexp.New(`^(.+)(\.[0-9]+)$`)
)

// IsGenerated reports whether ref is a complete generated ID, or that of an array with an index.
func IsGenerated(ref string) bool { return generatedID().MatchString(ref) }

// IsNumber reports whether ref has the form of a job number.
func IsNumber(ref string) bool { return jobNumber().MatchString(ref) }

// ArrayName returns the NAME of a reference of the form NAME.INDEX, or "".
func ArrayName(ref string) string {
	if m := namedMember().FindStringSubmatch(ref); m != nil {
		return m[1]
	}
	return ""
}

// Of returns the shortest reference to a job: its number, or its ID if it has none.
func Of(j *entropy.Job) string {
	if j.Number == 0 {
		return string(j.ID)
	}
	return strconv.FormatUint(j.Number, 10)
}

// OfID is like [Of], but returns the ID if it cannot read the job.
func OfID(ctx context.Context, s reruns.Source, id entropy.JobID) string {
	j, err := s.Job(ctx, id)
	if err != nil {
		return string(id)
	}
	return Of(j)
}

// OfMember is like [Of], but names an array member by its array and index, as in 17.3.
func OfMember(ctx context.Context, s reruns.Source, j *entropy.Job) string {
	if m := j.Spec.Array; m != nil {
		return OfID(ctx, s, m.Of) + "." + strconv.Itoa(m.Index)
	}
	return Of(j)
}
