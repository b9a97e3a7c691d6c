package actioncmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// selected is a command that does one thing to things that are named by ID, or selected
// by flags and listed page by page.
type selected struct {
	what   string      // "action"
	verb   string      // "cancel"
	given  func() bool // whether flags select; nil: things are only named
	page   func(ctx context.Context, s cli.Client, cursor string) (ids []string, next string, err error)
	do     func(ctx context.Context, s cli.Client, id string, op entropy.Operation) error // repeated over an outage
	show   func() error                                                                   // what came of the last
	yes    bool
	reason string
}

func selectedCommand(a *cli.App, c *cobra.Command, s *selected) *cobra.Command {
	c.Flags().StringVar(&s.reason, "reason", "", "record `TEXT` as the reason in the event")
	if s.given != nil {
		c.Flags().BoolVar(&s.yes, "yes", false, "act on the selection; without this flag the matches are only counted")
	}
	return a.Command(c, func(ctx context.Context, args []string) error {
		all := s.given != nil && s.given()
		switch {
		case all && len(args) > 0:
			return cli.Usagef("IDs and selection flags cannot be used together")
		case !all && len(args) == 0:
			return cli.UsageError{Err: cli.Usagef("the %s ID is missing", s.what), Command: c}
		case s.yes && !all:
			return cli.Usagef("--yes applies only to a selection made with flags").WithHint("omit --yes when you pass IDs")
		}
		for _, id := range args {
			if err := entropy.ValidateID(s.what, id); err != nil {
				return err
			}
		}
		service, err := a.Connect()
		if err != nil {
			return err
		}
		if all {
			if args, err = s.list(ctx, service); err != nil {
				return err
			}
			switch {
			case len(args) == 0:
				a.Notef("no %s matches", s.what)
			case !s.yes:
				a.Notef("%d selected, nothing changed; add --yes to %s them", len(args), s.verb)
				return nil
			}
		}
		return s.each(ctx, a, service, args)
	})
}

// list returns the IDs of all that is selected.
func (s *selected) list(ctx context.Context, service cli.Client) (ids []string, err error) {
	return pages.Collect(pages.All("", func(cursor string) ([]string, string, error) { return s.page(ctx, service, cursor) }))
}

// each does it to one after the other. What is refused is said, and the first error
// decides the exit code.
func (s *selected) each(ctx context.Context, a *cli.App, service cli.Client, ids []string) (first error) {
	failed := 0
	for _, id := range ids {
		op := entropy.Operation{ID: entropy.NewID(), Reason: s.reason}
		err := a.NewPatience(cli.SendPatience).Do(ctx, func() error { return s.do(ctx, service, id, op) })
		if err == nil {
			err = s.show()
		}
		if ctx.Err() != nil {
			return err
		}
		if err != nil {
			if failed++; first == nil {
				first = err
			} else {
				a.Notef("%s: %s", id, cli.Printable(err.Error()))
			}
		}
	}
	if failed > 1 {
		a.Notef("could not %s %d of %d %ss; the first error:", s.verb, failed, len(ids), s.what)
	}
	return first
}
