package enroll

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cluster/identity"
	"github.com/entropy-fabric/entropy/internal/files/smallfile"
	"github.com/entropy-fabric/entropy/internal/rights"
)

// The initial tokens are stored as files in the data directory, protected by file permissions.

// First creates the initial token for a role and writes it to path, unless the role already has an active token. In
// that case, it updates the CA pin in the existing file. An admin who has lost all tokens gets a new one with
// [rights.NewTokenRequest]. A missing file or a revoked token is not replaced, because either may be deliberate.
//
// The secret is written before the token is journaled. A crash in between leaves a file that the next start
// overwrites, never a token whose secret is lost.
func (ts *Tokens) First(ctx context.Context, role core.Role, path string) error {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.files = append(ts.files, path)
	now := ts.conf.Now().UTC().Truncate(time.Millisecond)
	if text, _ := smallfile.Read(path); role == core.RoleAdmin && strings.TrimSpace(string(text)) == rights.NewTokenRequest {
		ts.conf.Logger.Warn("creating a new admin token, as its file requests; earlier tokens stay valid until they are revoked", "file", path)
	} else if ts.active(role, now) > 0 {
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

// renewFile rewrites a token file whose cluster ID or CA pin is out of date, for example because an earlier release
// wrote it or --insecure was toggled. It ignores a file that is missing or holds an unknown token.
func (ts *Tokens) renewFile(path string) error {
	text, err := identity.ReadSecretFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil { // the token itself is still valid
		ts.conf.Logger.Warn("the token file is unreadable or invalid", "file", path, "error", err)
		return nil
	}
	c, err := identity.Parse(text)
	if err != nil || ts.tokens[c.ID] == nil || ts.tokens[c.ID].Hash != c.Hash {
		ts.conf.Logger.Warn("the token in the file is not from this control plane, or its secret was replaced", "file", path)
		return nil
	}
	ts.learn(text, c) // tokens from earlier releases have no discovery key in the journal
	secret := text
	if auth.IsTicket(text) {
		t, err := auth.ParseTicket(text)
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

// RenewFiles updates the initial token files with the current CA pin.
func (ts *Tokens) RenewFiles() {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, path := range ts.files {
		if err := ts.renewFile(path); err != nil {
			ts.conf.Logger.Warn("the token in the file refers to a retired CA; it is still valid", "file", path, "error", err)
		}
	}
}

// rewrite stores a rotated token's new text in the token file that holds the old one, if any. Failure is not fatal,
// because the caller of Rotate also receives the text.
func (ts *Tokens) rewrite(old *auth.Token, text string) {
	for _, path := range ts.files {
		held, err := identity.ReadSecretFile(path)
		if err != nil {
			continue // the file is missing or readable by other users, which was already checked at startup
		}
		if c, err := identity.Parse(held); err != nil || c.ID != old.ID || c.Hash != old.Hash {
			continue
		}
		if err := identity.WriteSecretFile(path, text); err != nil {
			ts.conf.Logger.Warn("the file still contains the old secret of a rotated token", "file", path, "error", err)
		}
	}
}
