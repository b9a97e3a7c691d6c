package actions

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/internal/plain"
	"github.com/entropy-fabric/entropy/api/jobs"
)

// ActionRequest holds the raw envelope that requests an action. Fields unknown to [core.Event] and [ActionSpec] are
// preserved.
type ActionRequest struct {
	Envelope json.RawMessage `json:"envelope"`
	// StoredAt is the server time at which the request became durable; the TTL counts from it (H-7). Zero means now.
	// It is not sent over HTTP.
	StoredAt time.Time `json:"-"`
}

// Asked is a parsed and validated action request.
type Asked struct {
	ID       ActionID
	Event    core.Event // without unknown fields
	Spec     ActionSpec
	Envelope json.RawMessage // the complete envelope, as compact JSON
	Digest   string          // hash of the entity, tags and attrs, independent of JSON formatting
	Priority int
	StoredAt time.Time
}

// actionPriorities maps the names allowed in the "priority" tag to numbers.
var actionPriorities = map[string]int{"": 0, "low": -10, "normal": 0, "high": 10}

// Limits on the fields of a request.
const (
	maxActionKey    = 256 // bytes of an idempotency key, an entity or a correlation id
	maxActionTags   = 64
	maxNonRetryable = 100
	maxErrorKind    = 64 // bytes
)

// Read parses and validates the request; now is the server's time. It returns CodeTooLarge, or CodeInvalid with a
// list of all problems.
func (r *ActionRequest) Read(now time.Time) (*Asked, error) {
	if len(r.Envelope) > MaxActionSize {
		return nil, core.Errorf(core.CodeTooLarge, "the request has %d bytes, at most %d are allowed", len(r.Envelope), MaxActionSize).
			WithHint("store large data where the executor can fetch it, and pass its location in args")
	}
	if !utf8.Valid(r.Envelope) {
		return nil, core.Errorf(core.CodeInvalid, "the request is not UTF-8")
	}
	q, err := r.decode(now)
	if err != nil {
		return nil, err
	}
	if t := strings.ToLower(q.Event.Type); t != ActionRequestedType {
		return nil, core.Errorf(core.CodeInvalid, "event_type is %q; it must be %s", plain.Cut(q.Event.Type), ActionRequestedType)
	}
	if err := q.check(); err != nil {
		return nil, err
	}
	if q.ID, err = NewActionID(&q.Event); err != nil {
		return nil, err
	}
	q.Digest, err = q.digest()
	return q, err
}

// decode parses a request without validating it.
func (r *ActionRequest) decode(now time.Time) (*Asked, error) {
	q := &Asked{StoredAt: plain.Stored(now)}
	if at := plain.Stored(r.StoredAt); !r.StoredAt.IsZero() && at.Before(q.StoredAt) {
		q.StoredAt = at
	}
	if err := json.Unmarshal(r.Envelope, &q.Event); err != nil {
		return nil, core.Errorf(core.CodeInvalid, "the request is not a valid event envelope: %s", plain.JSONProblem(err)).
			WithHint("docs/actions/overview.md has an example")
	}
	if len(q.Event.Attrs) == 0 {
		return nil, core.Errorf(core.CodeInvalid, "the request has no attrs").WithHint(`put the command in attrs, for example {"command": "restart_job"}`)
	}
	if err := json.Unmarshal(q.Event.Attrs, &q.Spec); err != nil {
		return nil, core.Errorf(core.CodeInvalid, "attrs: %s", plain.JSONProblem(err))
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, r.Envelope); err != nil {
		return nil, core.Errorf(core.CodeInvalid, "the request is not JSON: %v", err)
	}
	q.Envelope = compact.Bytes()
	q.Priority, _ = actionPriority(q.Event.Tags["priority"])
	return q, nil
}

// actionPriority parses the "priority" tag.
func actionPriority(tag string) (int, bool) {
	if p, ok := actionPriorities[strings.ToLower(tag)]; ok {
		return p, true
	}
	n, err := strconv.Atoi(tag)
	if err != nil || n < jobs.MinPriority || n > jobs.MaxPriority {
		return 0, false
	}
	return n, true
}

// check returns all validation problems in one [core.Error].
func (q *Asked) check() error {
	var problems []error
	bad := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	q.Spec.validate("attrs", bad)
	e := &q.Event
	for name, s := range map[string]string{"entity_id": e.EntityID, "idempotency_key": e.IdempotencyKey,
		"correlation_id": e.CorrelationID, "causation_id": e.CausationID} {
		if len(s) > maxActionKey {
			bad("%s has %d bytes, at most %d are allowed", name, len(s), maxActionKey)
		}
	}
	if len(e.Tags) > maxActionTags {
		bad("it has %d tags, at most %d are allowed", len(e.Tags), maxActionTags)
	}
	if t := e.Tags["tenant"]; t != "" {
		if err := core.ValidateID("tags.tenant", t); err != nil {
			bad("%w", err)
		}
	}
	if at := q.Spec.NotBefore; at != nil && at.Sub(q.StoredAt) > MaxActionDelay {
		bad("attrs.not_before is %s; it must be at most a year ahead", plain.Stamp(*at))
	}
	if _, ok := actionPriority(e.Tags["priority"]); !ok {
		bad("tags.priority is %q; it must be low, normal, high or a number from %d to %d", plain.Cut(e.Tags["priority"]), jobs.MinPriority, jobs.MaxPriority)
	}
	if len(problems) == 0 {
		return nil
	}
	return core.Errorf(core.CodeInvalid, "action: %s", strings.ReplaceAll(errors.Join(problems...).Error(), "\n", "; "))
}

// validate calls the function bad for each problem in s. The argument at is the JSON path of s.
func (s *ActionSpec) validate(at string, bad plain.Report) {
	if err := ValidateCommand(s.Command); err != nil {
		bad("%s: %w", at, err)
	}
	if a := bytes.TrimSpace(s.Args); len(a) > 0 && a[0] != '{' && !bytes.Equal(a, []byte("null")) {
		bad("%s.args is not an object", at)
	}
	for name, sec := range map[string]int64{"ttl_sec": s.TTL, "timeout_sec": s.Timeout, "heartbeat_sec": s.Heartbeat} {
		if sec < 0 || sec > int64(MaxTTL/time.Second) {
			bad("%s.%s is %d; it must be between 0 and %d", at, name, sec, int64(MaxTTL/time.Second))
		}
	}
	if r := &s.Retry; r.Max < 0 || r.Max > MaxActionTries || r.Initial < 0 || r.Cap < 0 ||
		r.Initial.D() > MaxTTL || r.Cap.D() > MaxTTL || len(r.NonRetryable) > maxNonRetryable {
		bad("%s.retry: max must be from 0 to %d, initial and cap from 0 to %s, and non_retryable may list at most %d kinds",
			at, MaxActionTries, MaxTTL, maxNonRetryable)
	}
	if s.OnFailure == nil {
		return
	}
	if at != "attrs" {
		bad("%s.on_failure: a compensating action cannot have its own on_failure", at)
		return
	}
	if s.OnFailure.NotBefore != nil {
		bad("%s.on_failure.not_before is not allowed: a compensating action runs immediately after the failure", at)
	}
	s.OnFailure.validate(at+".on_failure", bad)
}

// digest hashes the request's content as JSON with sorted keys. It distinguishes different requests that use the
// same idempotency key.
func (q *Asked) digest() (string, error) {
	d := json.NewDecoder(bytes.NewReader(q.Event.Attrs))
	d.UseNumber()
	var attrs any
	if err := d.Decode(&attrs); err != nil {
		return "", core.Errorf(core.CodeInvalid, "attrs: %s", plain.JSONProblem(err))
	}
	b, err := json.Marshal(map[string]any{"entity_id": q.Event.EntityID, "tags": q.Event.Tags, "attrs": attrs})
	if err != nil {
		return "", core.Errorf(core.CodeInvalid, "attrs: %s", plain.JSONProblem(err))
	}
	h := sha256.Sum256(b)
	return hex.EncodeToString(h[:]), nil
}

// ForTenant returns a copy of the request with the "tenant" tag set.
func (q *Asked) ForTenant(tenant string) (*Asked, error) {
	tags := map[string]string{}
	maps.Copy(tags, q.Event.Tags)
	tags["tenant"] = tenant
	envelope, err := plain.Reworded(q.Envelope, map[string]any{"tags": tags})
	if err != nil {
		return nil, err
	}
	tagged, err := (&ActionRequest{Envelope: envelope}).Read(q.StoredAt)
	if err == nil && tagged.Event.Tags["tenant"] != tenant {
		return nil, core.Errorf(core.CodeInvalid, "the request spells the field tags in more than one way")
	}
	return tagged, err
}

// Key returns the request's idempotency key, scoped by tenant, for a [core.OperationRecord]. It returns "" if the
// request has no key.
func (q *Asked) Key() string {
	if q.Event.IdempotencyKey == "" {
		return ""
	}
	h := sha256.Sum256([]byte(q.Event.Tags["tenant"] + "\x00" + q.Event.IdempotencyKey))
	return "key-" + hex.EncodeToString(h[:24])
}

// TTLOrDefault returns the time within which an executor must accept the action; see [Action.StoredAt].
func (s *ActionSpec) TTLOrDefault() time.Duration {
	if s.TTL == 0 {
		return DefaultTTL
	}
	return time.Duration(s.TTL) * time.Second
}

// TimeoutOrDefault returns how long an attempt may take from its start.
func (s *ActionSpec) TimeoutOrDefault() time.Duration {
	if s.Timeout == 0 {
		return s.TTLOrDefault()
	}
	return time.Duration(s.Timeout) * time.Second
}

// Tries returns the maximum number of attempts.
func (r *ActionRetry) Tries() int { return cmp.Or(r.Max, DefaultActions) }

// delay returns the backoff after n attempts.
func (r *ActionRetry) delay(n int, seed string) time.Duration {
	return jobs.RetryPolicy{Backoff: r.Initial, BackoffCap: r.Cap}.Delay(n, seed)
}

// derivedActionID returns a deterministic ID for an action caused by another action or by a dead letter.
func derivedActionID(why, of string) ActionID {
	h := sha256.Sum256([]byte(why + "\x00" + of))
	return ActionID("act-" + hex.EncodeToString(h[:16]))
}

// orderAttrs lists the JSON fields of [ActionOrder], which a request cannot override.
var orderAttrs = []string{"action_id", "attempt_id", "attempt", "command", "args", "dry_run", "remaining_ms", "timeout_ms", "heartbeat_ms"}

// orderEnvelope returns the request's envelope with o merged into its attrs.
func (a *Action) orderEnvelope(o *ActionOrder) (core.Event, error) {
	var e core.Event
	if err := json.Unmarshal(a.Request, &e); err != nil {
		return e, fmt.Errorf("decode the request: %w", err)
	}
	asked, ordered := make(map[string]json.RawMessage), make(map[string]json.RawMessage)
	b, err := json.Marshal(o)
	if err != nil {
		return e, fmt.Errorf("encode the order: %w", err)
	}
	if err := json.Unmarshal(b, &ordered); err != nil {
		return e, fmt.Errorf("decode the order: %w", err)
	}
	if err := json.Unmarshal(e.Attrs, &asked); err != nil {
		return e, fmt.Errorf("decode the attrs of the request: %w", err)
	}
	for name, value := range asked {
		if !isOrderAttr(name) {
			ordered[name] = value
		}
	}
	if e.Attrs, err = json.Marshal(ordered); err != nil {
		return e, fmt.Errorf("encode the attrs of the order: %w", err)
	}
	e.ID, e.Type, e.CausationID, e.Schema = string(o.AttemptID), ActionRequestedType, string(a.ID), ActionSchema
	e.Seq, e.Version = 0, 0
	return e, nil
}

// isOrderAttr reports whether name is in orderAttrs. It ignores case because some JSON decoders do.
func isOrderAttr(name string) bool {
	return slices.ContainsFunc(orderAttrs, func(own string) bool { return strings.EqualFold(name, own) })
}

// ActionProgress is an executor's most recent progress report. It is kept only in memory.
type ActionProgress struct {
	AttemptID AttemptID `json:"attempt_id"`
	Percent   *float64  `json:"percent"`
	Message   string    `json:"message,omitempty"`
	At        time.Time `json:"at"`

	Output  string `json:"output,omitempty"`  // tail of the action's output
	Written int64  `json:"written,omitempty"` // total bytes of output
}

// MaxActionOutput is the number of bytes kept from the end of a running action's output.
const MaxActionOutput = 16 << 10

// After returns the progress that results from applying report r to p, which may be nil.
func (p *ActionProgress) After(attempt AttemptID, r *ActionReport, now time.Time) *ActionProgress {
	n := &ActionProgress{AttemptID: attempt, Percent: r.Percent, Message: r.Message, At: now}
	if p != nil && p.AttemptID == attempt {
		n.Output, n.Written = p.Output, p.Written
	}
	total := n.Written + int64(len(r.Output))
	switch {
	case r.Written > total: // the executor dropped some output
		n.Output, n.Written = r.Output, r.Written
	case r.Written == 0 || r.Written == total:
		n.Output, n.Written = tail(n.Output+r.Output, MaxActionOutput), total
	}
	return n // if no case matched, the output is a duplicate
}

// Since returns the output after the given byte offset, and the number of bytes after that offset that were dropped.
func (p *ActionProgress) Since(seen int64) (output string, missing int64) {
	output = tail(p.Output, int(min(max(p.Written-seen, 0), int64(len(p.Output)))))
	return output, max(p.Written-seen-int64(len(output)), 0)
}

// tail returns at most the last n bytes of s, starting at a rune boundary.
func tail(s string, n int) string {
	if len(s) <= n {
		return s
	}
	from := len(s) - n
	for from < len(s) && !utf8.RuneStart(s[from]) {
		from++
	}
	return s[from:]
}
