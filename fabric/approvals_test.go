package fabric_test

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/all"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/approval"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
	"github.com/entropy-fabric/entropy/fabric"
	"github.com/entropy-fabric/entropy/internal/testing/await"
	"github.com/entropy-fabric/entropy/persistence/outbox"
)

// proves A-5: a webhook receives an approval request, and can approve it over HTTP with only the URL in that request.
// The request has the exact arguments, and arrives although another target is down.
func TestApprovalByWebhook(t *testing.T) {
	asked := make(chan string, 10)
	pager := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/down" {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		var m struct {
			Fields struct {
				Approve string          `json:"approve"`
				Args    json.RawMessage `json:"args"`
			} `json:"fields"`
		}
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
			t.Error(err)
		}
		if string(m.Fields.Args) != `{"n":9007199254740993}` {
			t.Errorf("the arguments are %s", m.Fields.Args)
		}
		asked <- m.Fields.Approve
	}))
	defer pager.Close()
	t.Setenv("APPROVALS_PAGER", pager.URL)
	t.Setenv("APPROVALS_DOWN", pager.URL+"/down")
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir(), Executors: all.Config{
		Notify: &notify.Config{Private: true, Targets: map[string]notify.Target{"pager": {Kind: notify.Webhook, URL: "env:APPROVALS_PAGER"},
			"down": {Kind: notify.Webhook, URL: "env:APPROVALS_DOWN"}}},
		Approvals: &approval.Config{Ask: []string{"down", "pager"}, URL: "https://control.example.com"}}})
	admin := core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleAdmin, Name: "test"})
	var link string
	for _, id := range []string{"a0", "a1"} {
		envelope := `{"id":"` + id + `","event_type":"action.requested","attrs":{"command":"deploy","args":{"n":9007199254740993},"approval":true}}`
		if _, err := c.Service().RequestAction(admin, entropy.ActionRequest{Envelope: json.RawMessage(envelope)}); err != nil {
			t.Fatal(err)
		}
		link = await.Value(t, "the approval request", asked)
	}
	at, err := url.Parse(link)
	if err != nil || at.Host != "control.example.com" {
		t.Fatalf("%v, %v", at, err)
	}
	post := func(path string) int {
		t.Helper()
		res, err := http.Post(c.URL()+path, "application/json", strings.NewReader(`{"reason":"by ann"}`))
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		return res.StatusCode
	}
	for path, want := range map[string]int{at.Path: 401, at.Path + "?key=x": 401, "/v1/approvals/pager/a1/cancel?" + at.RawQuery: 404} {
		if got := post(path); got != want {
			t.Errorf("%s: %d, want %d", path, got, want)
		}
	}
	if got := post(at.RequestURI()); got != http.StatusNoContent {
		t.Errorf("the address that it was told: %d", got)
	}
	if a, err := c.Service().Action(admin, "a1"); err != nil || a.Approver != "webhook:pager" || a.State != actions.ActionRequested {
		t.Errorf("%+v, %v", a, err)
	}
}

// A target that was down still gets its request after the targets are reordered.
func TestReorderedApprovalTargets(t *testing.T) {
	asked := make(chan struct{}, 10)
	pager := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/down":
			w.WriteHeader(http.StatusServiceUnavailable)
		case "/repaired":
			asked <- struct{}{}
		}
	}))
	defer pager.Close()
	dir := t.TempDir()
	start := func(pathOfB string, ask ...string) (*fabric.Control, func()) {
		t.Setenv("APPROVALS_A", pager.URL)
		t.Setenv("APPROVALS_B", pager.URL+pathOfB)
		return runBusControl(t, fabric.ControlConfig{DataDir: dir, Executors: all.Config{
			Notify: &notify.Config{Private: true, Targets: map[string]notify.Target{"a": {Kind: notify.Webhook, URL: "env:APPROVALS_A"},
				"b": {Kind: notify.Webhook, URL: "env:APPROVALS_B"}}},
			Approvals: &approval.Config{Ask: ask, URL: "https://control.example.com"}}})
	}
	c, stop := start("/down", "a", "b")
	admin := core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleAdmin, Name: "test"})
	envelope := `{"id":"a1","event_type":"action.requested","attrs":{"command":"deploy","approval":true}}`
	if _, err := c.Service().RequestAction(admin, entropy.ActionRequest{Envelope: json.RawMessage(envelope)}); err != nil {
		t.Fatal(err)
	}
	await.Until(t, "the delivery to a", func() bool {
		return slices.ContainsFunc(c.Outbox(), func(s outbox.Stats) bool { return s.Name == "approvals" && s.Lag == 0 })
	})
	stop()
	start("/repaired", "b", "a")
	await.Value(t, "the delivery to b", asked)
}

// A greylisted recipient delays no request to the other recipients.
func TestApprovalWithAGreylistedRecipient(t *testing.T) {
	t.Parallel()
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	mails := make(chan string, 10)
	go func() {
		for conn, err := server.Accept(); err == nil; conn, err = server.Accept() {
			go greylistBob(textproto.NewConn(conn), mails)
		}
	}()
	target := notify.Target{Kind: notify.Email, Server: server.Addr().String(), From: "lab@example.org", To: []string{"bob@example.org", "ann@example.org"}}
	c, _ := runBusControl(t, fabric.ControlConfig{DataDir: t.TempDir(), Executors: all.Config{
		Notify: &notify.Config{Private: true, Targets: map[string]notify.Target{"mail": target}}, Approvals: &approval.Config{Ask: []string{"mail"}}}})
	admin := core.WithPrincipal(t.Context(), core.Principal{Role: core.RoleAdmin, Name: "test"})
	for _, id := range []string{"a0", "a1"} {
		envelope := `{"id":"` + id + `","event_type":"action.requested","attrs":{"command":"deploy","approval":true}}`
		if _, err := c.Service().RequestAction(admin, entropy.ActionRequest{Envelope: json.RawMessage(envelope)}); err != nil {
			t.Fatal(err)
		}
		if mail := await.Value(t, "the e-mail", mails); !strings.Contains(mail, "ann@") || !strings.Contains(mail, "approve "+id) {
			t.Errorf("want a request to ann for %s, got:\n%s", id, mail)
		}
	}
}

// greylistBob serves one SMTP connection, and accepts mail for everyone but bob.
func greylistBob(c *textproto.Conn, mails chan<- string) {
	defer c.Close()
	c.PrintfLine("220 ready")
	for line, err := c.ReadLine(); err == nil; line, err = c.ReadLine() {
		reply := "250 ok"
		switch {
		case strings.Contains(line, "bob@"):
			reply = "450 greylisted"
		case line == "DATA":
			c.PrintfLine("354 go on")
			mail, _ := c.ReadDotBytes()
			mails <- string(mail)
		}
		c.PrintfLine("%s", reply)
	}
}
