package jobs

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
)

// SpecHash returns the hex SHA-256 of the spec's JSON. Two submissions with the same ID are duplicates if their hashes
// match, and conflict otherwise. It leaves out [Tree.Times] and the Git commit.
func (s *JobSpec) SpecHash() (string, error) {
	b, err := encodeSpec(s.timeless())
	if err != nil {
		return "", core.Errorf(core.CodeInvalid, "the job spec is not valid JSON: %v", err)
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:]), nil
}

// Validate reports everything that is wrong with s, in one [core.Error].
func (s *JobSpec) Validate() error {
	var problems []error
	bad := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	s.validateWork(bad)
	s.validatePlace(bad)
	s.validateNodes(bad)
	s.validateFiles(bad)
	s.validateTrees(bad)
	s.validateTime(bad)
	s.validateCheckpoint(bad)
	s.validateHealing(bad)
	s.validatePersistent(bad)
	s.validateBatch(bad)
	s.validateHere(bad)
	s.validatePool(bad)
	if len(problems) == 0 {
		return nil
	}
	return core.Errorf(core.CodeInvalid, "job spec: %s", strings.ReplaceAll(errors.Join(problems...).Error(), "\n", "; "))
}

func (s *JobSpec) validateWork(bad plain.Report) {
	switch {
	case len(s.Command) == 0 && s.Handler == "" && s.Image == "": // an image supplies a default command
		bad("a command is required, as in: entropy submit -- echo hello")
	case len(s.Command) > 0 && s.Handler != "":
		bad("command and handler are mutually exclusive")
	case len(s.Command) > 0 && s.Command[0] == "":
		bad("command[0] is empty")
	}
	if len(s.Command) > MaxArgs {
		bad("command has %d arguments, at most %d are allowed", len(s.Command), MaxArgs)
	}
	size := 0
	for i, a := range s.Command {
		size += len(a) + 1
		if strings.IndexByte(a, 0) >= 0 || !utf8.ValidString(a) {
			bad("command[%d] contains a NUL byte or is not valid UTF-8", i)
		}
	}
	for k, v := range s.Env {
		size += len(k) + len(v) + 2
		if k == "" || strings.ContainsAny(k, "=\x00") || strings.IndexByte(v, 0) >= 0 || !utf8.ValidString(k) || !utf8.ValidString(v) {
			bad("env %q is not a valid environment variable: check its name, and that its value is UTF-8 text", k)
		}
	}
	if size > MaxCommandSize {
		bad("command and env have %d bytes, at most %d are allowed; pass large data with --input", size, MaxCommandSize)
	}
	if s.Handler != "" {
		s.validateID(bad, "handler", s.Handler)
	}
	if (s.Actor || s.Persistent) && s.Nodes != nil {
		bad("actor and nodes are mutually exclusive")
	}
	s.validateSecrets(bad)
	s.validateImage(bad)
	s.validateConsole(bad)
	if len(s.Payload) > MaxPayload {
		bad("payload has %d bytes, at most %d are allowed; pass large data with --input", len(s.Payload), MaxPayload)
	}
	if len(s.Name) > 256 || !utf8.ValidString(s.Name) {
		bad("name must be UTF-8 of at most 256 bytes")
	}
}

// imageReference is the grammar of an OCI image reference: a registry's host, a
// path, a tag, a digest. Source: github.com/distribution/reference, regexp.go.
var imageReference = plain.LazyRegexp(
	`^(?:(?:[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?(?:\.[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?)*|\[[0-9A-Fa-f:]+\])(?::[0-9]+)?/)?` +
		`[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*(?:/[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*)*` +
		`(?::\w[\w.-]{0,127})?(?:@[A-Za-z][A-Za-z0-9]*(?:[-_+.][A-Za-z][A-Za-z0-9]*)*:[0-9A-Fa-f]{32,})?$`)

func (s *JobSpec) validateImage(bad plain.Report) {
	switch {
	case s.Image == "":
	case s.Handler != "":
		bad("image and handler are mutually exclusive: a Go handler runs in the worker's own process")
	case len(s.Image) > MaxImage || !imageReference().MatchString(s.Image):
		bad("image %q must be an image reference of at most %d bytes, such as docker.io/library/python:3.13", plain.Cut(s.Image), MaxImage)
	case s.Cwd == "/":
		bad("cwd cannot be / with an image, which has its own root directory; specify the directory that the job needs")
	}
}

func (s *JobSpec) validateConsole(bad plain.Report) {
	switch a := s.Console; {
	case a == nil:
	case s.Handler != "":
		bad("console and handler are mutually exclusive: a Go handler has no standard input or output")
	case a.Rows < 0 || a.Rows > 65535 || a.Cols < 0 || a.Cols > 65535:
		bad("console: invalid terminal size of %d rows and %d columns; at most 65535 are allowed", a.Rows, a.Cols)
	}
}

func (s *JobSpec) validateID(bad plain.Report, kind, v string) {
	if err := core.ValidateID(kind, v); err != nil {
		bad("%w", err)
	}
}

func (s *JobSpec) validatePlace(bad plain.Report) {
	if s.Queue != "" {
		s.validateID(bad, "queue", s.Queue)
	}
	if s.Tenant != "" {
		s.validateID(bad, "tenant", s.Tenant)
	}
	if s.Priority < MinPriority || s.Priority > MaxPriority {
		bad("priority %d must be between %d and %d", s.Priority, MinPriority, MaxPriority)
	}
	validateLabels(bad, "labels", s.Labels)
	s.validateRequire(bad)
	s.validateNeeds(bad)
	switch s.Disconnect.Worker {
	case "", DisconnectContinue, DisconnectStop:
	default:
		bad("disconnect.worker is %q; it must be continue or stop", s.Disconnect.Worker)
	}
	switch s.Disconnect.LateResult {
	case "", LateAccept, LateDiscard:
	default:
		bad("disconnect.late_result is %q; it must be accept or discard", s.Disconnect.LateResult)
	}
}

// validateNeeds checks the job's scheduling requirements other than labels.
func (s *JobSpec) validateNeeds(bad plain.Report) {
	if len(s.AnyOf) > MaxAlternatives {
		bad("any_of has %d alternatives, at most %d are allowed", len(s.AnyOf), MaxAlternatives)
	}
	validateResources(bad, "resources", s.Resources)
	validateGPU(bad, "", s.GPU, s.GPUMemory)
	for i, alt := range s.AnyOf {
		validateLabels(bad, fmt.Sprintf("any_of[%d].require", i), alt.Require)
		validateResources(bad, fmt.Sprintf("any_of[%d].resources", i), alt.Resources)
		validateGPU(bad, fmt.Sprintf("any_of[%d].", i), alt.GPU, alt.GPUMemory)
	}
	if s.ConcurrencyKey != "" {
		s.validateID(bad, "concurrency_key", s.ConcurrencyKey)
		if s.Disconnect.Worker != DisconnectStop {
			bad("concurrency_key requires disconnect.worker stop: a job that keeps running while disconnected could overlap with another job with the same key")
		}
	}
	if s.Array != nil && s.Array.MaxFailures > 0 && s.Retry.NoRetry {
		bad("max_failures runs failed members again, which retry.no_retry forbids; use retry.max_attempts 1 instead")
	}
	if s.Preemptible && s.Retry.NoRetry {
		bad("preemptible and retry.no_retry are mutually exclusive")
	}
	if len(s.After) > MaxAfter {
		bad("after lists %d jobs, at most %d are allowed; group them in an array", len(s.After), MaxAfter)
	}
	for i, d := range s.After {
		s.validateID(bad, fmt.Sprintf("after[%d].job", i), string(d.Job))
		if d.On != "" && d.On != OnSuccess && d.NeedsSuccess() {
			bad("after[%d].on is %q; it must be success, failure or end", i, d.On)
		}
		if d.On == OnFailure && d.Into != "" {
			bad("after[%d] cannot take the results of a job that must fail", i)
		}
	}
	if s.Array != nil && (core.ValidateID("array", string(s.Array.Of)) != nil || s.Array.Index < 0) {
		bad("array must name an array and an index of at least 0")
	}
}

func validateLabels(bad plain.Report, what string, m map[string]string) {
	if len(m) > MaxLabels {
		bad("%s has %d entries, at most %d are allowed", what, len(m), MaxLabels)
	}
	for k, v := range m {
		if k == "" || len(k) > 128 || len(v) > 256 || !utf8.ValidString(k) ||
			!utf8.ValidString(v) || strings.ContainsAny(k, "=\x00") || strings.IndexByte(v, 0) >= 0 {
			bad("%s: %q is not a valid label", what, k)
		}
	}
}

func (s *JobSpec) validateFiles(bad plain.Report) {
	if s.Cwd != "" && (!path.IsAbs(s.Cwd) || strings.IndexByte(s.Cwd, 0) >= 0 || !utf8.ValidString(s.Cwd)) {
		bad("cwd %q must be an absolute path on the worker; for the current directory, use --here", s.Cwd)
	}
	if len(s.Inputs) > MaxInputs {
		bad("the job has %d inputs, at most %d are allowed; pack them into an archive", len(s.Inputs), MaxInputs)
	}
	seen := make(map[string]bool, len(s.Inputs))
	for _, in := range s.Inputs {
		if fault := pathFault(in.Path); fault != "" {
			bad("input path %q %s", in.Path, fault)
		} else if seen[in.Path] {
			bad("input path %q is listed twice", in.Path)
		}
		if in.Dir && (in.SHA256 != "" || in.Size != 0 || in.Mode != 0) {
			bad("input %q is an empty directory and must not have a sha256, size or mode", in.Path)
		}
		if !in.Dir && !core.ValidSHA256(in.SHA256) || in.Size < 0 || in.Mode&^0o777 != 0 {
			bad("input %q has an invalid sha256, size or mode", in.Path)
		}
		seen[in.Path] = true
	}
	if len(s.Artifacts) > MaxGlobs {
		bad("the job has %d artifact globs, at most %d are allowed", len(s.Artifacts), MaxGlobs)
	}
	for _, g := range s.Artifacts {
		if _, err := ArtifactPatterns(g); err != nil {
			bad("%w", err)
		}
	}
	switch s.ArtifactsOn {
	case "", ArtifactsAlways, ArtifactsOnSuccess:
	default:
		bad("artifacts_on is %q; it must be always or success", s.ArtifactsOn)
	}
}

func (s *JobSpec) validateTime(bad plain.Report) {
	for _, d := range []struct {
		name  string
		value core.Duration
	}{
		{"run_timeout", s.RunTimeout}, {"ack_timeout", s.AckTimeout}, {"queue_timeout", s.QueueTimeout}, {"grace", s.Grace},
		{"retry.lost_timeout", s.Retry.LostTimeout}, {"retry.backoff", s.Retry.Backoff}, {"retry.backoff_cap", s.Retry.BackoffCap},
		{"disconnect.reassign_after", s.Disconnect.ReassignAfter},
	} {
		if d.value < 0 || d.value.D() > 10*365*24*time.Hour {
			bad("%s is %s; it must be between 0 and ten years", d.name, d.value)
		}
	}
	if s.Retry.MaxAttempts < 0 || s.Retry.MaxAttempts > 10_000 || s.Retry.MaxLosses < 0 || s.Retry.MaxLosses > 10_000 {
		bad("retry.max_attempts and retry.max_losses must be between 0 and 10,000")
	}
	if s.Retry.NoRetry && s.Retry.MaxAttempts > 1 {
		bad("retry.no_retry conflicts with retry.max_attempts %d", s.Retry.MaxAttempts)
	}
	if s.NotBefore != nil && s.NotAfter != nil && !s.NotAfter.After(*s.NotBefore) {
		bad("not_after must be later than not_before")
	}
}

// LocalPath reports whether p is a clean, relative, slash-separated path that does not escape its base directory.
func LocalPath(p string) bool { return pathFault(p) == "" }

// pathFault returns why p is not a [LocalPath], as the end of a sentence, or "" if it is one.
func pathFault(p string) string {
	switch {
	case p == "":
		return "is empty"
	case len(p) > 4096:
		return "is longer than 4096 bytes"
	case !utf8.ValidString(p):
		return "is not valid UTF-8; rename the file, or pack it into an archive"
	case strings.ContainsAny(p, "\x00\n\r"):
		return "contains a line break or a NUL byte; rename the file, or pack it into an archive"
	case path.IsAbs(p):
		return "is absolute; it must be relative to the job's working directory"
	case p == ".." || strings.HasPrefix(p, "../") || strings.HasSuffix(p, "/..") || strings.Contains(p, "/../"):
		return `contains ".."; it must stay inside the job's working directory`
	case p == "." || path.Clean(p) != p:
		return `must not contain "." as an element, repeated slashes or a trailing slash`
	}
	return ""
}

// Disconnect is the policy for a job whose worker loses contact with the control plane.
type Disconnect struct {
	Worker        string        `json:"worker,omitempty"`        // "continue" (default) or "stop"
	ReassignAfter core.Duration `json:"reassign_after,omitzero"` // how long an unresponsive worker keeps the job; 0 uses the cluster's policy
	LateResult    string        `json:"late_result,omitempty"`   // "accept" (default) or "discard"
}

// Values of [Disconnect].
const (
	DisconnectContinue = "continue"
	DisconnectStop     = "stop"
	LateAccept         = "accept"
	LateDiscard        = "discard"
)

// Awaited returns the attempt whose report a lost job is waiting for, or nil.
func (j *Job) Awaited() *Attempt {
	if j.State != Lost {
		return nil
	}
	return j.attempt(j.LastAcked)
}

// ReassignAt returns when a lost job will be reassigned unless its worker reconnects first. It returns the zero time
// if no reassignment is scheduled. The argument silence is how long the worker has been unresponsive, excluding
// control plane downtime; 0 means that the worker is responding.
func (j *Job) ReassignAt(silence time.Duration, now time.Time) time.Time {
	t := j.Awaited()
	if t == nil || j.RetryAt == nil {
		return time.Time{}
	}
	at := *j.RetryAt
	if silence == 0 {
		return at
	}
	patience := at.Sub(plain.Value(t.EndedAt))
	if heardOut := now.Add(patience - silence); heardOut.After(at) {
		return heardOut
	}
	return at
}

// Reassign makes a lost job available to other workers without waiting any longer for its worker to reconnect.
type Reassign struct{ Operation string }

func (c Reassign) decide(j *Job, now time.Time) (Decision, error) {
	if j.Awaited() == nil || j.RetryAt == nil {
		return Decision{},
			core.Errorf(core.CodeConflict, "job %s is %s; only a finished job, or a lost job that is waiting for its worker, can be retried", j.ID, j.State).
				WithHint("cancel it first, or wait")
	}
	return one(JobRetrying, now, JobAttrs{RetryAt: &now, Operation: c.Operation}), nil
}
