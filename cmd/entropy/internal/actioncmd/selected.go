package actioncmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/core"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/pages"
)

// bulkOperation is a bulk operation on actions or dead letters. The user passes their IDs, or selects them with flags.
type bulkOperation struct {
	what   string      // noun for messages, such as "action"
	verb   string      // verb for messages, such as "cancel"
	given  func() bool // reports whether a selection flag is set; nil if the command takes only IDs
	page   func(ctx context.Context, s cli.Client, cursor string) (ids []string, next string, err error)
	do     func(ctx context.Context, s cli.Client, id string, op entropy.Operation) error // retried during an outage
	show   func() error                                                                   // prints the result of the last call to do
	yes    bool
	reason string
}

func selectedCommand(a *cli.App, c *cobra.Command, s *bulkOperation) *cobra.Command {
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
			if err := core.ValidateID(s.what, id); err != nil {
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

// list returns the IDs that match the selection flags.
func (s *bulkOperation) list(ctx context.Context, service cli.Client) (ids []string, err error) {
	return pages.Collect(pages.All("", func(cursor string) ([]string, string, error) { return s.page(ctx, service, cursor) }))
}

// each applies the operation to each ID in turn. It returns the first error, which sets the exit code, and prints
// the others.
func (s *bulkOperation) each(ctx context.Context, a *cli.App, service cli.Client, ids []string) (first error) {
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
