package identity

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// A job token is signed rather than stored. Its ID is the job's ID. The first half of its secret is the assignment ID,
// a UUID, and the second half is an HMAC-SHA256 of the two IDs.
const assignmentBytes = secretBytes / 2

// JobToken returns the credential of one attempt of a job. [Authenticator.Identify] accepts it
// without looking at the job: the caller must check that the assignment holds the lease.
func (a *Authenticator) JobToken(job entropy.JobID, assignment entropy.AssignmentID) (string, error) {
	raw, err := hex.DecodeString(strings.ReplaceAll(string(assignment), "-", ""))
	if err != nil || len(raw) != assignmentBytes || formatAssignment(raw) != string(assignment) {
		return "", entropy.Errorf(entropy.CodeInternal, "assignment %.64q is not a UUID", assignment)
	}
	text := prefix + string(core.RoleJob) + "_" + string(job) + "_" + base64.RawURLEncoding.EncodeToString(append(raw, a.signJob(string(job), raw)...))
	return text + "_" + checkSum(text), nil
}

func (a *Authenticator) signJob(job string, assignment []byte) []byte {
	m := hmac.New(sha256.New, a.sessionKey)
	m.Write([]byte("job token\x00" + job + "\x00")) // the NUL separates this from session signatures, which use the same key
	m.Write(assignment)
	return m.Sum(nil)[:secretBytes-assignmentBytes]
}

// jobOf returns the attempt that a job token belongs to.
func (a *Authenticator) jobOf(c Credential) (core.Principal, error) {
	assignment, signature := c.proof[:assignmentBytes], c.proof[assignmentBytes:]
	if !hmac.Equal(signature, a.signJob(c.ID, assignment)) {
		return core.Principal{}, errUnauthorized
	}
	return core.Principal{Role: core.RoleJob, Name: c.ID, Token: formatAssignment(assignment)}, nil
}

func formatAssignment(b []byte) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

type jobKey struct{}

// AdmitJob refuses the token of a job whose owner has lost access. It returns a context with which
// [Authenticator.Guard] cancels the request if the owner loses access later.
func (a *Authenticator) AdmitJob(ctx context.Context, j *entropy.Job) (context.Context, error) {
	return context.WithValue(ctx, jobKey{}, j), a.checkOwner(j)
}

// checkOwner returns an error if the user or token that submitted j was removed, or may no longer submit
// to its tenant. A user who was added later under the same name is not its owner.
func (a *Authenticator) checkOwner(j *entropy.Job) error {
	name, person := rights.User(j.Principal)
	who, ok := a.User(j.Principal)
	if ok && (!person || rights.Is(who, j.Principal, j.OwnedSince()) && rights.CheckOwner(who, &j.Spec) == nil && a.hadToken(name, j.OwnedSince())) {
		return nil
	}
	return entropy.Errorf(entropy.CodeUnauthorized, "the token of job %s is no longer valid: its owner %s was removed, or can no longer submit to tenant %s",
		j.ID, name, j.TenantName())
}

// hadToken reports whether a user has an unrevoked token that already existed at the given time. If not, the name may
// have belonged to someone else then. The check is needed because earlier releases did not record the reuse of a name.
func (a *Authenticator) hadToken(name string, at time.Time) bool {
	a.mu.RLock()
	defer a.mu.RUnlock()
	for _, t := range a.tokens {
		if t.Role == core.RolePerson && t.Name == name && !t.Revoked && !t.CreatedAt.Truncate(time.Millisecond).After(at) {
			return true
		}
	}
	return false
}
