package bus

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/entropy-fabric/entropy/internal/testing/await"
)

// quiet stops the client from printing asynchronous errors; the tests inspect them instead.
var quiet = nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})

// roles lists the roles to test. It omits the control plane's role, which only in-process connections have.
var roles = []Role{RoleProducer, RoleExecutor, RoleReader, RoleSource}

// subjectsOf returns the subjects to test for a user: one of every kind on the bus, including other users' subjects,
// the server's and unused ones.
func subjectsOf(name string) []string {
	s := []string{
		"actions.requested", "actions.requested.restart", "actions.requested.drain", "actions.requested.restart.x",
		"actions.progress", "actions.result", "actions.dlq", "actions.verdict." + name,
		"actions.ask", "actions.ask." + name, "actions.asked." + name, "actions.told." + name + ".progress", "actions.told." + name + ".result", "actions.told.other.result", "consumers.deliver." + name + ".any.x", "consumers.deliver." + name + ".own.x",
		"events.normalized", "events.normalized.plc", "events.normalized.plc.a.b", "events.normalized.line3", "events.normalized.line3.a.b", "events.normalized.entropy", "events.normalized.entropy.job",
		"entropy.deviation.job", "$SYS.REQ.SERVER.PING", "anything", "$KV.x.y",
		"streams.lookup.$JS.API.STREAM.NAMES", "streams.lookup.$JS.API.STREAM.LIST", "intake.events.normalized.plc", "intake.events.normalized.entropy",
		"$JS.API.INFO", "$JS.API.STREAM.NAMES", "$JS.API.STREAM.LIST", "$JS.API.CONSUMER.INFO.ACTIONS_ORDERS.exec-restart", "$JS.API.CONSUMER.INFO.ACTIONS_ORDERS.exec-drain",
		"$JS.API.CONSUMER.MSG.NEXT.ACTIONS_ORDERS.exec-restart", "$JS.API.CONSUMER.MSG.NEXT.ACTIONS_ORDERS.exec-drain",
		"$JS.ACK.ACTIONS_ORDERS.exec-restart.1.1.1.1.0", "$JS.ACK.ACTIONS_ORDERS.exec-drain.1.1.1.1.0",
		"$JS.ACK.d.a.ACTIONS_ORDERS.exec-restart.1.1.1.1.0", "$JS.ACK.d.a.ACTIONS_ORDERS.exec-drain.1.1.1.1.0",
		"_INBOX." + name + ".x", Inbox(name) + ".x", Inbox("other") + ".x", Inbox(controlName) + ".x",
	}
	for _, who := range []string{name, "other"} {
		s = append(s, "actions.progress."+who, "actions.result."+who, "actions.verdict."+who)
	}
	for _, t := range streamTable(nil) {
		for _, verb := range []string{"STREAM.CREATE", "STREAM.UPDATE", "STREAM.DELETE", "STREAM.PURGE", "STREAM.MSG.GET", "STREAM.MSG.DELETE", "STREAM.INFO", "CONSUMER.CREATE", "CONSUMER.DELETE", "DIRECT.GET"} {
			s = append(s, fmt.Sprintf("$JS.API.%s.%s", verb, t.name))
		}
		s = append(s, "$JS.API.DIRECT.GET."+t.name+"."+strings.TrimSuffix(strings.TrimSuffix(t.subjects[0], ".*"), ".>"), "$JS.API.CONSUMER.CREATE."+t.name+".mine")
		for _, verb := range []string{"INFO", "DELETE", "MSG.NEXT", "DURABLE.CREATE"} {
			s = append(s, fmt.Sprintf("$JS.API.CONSUMER.%s.%s.mine", verb, t.name))
		}
		for _, verb := range []string{"$JS.ACK", "$JS.ACK.d.a", "$JS.FC", "$JS.FC.d.a"} {
			s = append(s, fmt.Sprintf("%s.%s.mine.1", verb, t.name))
		}
		s = append(s, "consumers.make."+name+"."+t.name, "consumers.make."+name+"."+t.name+".mine", "consumers.kept."+name+".INFO."+t.name+".mine")
	}
	slices.Sort(s)
	return slices.Compact(s)
}

// allowed returns the expected permissions of a role, written independently of the code under test. Any subject that it
// does not list must be refused.
func allowed(role Role, name string) (publish, subscribe func(string) bool) {
	own := func(s string) bool { return strings.HasPrefix(s, Inbox(name)+".") }
	any := func(s string) bool { return own(s) || strings.HasPrefix(s, "_INBOX.") } // for roles with their own NATS account
	no := func(string) bool { return false }
	switch role {
	case RoleProducer:
		return func(s string) bool { return s == "actions.requested" || s == "actions.ask" }, func(s string) bool {
			return any(s) || s == "actions.progress" || s == "actions.result" // its account receives these only for its own actions
		}
	case RoleSource:
		return func(s string) bool {
			return s == "events.normalized" || s == "events.normalized.plc" || s == "events.normalized.line3" || s == "events.normalized.line3.a.b" // line3 is one of Sources
		}, any
	case RoleExecutor:
		return func(s string) bool {
				switch s {
				case "actions.progress." + name, "actions.result." + name, "$JS.API.CONSUMER.INFO.ACTIONS_ORDERS.exec-restart",
					"$JS.API.CONSUMER.MSG.NEXT.ACTIONS_ORDERS.exec-restart", "$JS.ACK.ACTIONS_ORDERS.exec-restart.1.1.1.1.0", "$JS.ACK.d.a.ACTIONS_ORDERS.exec-restart.1.1.1.1.0":
					return true
				}
				return false
			}, func(s string) bool {
				return own(s) || s == "actions.verdict."+name
			}
	case RoleReader:
		facts := []string{StreamProgress, StreamResult, StreamDeadLetters, StreamEvents, StreamEntropy}
		return func(s string) bool {
				if s == "$JS.API.INFO" || s == "$JS.API.STREAM.NAMES" || s == "$JS.API.STREAM.LIST" {
					return true
				}
				for _, f := range facts {
					if s == "$JS.API.STREAM.MSG.GET."+f || s == "$JS.API.CONSUMER.CREATE."+f || s == "$JS.API.CONSUMER.CREATE."+f+".mine" {
						return true
					}
					if s == "$JS.API.STREAM.INFO."+f || s == "$JS.API.DIRECT.GET."+f || strings.HasPrefix(s, "$JS.API.DIRECT.GET."+f+".") {
						return true
					}
					if strings.HasSuffix(s, "."+f+".mine") && strings.HasPrefix(s, "$JS.API.CONSUMER.") || strings.HasSuffix(s, "."+f+".mine.1") {
						return true // its own consumers
					}
				}
				return false
			}, func(s string) bool {
				return any(s) || s == "actions.progress" || s == "actions.result" || s == "actions.dlq" || strings.HasPrefix(s, "entropy.") || strings.HasPrefix(s, "events.normalized.entropy.")
			}
	}
	return no, no
}

// proves S-1, A-3: on a real server, each role can publish and subscribe only to the subjects that it is explicitly allowed.
func TestPermissionsMatrix(t *testing.T) {
	t.Parallel()
	users := new(directory)
	b := start(t, Config{Sources: []string{"line3"}, Listen: loopback, Users: users})
	checked := 0
	for _, role := range roles {
		name := "u-" + string(role)
		users.set(Credential{Name: name, Role: role, Commands: []string{"restart", "in.jected", "*", ">"}, PasswordHash: HashPassword("pw-" + name)})
		nc := mustDial(t, b, name, "pw-"+name, quiet)
		publish, subscribe := allowed(role, name)
		// refused reports whether the server refused the last operation. The server answers a ping only after it has processed
		// earlier operations, and its error includes the subject.
		refused := func(verb, subject string) bool {
			must(t, nc.FlushTimeout(10*time.Second))
			err := nc.LastError()
			return err != nil && strings.Contains(err.Error(), fmt.Sprintf("Permissions Violation for %s to %q", verb, subject))
		}
		for _, s := range subjectsOf(name) {
			must(t, nc.PublishRequest(s, Inbox(name)+".ignored", []byte("{}")))
			if got, want := !refused("Publish", s), publish(s); got != want {
				t.Errorf("%s publishes on %s: allowed %v, want %v", role, s, got, want)
			}
			sub, err := nc.SubscribeSync(s)
			must(t, err)
			if got, want := !refused("Subscription", s), subscribe(s); got != want {
				t.Errorf("%s subscribes to %s: allowed %v, want %v", role, s, got, want)
			}
			_ = sub.Unsubscribe() // a refused subscription needs no cleanup
			checked += 2
		}
		for _, s := range []string{">", "*", "actions.>", "actions.*", "actions.*.*", "events.>", "events.normalized.>", "_INBOX_other.>", "*.>", "$JS.>", "$SYS.>", "actions.verdict.*"} {
			_, err := nc.SubscribeSync(s)
			must(t, err)
			if !refused("Subscription", s) {
				t.Errorf("%s subscribes to %s", role, s)
			}
			checked++
		}
	}
	t.Logf("%d pairs of role and subject", checked)
}

// proves S-1: a credential that is not valid may do nothing.
func TestPermissionsOfNobody(t *testing.T) {
	t.Parallel()
	for _, c := range []Credential{{}, {Name: "x"}, {Name: "x", Role: "admin"}, {Name: "a.b", Role: RoleExecutor}, {Name: "*", Role: RoleExecutor}, {Name: ">", Role: RoleControl}, {Role: RoleControl}} {
		if p, s := Permissions(c); len(p.Allow)+len(s.Allow) > 0 {
			t.Errorf("%+v may publish %v and subscribe to %v", c, p, s)
		}
	}
}

// proves A-3: an executor's own result is stored, but a result in another executor's name is refused and not stored.
func TestForgedResult(t *testing.T) {
	t.Parallel()
	users := new(directory)
	b := start(t, Config{Listen: loopback, Users: users})
	for _, n := range []string{"good", "evil"} {
		users.set(Credential{Name: n, Role: RoleExecutor, Commands: []string{"restart"}, PasswordHash: HashPassword(n)})
	}
	evil, good := mustDial(t, b, "evil", "evil", quiet), mustDial(t, b, "good", "good")
	if _, err := evil.Request("actions.result.good", []byte("forged"), 300*time.Millisecond); err == nil {
		t.Fatal("a forged result was acknowledged")
	}
	if _, err := good.Request("actions.result.good", []byte("true"), 10*time.Second); err != nil {
		t.Fatal(err)
	}
	all := stored(t, b, StreamReportsResult)
	if len(all) != 1 || string(all[0].Data) != "true" {
		t.Fatalf("%d results are stored", len(all))
	}
}

// proves A-3: the permissions for one command are enough for an executor to fetch its orders with the official NATS client.
func TestExecutorTakesItsOrders(t *testing.T) {
	t.Parallel()
	users := new(directory)
	b := start(t, Config{Listen: loopback, Users: users})
	key, public := newKey(t)
	users.set(Credential{Name: "ex1", Role: RoleExecutor, Commands: []string{"restart"}, PublicKey: public})
	ctx := t.Context()
	must(t, b.EnsureCommand(ctx, "restart"))
	must(t, b.EnsureCommand(ctx, "drain"))
	must(t, b.PublishMessage(ctx, Message{Subject: "actions.requested.restart", ID: "o1", Data: []byte("order"), TTL: time.Minute}))
	nc, err := nats.Connect("nats://"+b.Addr().String(), patient, nats.Nkey(public, key.Sign), nats.CustomInboxPrefix(Inbox("ex1")))
	must(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	must(t, err)
	cons, err := js.Consumer(ctx, StreamOrders, CommandConsumer("restart"))
	must(t, err)
	m, err := cons.Next(jetstream.FetchMaxWait(10 * time.Second))
	must(t, err)
	if string(m.Data()) != "order" {
		t.Fatalf("got %q", m.Data())
	}
	must(t, m.DoubleAck(ctx))
	if left := stored(t, b, StreamOrders); len(left) != 0 {
		t.Fatalf("%d orders are left", len(left))
	}
	verdicts, err := nc.SubscribeSync("actions.verdict.ex1")
	must(t, err)
	must(t, nc.Flush())
	must(t, b.Tell("actions.verdict.ex1", []byte("accepted")))
	v, err := verdicts.NextMsg(10 * time.Second)
	must(t, err)
	if string(v.Data) != "accepted" {
		t.Fatalf("got %q", v.Data)
	}
	if err := b.EnsureCommand(ctx, "a.b"); err == nil {
		t.Fatal("a command with a dot was accepted")
	}
}

// proves S-1, S-2: the bus refuses a missing, wrong or expired credential, a credential for another key, and the
// control plane's user name.
func TestWhoIsLetIn(t *testing.T) {
	t.Parallel()
	users := new(directory)
	b := start(t, Config{Listen: loopback, Users: users})
	key, public := newKey(t)
	other, _ := newKey(t)
	users.set(Credential{Name: "ok", Role: RoleReader, PasswordHash: HashPassword("secret"), PublicKey: public})
	users.set(Credential{Name: "late", Role: RoleReader, PasswordHash: HashPassword("secret"), ExpiresAt: time.Now().Add(-time.Second)})
	users.set(Credential{Name: "bare", Role: RoleReader})
	users.set(Credential{Name: controlName, Role: RoleControl, PasswordHash: HashPassword("secret")})
	url := "nats://" + b.Addr().String()
	for what, options := range map[string][]nats.Option{
		"nothing":                   nil,
		"a wrong password":          {nats.UserInfo("ok", "guess")},
		"an empty password":         {nats.UserInfo("bare", "")},
		"a user without one":        {nats.UserInfo("bare", "x")},
		"an unknown user":           {nats.UserInfo("who", "secret")},
		"a bare token":              {nats.Token("secret")},
		"an expired credential":     {nats.UserInfo("late", "secret")},
		"the control plane's name":  {nats.UserInfo(controlName, "secret")},
		"a key of another":          {nats.Nkey(public, other.Sign)},
		"a key that nobody knows":   {nkeyOf(t, other)},
		"the hash for the password": {nats.UserInfo("ok", HashPassword("secret"))},
	} {
		nc, err := nats.Connect(url, append(options, patient)...)
		if !errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("%s: %v", what, err)
		}
		if nc != nil {
			nc.Close()
		}
	}
	mustDial(t, b, "ok", "secret")
	nc, err := nats.Connect(url, patient, nats.Nkey(public, key.Sign))
	must(t, err)
	nc.Close()
}

func nkeyOf(t *testing.T, k interface {
	PublicKey() (string, error)
	Sign([]byte) ([]byte, error)
},
) nats.Option {
	t.Helper()
	public, err := k.PublicKey()
	must(t, err)
	return nats.Nkey(public, k.Sign)
}

// proves S-2: revoking a credential immediately closes its connections, whether they used a password or a key. Other
// connections stay open.
func TestRevoke(t *testing.T) {
	t.Parallel()
	users := new(directory)
	b := start(t, Config{Listen: loopback, Users: users})
	key, public := newKey(t)
	revoked := Credential{Name: "gone", Role: RoleReader, PasswordHash: HashPassword("p"), PublicKey: public}
	users.set(revoked)
	users.set(Credential{Name: "stays", Role: RoleReader, PasswordHash: HashPassword("p")})
	closed := make(chan string, 8)
	onClose := nats.ClosedHandler(func(nc *nats.Conn) { closed <- nc.Opts.Name })
	stays := mustDial(t, b, "stays", "p")
	mustDial(t, b, "gone", "p", onClose, nats.Name("by password"))
	nc, err := nats.Connect("nats://"+b.Addr().String(), patient, nats.Nkey(public, key.Sign), onClose, nats.MaxReconnects(0), nats.Name("by key"))
	must(t, err)
	t.Cleanup(nc.Close)
	users.remove(revoked)
	began := time.Now()
	if n := b.Revoke(revoked); n != 2 {
		t.Errorf("%d connections were ended, want 2", n)
	}
	receive(t, "the first connection to end", closed)
	receive(t, "the second connection to end", closed)
	if took := time.Since(began); took > await.Within(time.Second) {
		t.Errorf("it took %v", took)
	}
	if _, err := dial(t, b, "gone", "p"); err == nil {
		t.Error("a revoked credential was let in")
	}
	must(t, stays.FlushTimeout(10*time.Second))
}
