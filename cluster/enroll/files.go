package enroll

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cluster/identity"
)

// The first tokens lie in files of the data directory, for whoever may read them.

// First makes the token of a role, in the file at path, if there is none that is good. The secret is on
// disk before the token is journaled: a crash between the two leaves a file that
// is written anew, never a token whose secret nobody has. A file that is there is
// brought up to date with how the control plane proves itself now.
func (ts *Tokens) First(ctx context.Context, role entropy.Role, path string) error {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.files = append(ts.files, path)
	now := ts.conf.Now().UTC().Truncate(time.Millisecond)
	if ts.active(role, now) > 0 {
		return ts.renewFile(path)
	}
	secret, tok, err := ts.make(role)
	if err != nil {
		return err
	}
	if err := identity.WriteSecretFile(path, ts.ticket(secret)); err != nil {
		return err
	}
	tok.CreatedAt, tok.Note = now, "made at the start, in "+filepath.Base(path)
	if err := ts.add(ctx, tok); err != nil {
		return fmt.Errorf("record the first %s token: %w", role, err)
	}
	return nil
}

// renewFile writes a token file anew when what it says beside its secret is no
// longer so: it was made by an earlier release, or --insecure came or went. A file
// that is gone, or holds no token of ours, is left alone.
func (ts *Tokens) renewFile(path string) error {
	text, err := identity.ReadSecretFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil { // the token itself is as good as ever
		ts.conf.Logger.Warn("the token file is unreadable or invalid", "file", path, "error", err)
		return nil
	}
	c, err := identity.Parse(text)
	if err != nil || ts.tokens[c.ID] == nil || ts.tokens[c.ID].Hash != c.Hash {
		ts.conf.Logger.Warn("the token in the file is not from this control plane, or its secret was replaced", "file", path)
		return nil
	}
	ts.learn(text, c) // one of an earlier release has it nowhere else
	secret := text
	if entropy.IsTicket(text) {
		t, err := entropy.ParseTicket(text)
		if err != nil {
			return err
		}
		secret = t.Secret
	}
	if want := ts.ticket(secret); want != text {
		return identity.WriteSecretFile(path, want)
	}
	return nil
}

// RenewFiles brings the files of the first tokens up to date with how the control plane
// proves itself.
func (ts *Tokens) RenewFiles() {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, path := range ts.files {
		if err := ts.renewFile(path); err != nil {
			ts.conf.Logger.Warn("the token in the file refers to a retired CA; it is still valid", "file", path, "error", err)
		}
	}
}

// rewrite puts a rotated token's new text into the file of the data directory that
// holds the old one, if any does. Whoever rotated it has the text in any case.
func (ts *Tokens) rewrite(old *entropy.Token, text string) {
	for _, path := range ts.files {
		held, err := identity.ReadSecretFile(path)
		if err != nil {
			continue // it is gone, or others may read it; it was said at the start
		}
		if c, err := identity.Parse(held); err != nil || c.ID != old.ID || c.Hash != old.Hash {
			continue
		}
		if err := identity.WriteSecretFile(path, text); err != nil {
			ts.conf.Logger.Warn("the file still contains the old secret of a rotated token", "file", path, "error", err)
		}
	}
}
