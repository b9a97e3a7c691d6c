package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/mail"
	"net/textproto"
	"os"
	"slices"
	"strings"
	"time"

	gomail "github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"

	"github.com/entropy-fabric/entropy/cluster/executor"
	"github.com/entropy-fabric/entropy/cluster/executor/builtin"
)

// implicitTLS is the port on which TLS begins at once, without STARTTLS (RFC 8314).
const implicitTLS = "465"

// session sends one message over SMTP. It does not use the library's Client, which gives up if one recipient is rejected.
type session struct {
	*notifier
	target   *Target
	password string
	attempt  int    // the action's attempt number
	step     string // the command in progress, for errors
}

func (s *session) deliver(ctx context.Context, message *gomail.Msg) error {
	transport := s.client.Transport.(*http.Transport) // reuse the HTTP client's address restrictions and trusted certificates
	s.step = "the connection"
	conn, err := transport.DialContext(ctx, "tcp", s.target.Server)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	host, port, _ := net.SplitHostPort(s.target.Server)
	secure, line := &tls.Config{ServerName: host, RootCAs: transport.TLSClientConfig.RootCAs, MinVersion: tls.VersionTLS12}, conn
	if port == implicitTLS {
		line = tls.Client(conn, secure)
	}
	c, err := smtp.NewClient(line, host)
	if err != nil {
		return err
	}
	name, _ := os.Hostname() // on failure, EHLO uses the IP address instead
	s.step = "EHLO"
	if err := c.Hello(greeting(name, conn.LocalAddr().(*net.TCPAddr).IP)); err != nil {
		return err
	}
	if offered, _ := c.Extension("STARTTLS"); offered && port != implicitTLS {
		s.step, err = "STARTTLS", c.StartTLS(secure)
	} else if port != implicitTLS && !s.Private {
		err = builtin.NotAllowedf("the mail server does not offer STARTTLS")
	}
	if err == nil && s.password != "" {
		s.step, err = "AUTH", s.logIn(c, host)
	}
	if err != nil {
		return err
	}
	return s.submit(c, message)
}

// greeting returns the name for EHLO: the host's if it is fully qualified, or else its address (RFC 5321, section 4.1.4).
func greeting(host string, local net.IP) string {
	switch {
	case strings.Contains(host, ".") && !strings.HasPrefix(host, "localhost") && !strings.Contains(host, ".local") && !strings.ContainsAny(host, "_ "):
		return host
	case local.To4() != nil:
		return "[" + local.String() + "]"
	}
	return "[IPv6:" + local.String() + "]"
}

func (s *session) logIn(c *smtp.Client, host string) error {
	_, offered := c.Extension("AUTH")
	switch methods := strings.Fields(strings.ToUpper(offered)); {
	case slices.Contains(methods, "PLAIN") || len(methods) == 0:
		return c.Auth(smtp.PlainAuth("", s.target.User, s.password, host, false))
	case slices.Contains(methods, "LOGIN"):
		return c.Auth(smtp.LoginAuth(s.target.User, s.password, host, false))
	case slices.Contains(methods, "CRAM-MD5"):
		return c.Auth(smtp.CRAMMD5Auth(s.target.User, s.password))
	}
	return executor.Final(fmt.Errorf("the mail server offers AUTH %.100s, but PLAIN, LOGIN or CRAM-MD5 is required", offered), builtin.KindUnauthorized)
}

// submit sends the message to the recipients that the server accepts, and fails if it rejects any.
func (s *session) submit(c *smtp.Client, message *gomail.Msg) error {
	paths := make([]string, 0, 1+len(s.target.To))
	for _, text := range append([]string{s.target.From}, s.target.To...) {
		paths = append(paths, (&mail.Address{Address: address(text).Address}).String())
	}
	c.SkipSMTPUTF8(!strings.ContainsFunc(strings.Join(paths, ""), func(r rune) bool { return r > '~' })) // a later relay may not support SMTPUTF8
	s.step = "MAIL FROM"
	if err := c.Mail(paths[0]); err != nil {
		return err
	}
	var rejected []string
	var first *textproto.Error
	s.step = "RCPT TO"
	for _, to := range paths[1:] {
		err := c.Rcpt(to)
		if answer, ok := errors.AsType[*textproto.Error](err); ok && s.givesUp(answer.Code) {
			rejected, first = append(rejected, fmt.Sprintf("%s (%d)", strings.Trim(to, "<>"), answer.Code)), cmp.Or(first, answer)
		} else if err != nil {
			return err
		}
	}
	if len(rejected) == len(s.target.To) { // many servers report a bad sender or client only by rejecting every recipient
		return first
	}
	s.step = "DATA"
	w, err := c.Data()
	if err != nil {
		return err
	}
	if _, err := message.WriteTo(w); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	if _ = c.Quit(); first == nil { // the server has accepted the message
		return nil
	}
	return executor.Final(fmt.Errorf("the mail server rejected %s; the message was sent to %d of %d recipients; it said: %s",
		strings.Join(rejected, ", "), len(s.target.To)-len(rejected), len(s.target.To), s.redact(first.Msg)), builtin.KindForbidden)
}

// greylistAttempts is how often a message is tried while a recipient is temporarily rejected (greylisted), before that
// recipient is skipped. These attempts take about 15 minutes, which outlasts typical greylisting.
const greylistAttempts = 10

// givesUp reports whether to skip a recipient that was rejected with this SMTP code, and send the message to the others.
func (s *session) givesUp(code int) bool {
	const greylisted, localError, mailboxFull = 450, 451, 452
	return code >= 500 || code == mailboxFull || (code == greylisted || code == localError) && s.attempt > greylistAttempts
}

// explain converts an error from deliver into an action failure.
func (s *session) explain(err error) error {
	if f, ok := errors.AsType[*executor.Failure](err); ok {
		return f
	}
	if answer, ok := errors.AsType[*textproto.Error](err); ok {
		said := fmt.Errorf("the mail server answered %s with %d", s.step, answer.Code)
		if s.step != "AUTH" { // that reply may quote the credentials in any encoding
			said = fmt.Errorf("%w %s", said, s.redact(answer.Msg))
		}
		switch {
		case answer.Code < 500:
			return executor.OfKind(said, builtin.KindUnavailable)
		case s.step == "AUTH":
			return executor.Final(fmt.Errorf("%w: check the user and password, and that the server allows them to log in", said), builtin.KindUnauthorized)
		case answer.Code == 530:
			return executor.Final(said, builtin.KindUnauthorized)
		}
		return executor.Final(said, builtin.KindForbidden)
	}
	if errors.Is(err, smtp.ErrUnencrypted) {
		return builtin.NotAllowedf("the mail server does not offer STARTTLS, so the password is not sent")
	}
	text := "the mail server failed during " + s.step
	if op, ok := errors.AsType[*net.OpError](err); ok {
		if err = op.Err; op.Op == "dial" {
			text = "cannot reach the mail server"
		}
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		text = "the mail server's certificate is not trusted (set notify.ca to its certificate or authority, and server to a name that it lists)"
	}
	return executor.OfKind(errors.New(text+": "+s.redact(err.Error())), builtin.KindUnavailable)
}

func (s *session) redact(text string) string {
	host, _, _ := net.SplitHostPort(s.target.Server)
	return fmt.Sprintf("%.300s", strings.Join(strings.Fields(builtin.Redact(text, s.password, host)), " "))
}
