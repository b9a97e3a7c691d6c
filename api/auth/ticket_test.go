package auth_test

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
)

var aTicket = auth.Ticket{ClusterID: "0198c0de-0000-7000-8000-000000000001", CAPin: strings.Repeat("ab", 32), Secret: "ent_join_id_secret_sum"}

// proves C-1: a ticket is encoded as one string, and parse errors do not reveal its secret.
func TestTicket(t *testing.T) {
	for _, want := range []auth.Ticket{aTicket, {ClusterID: "c", Secret: "s.with.dots"}} {
		got, err := auth.ParseTicket(want.String())
		if err != nil || got != want || !auth.IsTicket(want.String()) {
			t.Errorf("%s: %+v %v", want, got, err)
		}
	}
	whole := aTicket.String()
	for name, text := range map[string]string{
		"empty": "", "bare": aTicket.Secret, "prefix": "ent1.", "newer": "ent2" + whole[4:], "one part": "ent1.c", "two parts": "ent1.c." + aTicket.CAPin,
		"no secret": "ent1.c." + aTicket.CAPin + ".", "no cluster": "ent1.." + aTicket.CAPin + ".s", "bad cluster": "ent1.c d." + aTicket.CAPin + ".s",
		"short pin": "ent1.c.abab.s", "no pin": "ent1.c..s", "upper-case pin": "ent1.c." + strings.ToUpper(aTicket.CAPin) + ".s",
		"line break": whole + "\n", "NUL": whole + "\x00", "not ASCII": whole + "é", "oversized": whole + strings.Repeat("x", 1<<20),
	} {
		_, err := auth.ParseTicket(text)
		if core.ErrorCode(err) != core.CodeInvalid || strings.Contains(err.Error(), aTicket.Secret) || !strings.Contains(err.Error(), "token create") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// proves C-1: any string is either refused or parses to a ticket that formats as the same string.
func FuzzTicket(f *testing.F) {
	f.Add(aTicket.String())
	f.Add("ent1.c.-.s")
	f.Add("ent1....")
	f.Add(aTicket.String()[:40])
	f.Fuzz(func(t *testing.T, text string) {
		got, err := auth.ParseTicket(text)
		if err != nil {
			if got != (auth.Ticket{}) || core.ErrorCode(err) != core.CodeInvalid {
				t.Fatalf("%q: %+v %v", text, got, err)
			}
			return
		}
		if got.String() != text {
			t.Fatalf("%q is read as %q", text, got)
		}
	})
}

// proves S-2: a token counts its uses and refusals, and becomes unusable once it is exhausted or revoked.
func TestTokenLife(t *testing.T) {
	at := time.Date(2026, 11, 21, 12, 0, 0, 0, time.UTC)
	change, err := auth.NewToken(auth.Token{ID: "t1", Role: core.RoleJoin, Hash: "h", CreatedAt: at, MaxUses: 2})
	if err != nil {
		t.Fatal(err)
	}
	replayed := new(auth.Token)
	apply := func(c core.Change) *auth.Token {
		t.Helper()
		for _, e := range c.Events {
			if err := replayed.Apply(e); err != nil {
				t.Fatal(err)
			}
		}
		if !reflect.DeepEqual(replayed, c.State) {
			t.Fatalf("a replay gives %+v, the change %+v", replayed, c.State)
		}
		return c.State.(*auth.Token)
	}
	tok := apply(change)
	step := func(event string, want auth.TokenState) {
		t.Helper()
		c, err := tok.Change(event, auth.TokenUse{Worker: "w"}, at)
		if err != nil || c.Expected != tok.Version {
			t.Fatalf("%s: %+v %v", event, c, err)
		}
		if tok = apply(c); tok.State(at) != want {
			t.Errorf("after %s it is %s, want %s", event, tok.State(at), want)
		}
	}
	step(auth.TokenUsed, auth.TokenActive)
	step(auth.TokenUsed, auth.TokenExhausted)
	step(auth.TokenRefused, auth.TokenExhausted)
	step(auth.TokenRevoked, auth.TokenIsRevoked)
	if info := tok.Info(at); info.Uses != 2 || info.Refused != 1 || tok.Version != 5 {
		t.Errorf("%+v, version %d", info, tok.Version)
	}
	for _, e := range []core.Event{{Type: auth.TokenCreated, Attrs: []byte("{}")}, {Type: "token.sold"}} {
		if before := *tok; tok.Apply(e) == nil || !reflect.DeepEqual(*tok, before) {
			t.Errorf("%s is applied", e.Type)
		}
	}
	if new(auth.Token).Apply(core.Event{Type: auth.TokenUsed}) == nil {
		t.Error("a token is used before it is made")
	}
}

// proves S-2: an invalid token spec is refused.
func TestTokenSpec(t *testing.T) {
	for name, s := range map[string]auth.TokenSpec{
		"no role": {}, "worker": {Role: core.RoleWorker}, "negative": {Role: core.RoleJoin, Uses: -1}, "many": {Role: core.RoleJoin, Uses: auth.MaxTokenUses + 1},
		"admin with uses": {Role: core.RoleAdmin, Uses: 1}, "past": {Role: core.RoleJoin, TTL: -1}, "long note": {Role: core.RoleJoin, Note: strings.Repeat("x", 257)},
	} {
		if err := s.Validate(); core.ErrorCode(err) != core.CodeInvalid {
			t.Errorf("%s: %v", name, err)
		}
	}
	good := auth.TokenSpec{Role: core.RoleJoin, Uses: 1, TTL: 1, Note: "n"}
	if err := good.Validate(); err != nil {
		t.Error(err)
	}
}

// proves S-1: a session that was signed out stays ended, also after the token has forgotten it.
func TestSignedOutSessionsStayEnded(t *testing.T) {
	token, first := &auth.Token{ID: "t", Version: 1}, time.Unix(1_800_000_000, 1).UTC()
	for i := range 150 {
		session := first.Add(time.Duration(i) * time.Second)
		change, err := token.Change(auth.TokenSignedOut, auth.TokenUse{Session: session}, first)
		if err != nil {
			t.Fatal(err)
		}
		if token = change.State.(*auth.Token); !token.SessionEnded(first) || !token.SessionEnded(session) || token.SessionEnded(session.Add(1)) {
			t.Fatalf("after %d sign-outs: %v", i+1, token.SignedOut)
		}
	}
}
