package authcmd

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

// authorityService is what entropy ca rotate needs of a client.
type authorityService interface {
	Authority(ctx context.Context) (entropy.AuthorityState, error)
	RotateAuthority(ctx context.Context, phase entropy.AuthorityPhase) (entropy.AuthorityState, error)
}

const caRotateLong = `Replace the authority by which the control plane proves itself: every few years, or when
somebody has read ca.key. Everything goes on meanwhile, and nothing is started anew.

  start    makes the next authority. ca.pem in the control plane's directory has both:
           give it to whoever has a copy, as browsers, curl and clients of NATS do
  finish   lets the next one take over, and destroys the old key. Live workers take the
           new authority within a heartbeat

Between the two lies as much time as the copies need; with none, run both at once.
Without a phase it says how far a rotation is.

Tokens that exist stay good, and a worker that was away comes back by itself, however
long that was: the old authority has signed the new one. Who had read ca.key can still
deceive those who know the old authority alone: after a theft give people new tokens
(entropy token rotate), and see who has not heard (entropy ca rotate).`

func caRotateCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:       "rotate [start | finish]",
		Short:     "Replace the authority by which the control plane proves itself",
		Long:      caRotateLong,
		Example:   "  entropy ca rotate start\n  entropy ca rotate finish",
		Args:      cli.Argument(0, 1, "start or finish"),
		ValidArgs: []string{string(entropy.AuthorityStart), string(entropy.AuthorityFinish)},
	}
	return a.Command(c, func(ctx context.Context, args []string) error {
		service, err := a.Connect()
		if err != nil {
			return err
		}
		authority, ok := service.(authorityService)
		if !ok {
			return entropy.Errorf(entropy.CodeUnavailable, "this control plane cannot rotate its authority").WithHint("upgrade it")
		}
		var state entropy.AuthorityState
		if len(args) == 0 {
			state, err = authority.Authority(ctx)
		} else {
			r := entropy.AuthorityRotationRequest{Phase: entropy.AuthorityPhase(args[0])}
			if err = r.Validate(); err == nil {
				state, err = authority.RotateAuthority(ctx, r.Phase)
			}
		}
		if err != nil {
			return err
		}
		return a.One(state, func() error { return printAuthority(a, state) })
	})
}

func printAuthority(a *cli.App, s entropy.AuthorityState) error {
	t := new(cli.Table)
	t.Row("in force", s.Pin)
	t.Row("until", s.NotAfter.UTC().Format(time.DateOnly))
	if s.Next != "" {
		t.Row("next", s.Next)
		t.Row("started", s.StartedAt.Local().Format("2006-01-02 15:04")+" by "+cli.Printable(s.StartedBy))
	} else if s.FinishedAt != nil {
		t.Row("rotated", s.FinishedAt.Local().Format("2006-01-02 15:04")+" by "+cli.Printable(s.FinishedBy))
	}
	if len(s.Waiting) > 0 {
		t.Row("not told yet", workerNames(s.Waiting))
	}
	err := t.Write(a.Stdout)
	if s.Next != "" {
		err = errors.Join(err, a.Printf("replace copies of ca.pem, then: entropy ca rotate finish\n"))
	}
	return err
}
