package fabric_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/api/jobs"
	"github.com/entropy-fabric/entropy/api/service"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// userOf adds a user to a tenant. It returns the user's token and a client that authenticates with that token.
func (l *lab) userOf(name, tenant string) (auth.CreatedToken, *entropy.Client) {
	l.t.Helper()
	made, err := l.client().CreateToken(l.t.Context(), auth.TokenSpec{Role: core.RolePerson, Name: name, Level: core.RoleUser, Tenant: tenant})
	if err != nil {
		l.t.Fatal(err)
	}
	c, err := entropy.NewClient(entropy.ClientConfig{Server: l.url, Token: made.Token})
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(c.CloseIdle)
	return made, c
}

// A job may depend on a member of an array that is submitted in the same call. Members have IDs of the form
// ARRAY.INDEX. A caller must not be able to use this to depend on another tenant's job whose ID has that form.
func TestDependencyWithADottedID(t *testing.T) {
	t.Parallel()
	l := newLab(t, time.Minute)
	l.worker("w1", 2)
	user, asUser := l.userOf("ann", "blue")
	_, jobToken, _ := l.actor(asUser, "")
	if status, body := l.askWith(user.Token, "POST", "/v1/jobs", `{"jobs":[{"id":"own","spec":{"command":["true"]},"array":{"last":1}},
		{"spec":{"command":["true"],"after":[{"job":"own.1"}]}}]}`); status != http.StatusOK {
		t.Errorf("a member of an array in the same call: %d %s", status, body)
	}
	if _, err := l.client().Submit(t.Context(), []entropy.Submission{{ID: "private.1", Spec: entropy.JobSpec{Command: []string{"true"}}}}); err != nil {
		t.Fatal(err)
	}
	for _, token := range []string{user.Token, jobToken} {
		for _, array := range []string{"", `,"array":{"first":5,"last":6}`} {
			status, body := l.askWith(token, "POST", "/v1/jobs", `{"jobs":[{"id":"private","spec":{"command":["true"]}`+array+`},
				{"spec":{"command":["true"],"after":[{"job":"private.1","into":"got"}]}}]}`)
			if status != http.StatusNotFound {
				t.Errorf("with %q: %d %s", array, status, body)
			}
		}
	}
}

func TestJobTokenEndsWithItsOwner(t *testing.T) {
	t.Parallel()
	l := newLab(t, time.Minute)
	l.worker("w1", 2)
	ctx := await.Context(t, await.Limit)
	user, asUser := l.userOf("ann", "blue")
	root, _, asRoot := l.actor(asUser, "")
	child, _, asChild := l.actor(asRoot, "")
	waiting := make(chan error, 1)
	go func() {
		_, err := asRoot.Receive(ctx, jobs.MailQuery{JobID: root, Wait: service.MaxWait})
		waiting <- err
	}()
	if _, err := asChild.Job(ctx, child); err != nil {
		t.Fatal(err)
	}
	if _, err := l.client().RevokeToken(ctx, user.ID); err != nil {
		t.Fatal(err)
	}
	if err := <-waiting; entropy.ErrorCode(err) != entropy.CodeUnauthorized {
		t.Errorf("a waiting request ends with %v", err)
	}
	l.userOf("ann", "blue")
	if _, err := asChild.Job(ctx, child); entropy.ErrorCode(err) != entropy.CodeUnauthorized {
		t.Errorf("a child's token, after the name was given to a new user: %v", err)
	}
}

func TestMessageSizeIgnoresHTMLEscapes(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	l := newLab(t, time.Minute)
	l.worker("w1", 1)
	id, _, asActor := l.actor(l.client(), "")
	body := `"\\u003c&` + strings.Repeat("<", jobs.MaxMailBody-10) + `"`
	if _, err := l.client().Send(t.Context(), id, jobs.Outgoing{Body: []byte(body)}); err != nil {
		t.Fatal(err)
	}
	l.ctl.Kill()
	l.startControl()
	page, err := asActor.Receive(t.Context(), jobs.MailQuery{JobID: id})
	if err != nil || len(page.Messages) != 1 {
		t.Fatalf("%d messages, %v", len(page.Messages), err)
	}
	if got, err := jobs.CompactMail(page.Messages[0].Body); err != nil || string(got) != body {
		t.Errorf("received %.40s, %v", got, err)
	}
}
