package notify_test

import (
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/textproto"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin/notify"
)

// mailServer serves one SMTP session, and answers a login with the given line.
func mailServer(t *testing.T, login string) (address string, messages <-chan string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	got := make(chan string, 1)
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		c := textproto.NewConn(conn)
		defer c.Close()
		for answer := "220 ready"; c.PrintfLine("%s", answer) == nil; {
			line, _ := c.ReadLine()
			switch verb, _, _ := strings.Cut(line, " "); verb {
			case "EHLO":
				answer = "250-hello\r\n250 AUTH PLAIN"
				if login == onlyLogin {
					answer = "250-hello\r\n250 AUTH LOGIN XOAUTH2"
				}
			case "AUTH":
				if answer = login; line == "AUTH LOGIN" {
					answer = "334 VXNlcm5hbWU6"
				}
			case "ZW50cm9weQ==": // the user
				answer = "334 UGFzc3dvcmQ6"
			case "aHVudGVyMjI=": // the password
				answer = "235 welcome"
			case "DATA":
				_ = c.PrintfLine("354 go on")
				data, _ := c.ReadDotBytes()
				got <- string(data)
				answer = "250 queued"
			case "MAIL", "RCPT":
				if answer = "250 ok"; strings.Contains(line, "gone@") {
					answer = "550 no such user"
				} else if strings.Contains(line, "full@") {
					answer = "452 over quota"
				}
			default:
				return
			}
		}
	}()
	return l.Addr().String(), got
}

func sendMail(t *testing.T, server string, private bool, text string) error {
	t.Setenv("MAIL_PASSWORD", "hunter22")
	s, err := notify.NewSender(notify.Config{Private: private, Targets: map[string]notify.Target{"me": {Kind: notify.Email, Server: server,
		From: "Entropy <entropy@example.org>", To: []string{"a@example.org", "Jörg <b@example.org>"}, User: "entropy", Password: "env:MAIL_PASSWORD"}}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = s.Send(t.Context(), &executor.Task{Order: actions.ActionOrder{ActionID: "ntf-1"}}, "me", text, nil)
	return err
}

func TestEmailKeepsTextAsText(t *testing.T) {
	server, messages := mailServer(t, "235 welcome")
	const subject = "Job 7 (größe\rBcc: x@example.org) failed"
	if err := sendMail(t, server, true, subject+"\n.\nlast line ✓"); err != nil {
		t.Fatal(err)
	}
	m, err := mail.ReadMessage(strings.NewReader(<-messages))
	if err != nil {
		t.Fatal(err)
	}
	got, _ := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
	body, _ := io.ReadAll(quotedprintable.NewReader(m.Body))
	to, _ := m.Header.AddressList("To")
	if got != subject || m.Header.Get("Bcc") != "" || len(to) != 2 || !strings.HasSuffix(string(body), "\n.\nlast line ✓\n") {
		t.Errorf("subject %q, headers %v, body %q", got, m.Header, body)
	}
}

func TestEmailFailuresNameNoSecret(t *testing.T) {
	for _, c := range []struct {
		login, kind    string
		private, final bool
	}{{"535 hunter22 is wrong", builtin.KindUnauthorized, true, true}, {"454 try hunter22 later", builtin.KindUnavailable, true, false}, {"", builtin.KindNotAllowed, false, true}} {
		server, _ := mailServer(t, c.login)
		err := sendMail(t, server, c.private, "hello")
		if f := executor.FailureOf(err); err == nil || f.Kind != c.kind || f.Final != c.final || strings.Contains(err.Error(), "hunter22") || strings.Contains(err.Error(), server) {
			t.Errorf("%+v: %v (%s)", c, err, f.Kind)
		}
	}
}

func TestARejectedRecipientIsNamedAndStopsNoOther(t *testing.T) {
	server, messages := mailServer(t, "")
	s, err := notify.NewSender(notify.Config{Private: true, Targets: map[string]notify.Target{"me": {Kind: notify.Email, Server: server,
		From: "entropy@example.org", To: []string{"gone@example.org", "full@example.org", "a@example.org"}}}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = s.Send(t.Context(), &executor.Task{Order: actions.ActionOrder{ActionID: "ntf-1"}}, "me", "hello", nil)
	if err == nil || !executor.FailureOf(err).Final || !strings.Contains(err.Error(), "gone@example.org (550), full@example.org (452); the message was sent to 1 of 3") || len(messages) != 1 {
		t.Errorf("%d messages, %v", len(messages), err)
	}
}

func TestEmailSettingsAreChecked(t *testing.T) {
	_, err := notify.NewSender(notify.Config{Targets: map[string]notify.Target{"me": {Kind: notify.Email, Server: "smtp", From: "nobody", User: "u", Password: "hunter22"}}})
	for _, want := range []string{"HOST:PORT", "at least one address", "e-mail addresses", "env:NAME"} {
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter22") {
			t.Errorf("want %q: %v", want, err)
		}
	}
}

func TestMailGoesOnlyToTheNamedAddress(t *testing.T) {
	server, messages := mailServer(t, "")
	target := notify.Target{Kind: notify.Email, Server: server, From: "entropy@example.org", To: []string{"Ops <ops@example.com>"}, Domains: []string{"example.org"}}
	for address, want := range map[string]bool{
		"ada@example.org": true, "Ada+jobs@EXAMPLE.org": true, "ops@example.com": true,
		"ada@example.com": false, "ada@lab.example.org": false, "ada@notexample.org": false, "ada": false, "": false, "Ada <ada@example.org>": false,
		"ada@example.org,bob@example.net": false, "bob%example.net@example.org": false, `"bob@example.net"@example.org`: false, "ada@example.org\r\n": false,
	} {
		if target.Reaches(address) != want {
			t.Errorf("%q: want %t", address, want)
		}
	}
	s, err := notify.NewSender(notify.Config{Private: true, Targets: map[string]notify.Target{"lab": target}})
	if err != nil {
		t.Fatal(err)
	}
	task := &executor.Task{Order: actions.ActionOrder{ActionID: "ntf-1"}}
	if _, err := s.SendMail(t.Context(), task, "lab", "ada@example.com", "hello"); err == nil {
		t.Error("a message was sent to another domain")
	}
	if _, err := s.SendMail(t.Context(), task, "lab", "ada@example.org", "hello"); err != nil {
		t.Fatal(err)
	}
	if m := <-messages; !strings.Contains(m, "\nTo: <ada@example.org>\n") || strings.Contains(m, "ops@") {
		t.Error(m)
	}
}

const onlyLogin = "504 unrecognized authentication type"

func TestEmailWithAuthLogin(t *testing.T) {
	server, messages := mailServer(t, onlyLogin)
	if err := sendMail(t, server, true, "hello"); err != nil || len(messages) != 1 {
		t.Errorf("%d messages, %v", len(messages), err)
	}
}
