package authcmd

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy/api/auth"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const caRotateLong = `Replace the certificate authority (CA) that authenticates the control plane. Do this
every few years, or if ca.key has leaked. It needs no downtime and no restart.

  start    Create the next CA. ca.pem in the data directory now contains both CAs.
           Update every copy of it, such as those of browsers, curl and NATS clients.
           Issue again every certificate that came from entropy ca issue.
  finish   Switch to the next CA and destroy the old key. Live workers pick up the
           new CA within one heartbeat. Certificates issued before start stop working.

Wait between the two steps until the copies are updated; if there are none, run both at
once. Without an argument, the command shows the state of the rotation.

Existing tokens stay valid, and a worker that was offline reconnects however long it
was away, because the old CA signs the new one. Anyone with the old ca.key can still
impersonate the control plane to clients that know only the old CA. After a leak, give
users new tokens (entropy token rotate) and check which workers have not been updated
(entropy ca rotate).`

func caRotateCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:       "rotate [start | finish]",
		Short:     "Replace the certificate authority",
		Long:      caRotateLong,
		Example:   "  entropy ca rotate start\n  entropy ca rotate finish",
		Args:      cli.Argument(0, 1, "start or finish"),
		ValidArgs: []string{string(auth.AuthorityStart), string(auth.AuthorityFinish)},
	}
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, args []string) error {
		var state auth.AuthorityState
		var err error
		if len(args) == 0 {
			state, err = service.Authority(ctx)
		} else {
			r := auth.AuthorityRotationRequest{Phase: auth.AuthorityPhase(args[0])}
			if err = r.Validate(); err == nil {
				state, err = service.RotateAuthority(ctx, r.Phase)
			}
		}
		if err != nil {
			return err
		}
		if err := a.One(state, func() error { return printAuthority(a, state) }); err != nil || len(args) == 0 {
			return err
		}
		return noteCertificates(ctx, a, state.Next != "")
	})
}

// noteCertificates warns that client certificates must be reissued, and lists their holders. The CLI and workers
// renew theirs automatically, but programs that use files from "entropy ca issue" cannot.
func noteCertificates(ctx context.Context, a *cli.App, started bool) error {
	service, err := a.Connect()
	if err != nil {
		return err
	}
	tokens, err := service.Tokens(ctx)
	var holders []string
	for i := range tokens {
		if t := &tokens[i]; t.Certificates > 0 && t.State == auth.TokenActive {
			holders = append(holders, cli.Printable(cmp.Or(t.Name, "token "+t.ID)))
		}
	}
	if len(holders) == 0 {
		return err
	}
	when := "no longer work"
	if started {
		when = "stop working when the rotation finishes"
	}
	a.Notef("warning: certificate files that ca issue wrote before this rotation started %s, and must be issued again. These have client certificates: %s",
		when, strings.Join(holders, ", "))
	return nil
}

func printAuthority(a *cli.App, s auth.AuthorityState) error {
	t := new(cli.Table)
	t.Row("current", s.Pin)
	t.Row("expires", s.NotAfter.UTC().Format(time.DateOnly))
	if s.Next != "" {
		t.Row("next", s.Next)
		t.Row("started", s.StartedAt.Local().Format("2006-01-02 15:04")+" by "+cli.Printable(s.StartedBy))
	} else if s.FinishedAt != nil {
		t.Row("rotated", s.FinishedAt.Local().Format("2006-01-02 15:04")+" by "+cli.Printable(s.FinishedBy))
	}
	if len(s.Waiting) > 0 {
		t.Row("not yet updated", workerNames(s.Waiting))
	}
	err := t.Write(a.Stdout)
	if s.Next != "" {
		err = errors.Join(err, a.Printf("update all copies of ca.pem, then run: entropy ca rotate finish\n"))
	}
	return err
}
