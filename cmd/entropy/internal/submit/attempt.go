package submit

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/connect"
	"github.com/entropy-fabric/entropy/internal/files/dirid"
	"github.com/entropy-fabric/entropy/internal/files/recipe"
	"github.com/entropy-fabric/entropy/internal/format/childkey"
)

// An actor script invokes entropy many times. State shared between those invocations, such as the mailbox position,
// is kept in locked files that are deleted with the attempt.

// InActor reports whether the command runs in an actor's attempt.
func InActor(a *cli.App) bool { return connect.IsJobToken(a.Env(jobs.EnvToken)) }

// AttemptDir returns the temporary directory of the attempt in which the command runs.
func AttemptDir(a *cli.App) string {
	if progress := a.Env("ENTROPY_PROGRESS"); progress != "" { // always in the attempt's directory, even if the script changed TMPDIR
		return filepath.Dir(progress)
	}
	return cmp.Or(a.Env("TMPDIR"), os.TempDir())
}

// ChangeCounter updates a named counter that all commands in the current attempt share. It calls the given function
// with the old value, or nil if the counter was never set, and stores the result. The counter is locked during the
// call.
func ChangeCounter(a *cli.App, name string, change func(old *uint64) (uint64, error)) (err error) {
	f, err := os.OpenFile(filepath.Join(AttemptDir(a), "entropy-"+a.Env("ENTROPY_ASSIGNMENT_ID")+"-"+name), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("open the state of this attempt: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := lockFile(f); err != nil {
		return fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	text, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	var old *uint64
	if len(text) > 0 {
		n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
		if err != nil {
			return fmt.Errorf("read %s: %w", f.Name(), err)
		}
		old = &n
	}
	n, err := change(old)
	if err == nil {
		_, err = f.WriteAt(fmt.Appendf(nil, "%20d\n", n), 0)
	}
	return err
}

// childKey derives an idempotency key from a hash of the given job description and the number of times that this
// attempt has submitted it. A restarted actor derives the same keys, so the control plane returns the child jobs that
// an earlier attempt submitted instead of creating duplicates.
func childKey(a *cli.App, work any) (key string, err error) {
	b, err := json.Marshal(work)
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(b)
	name := fmt.Sprintf("child-%x", sum[:12])
	err = ChangeCounter(a, name, func(old *uint64) (uint64, error) {
		n := *cmp.Or(old, new(uint64)) + 1
		key = fmt.Sprintf("%s/%d", name, n)
		return n, nil
	})
	return key, err
}

// nameChild gives an actor's submission an idempotency key that is the same in every attempt, unless the submission
// already has an ID or a key. The key uses notBefore, the --not-before flag as typed, because a relative time such as
// 10m resolves differently in each attempt.
func nameChild(a *cli.App, sub *entropy.Submission, notBefore string) (err error) {
	if sub.ID != "" || sub.IdempotencyKey != "" {
		return nil
	}
	stable := *sub
	stable.Spec.Git = ""
	if p := sub.Spec.Project; p != nil {
		stable.Spec.Project = new(*p)
		stable.Spec.Project.Times, stable.Spec.Project.Git = "", ""
	}
	var work any = &stable
	if notBefore != "" {
		stable.Spec.NotBefore, work = nil, []any{&stable, notBefore}
	}
	if dirid.Placement(&sub.Spec) != nil {
		omitAttemptDetails(a, &stable.Spec)
		sub.Spec.Labels = map[string]string{childkey.Label: childkey.BatchLabel(dirid.Placement(&stable.Spec).Dir.Path, stable.Spec.Env)}
		maps.Copy(sub.Spec.Labels, stable.Spec.Labels)
	}
	sub.IdempotencyKey, err = childKey(a, work)
	return err
}

// omitAttemptDetails removes the host- and attempt-specific values that sbatch or --here records in a spec, which would differ in
// the next attempt. It copies the maps and structs that it changes.
func omitAttemptDetails(a *cli.App, spec *entropy.JobSpec) {
	temp, attempt := a.Env("TMPDIR"), a.Env("ENTROPY_ASSIGNMENT_ID")
	general := func(text string) string {
		if built := a.Env("ENTROPY_ENV_DIR"); built != "" && (spec.Here != nil || recipe.Reusable(built)) {
			text = strings.ReplaceAll(text, built, "$ENTROPY_ENV_DIR")
		}
		if temp != "" {
			text = strings.ReplaceAll(text, temp, "$TMPDIR")
		}
		if attempt != "" && strings.Contains(text, attempt) { // the workspace path contains the assignment ID
			text = regexp.MustCompile(`(/[^\s:=]*)?`+regexp.QuoteMeta(attempt)).ReplaceAllLiteralString(text, "$WORKSPACE")
		}
		return text
	}
	portable := func(variables map[string]string) map[string]string {
		kept := make(map[string]string)
		for name, value := range variables {
			if !childkey.LocalVariable().MatchString(name) {
				kept[name] = general(value)
			}
		}
		return kept
	}
	p := dirid.Placement(spec)
	dir := entropy.Directory{Path: p.Dir.Path}
	if p.Copy { // otherwise keep the path: the next attempt cannot reuse a child that ran in this attempt's directory
		dir.Path = general(dir.Path)
	}
	if spec.Setup != nil {
		spec.Setup = new(*spec.Setup)
		spec.Setup.Path = ""
	}
	if spec.Env = portable(spec.Env); spec.Here != nil {
		spec.Here = &entropy.Here{Dir: dir}
		return
	}
	batch := *spec.Batch
	batch.Dir, batch.Copy, batch.Exclude, batch.Script, batch.Variables = dir, false, nil, general(batch.Script), portable(batch.Variables)
	spec.Batch = &batch
}

// childIDs returns an ID generator for the jobs of a job file. Inside an actor it generates the same IDs in every
// attempt, so that a restarted actor does not submit the jobs twice. Idempotency keys would not be enough, because the
// jobs refer to each other by ID.
func childIDs(ctx context.Context, a *cli.App, jobs any) (func() string, error) {
	if !InActor(a) {
		return entropy.NewID, nil
	}
	service, err := a.Connect()
	if err != nil {
		return nil, err
	}
	self, err := service.Job(ctx, a.Finder().Spawner().JobID)
	if err != nil {
		return nil, err
	}
	key, err := childKey(a, jobs)
	made := 0
	return func() string {
		made++
		b := sha256.Sum256(fmt.Appendln(nil, self.ID, self.Number, self.CreatedAt.UnixMilli(), key, made))
		b[6], b[8] = b[6]&0x0f|0x80, b[8]&0x3f|0x80 // a UUIDv8
		return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:16])
	}, err
}
