package childkey

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// Attempt is the attempt of a job from which a program submits. Its zero value stands for a program that is not a job.
type Attempt struct {
	jobs.Spawner
	Counts *Counts
}

// Counts holds how often an attempt has submitted each spec.
type Counts struct {
	mu     sync.Mutex
	bySpec map[string]int64
	prefix string // if set, the counts are kept in files with this path prefix instead, so that processes can share them
}

type (
	attemptKey struct{}
	turnKey    struct{}
)

// With returns the context of a handler that runs as an attempt.
func With(ctx context.Context, a Attempt) context.Context {
	return context.WithValue(ctx, attemptKey{}, a)
}

// WithTurn returns the context of a named actor's turn.
func WithTurn(ctx context.Context) context.Context { return context.WithValue(ctx, turnKey{}, true) }

// InTurn reports whether ctx comes from [WithTurn].
func InTurn(ctx context.Context) bool { return ctx.Value(turnKey{}) != nil }

// programs holds the *Counts of this process, by the ID of the actor whose command it is.
var programs sync.Map

// Of returns the attempt in ctx. Without one, it returns that of this process if the service presents an actor's token.
func Of(ctx context.Context, service any) Attempt {
	if a, ok := ctx.Value(attemptKey{}).(Attempt); ok {
		return a
	}
	client, ok := service.(interface{ Actor() core.JobID })
	if !ok || client.Actor() == "" {
		return Attempt{}
	}
	counts := new(Counts)
	if progress := os.Getenv("ENTROPY_PROGRESS"); progress != "" { //nolint:forbidigo // the worker sets it for this program
		counts.prefix = filepath.Join(filepath.Dir(progress), "entropy-"+os.Getenv("ENTROPY_ASSIGNMENT_ID")+"-go-") //nolint:forbidigo // likewise
	}
	shared, _ := programs.LoadOrStore(client.Actor(), counts)
	return Attempt{jobs.Spawner{JobID: client.Actor()}, shared.(*Counts)}
}

// Next returns a [Counted] key for a child job, so that the next attempt gets the same child.
func (a Attempt) Next(sub *jobs.Submission) (string, error) {
	sum := Hash(&sub.Spec)
	if sub.Array != nil {
		array, _ := json.Marshal(sub.Array) // it has only strings and numbers
		sum = fmt.Sprintf("%.12x", sha256.Sum256(append(array, sum...)))
	}
	n, err := a.Counts.add(sum)
	return fmt.Sprintf("%s/%s/%d", a.JobID, sum, n), err
}

// Hash returns a short hash that identifies a spec.
func Hash(spec *jobs.JobSpec) string {
	sum, err := spec.SpecHash()
	if err != nil {
		sum = fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%+v", spec))) // the submission will be rejected anyway
	}
	return sum[:24]
}

// add increments and returns the count of a spec's hash.
func (c *Counts) add(sum string) (int64, error) {
	if c.prefix != "" {
		return countInFile(c.prefix + sum)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bySpec == nil {
		c.bySpec = map[string]int64{}
	}
	c.bySpec[sum]++
	return c.bySpec[sum], nil
}

// countInFile adds one to a counter that several processes share. It appends one byte to the file, which is atomic,
// and the resulting file offset is the new count.
func countInFile(path string) (n int64, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return 0, fmt.Errorf("open the state of this attempt: %w", err)
	}
	if _, err = f.WriteString("."); err == nil {
		n, err = f.Seek(0, io.SeekCurrent)
	}
	return n, errors.Join(err, f.Close())
}
