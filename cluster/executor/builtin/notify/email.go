package notify

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/mail"
	"slices"
	"strings"

	gomail "github.com/wneessen/go-mail"

	"github.com/entropy-fabric/entropy/cluster/executor"
)

// maxSubject is how many characters of the text's first line become the subject.
const maxSubject = 120

func (t *Target) validateEmail() error {
	var errs []error
	if _, _, err := net.SplitHostPort(t.Server); err != nil {
		errs = append(errs, errors.New("server must be HOST:PORT, as in smtp.example.org:587"))
	}
	if len(t.To) == 0 && (len(t.Domains) == 0 || t.Alarms) {
		errs = append(errs, errors.New("to must list at least one address"))
	}
	for _, domain := range t.Domains {
		if !plainAddress("name@"+domain) || strings.Contains(domain, "*") {
			errs = append(errs, fmt.Errorf("domains must be names such as example.org, not %.80q", domain))
		}
	}
	for _, address := range append([]string{t.From}, t.To...) {
		if _, err := mail.ParseAddress(address); err != nil {
			errs = append(errs, fmt.Errorf("from and to must be e-mail addresses, not %.80q", address))
		}
	}
	if (t.User == "") != (t.Password == "") {
		errs = append(errs, errors.New("user and password must be given together"))
	} else if t.Password != "" {
		errs = append(errs, t.Password.Validate())
	}
	return errors.Join(errs...)
}

// plainAddress reports whether text is exactly one address of the form name@domain. The name
// must not contain % or !, with which a mail server may route the message to another domain.
func plainAddress(text string) bool {
	a, err := mail.ParseAddress(text)
	return err == nil && a.Address == text && !strings.ContainsAny(text, "%!")
}

// Reaches reports whether the target may send to one e-mail address: it lists the address in
// To, or the address's domain in Domains. Case does not matter.
func (t *Target) Reaches(recipient string) bool {
	if t.Kind != Email || !plainAddress(recipient) {
		return false
	}
	_, domain, _ := strings.Cut(recipient, "@")
	return slices.ContainsFunc(t.Domains, func(d string) bool { return strings.EqualFold(d, domain) }) ||
		slices.ContainsFunc(t.To, func(to string) bool {
			a, err := mail.ParseAddress(to)
			return err == nil && strings.EqualFold(a.Address, recipient)
		})
}

// email sends the text over SMTP. Its errors reveal neither the server nor the password.
func (n *notifier) email(ctx context.Context, t *executor.Task, target *Target, a *args) (map[string]any, error) {
	password := ""
	if target.Password != "" {
		var err error
		if password, err = target.Password.Read(); err != nil {
			return nil, err
		}
	}
	s := session{notifier: n, target: target, password: password, attempt: t.Order.Attempt}
	if err := s.deliver(ctx, compose(target, t.ActionID(), a.Text)); err != nil {
		return nil, s.explain(err)
	}
	return map[string]any{"sent": true, "recipients": len(target.To)}, nil
}

// address parses an address that was validated.
func address(text string) *mail.Address {
	a, _ := mail.ParseAddress(text)
	return a
}

// compose builds the e-mail. Its Message-ID comes from the action's ID, so that mail clients can drop duplicates.
func compose(target *Target, actionID, text string) *gomail.Msg {
	first, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	subject, from := []rune(strings.TrimSpace(first)), address(target.From)
	to := make([]*mail.Address, len(target.To))
	for i := range to {
		to[i] = address(target.To[i])
	}
	m := gomail.NewMsg(gomail.WithNoDefaultUserAgent())
	m.FromMailAddress(from)
	m.ToMailAddress(to...)
	m.Subject(string(subject[:min(len(subject), maxSubject)]))
	m.SetMessageIDWithValue(actionID + from.Address[strings.LastIndexByte(from.Address, '@'):])
	m.SetGenHeader("Auto-Submitted", "auto-generated")
	m.SetBodyString(gomail.TypeTextPlain, text+"\n")
	return m
}
