package actioncmd

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
)

const actionsCommandsLong = `List the commands that entropy actions request accepts, with their executors and
descriptions. With NAME, show that command's arguments. Executors supply the
descriptions; a command without one is still listed.`

func actionsCommandsCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "commands [NAME]", Short: "List the available commands and their arguments",
		Long: actionsCommandsLong, Args: cli.Argument(0, 1, "a command"), Example: "  entropy actions commands\n  entropy actions commands restart_job"}
	return a.ClientCommand(c, func(ctx context.Context, service cli.Client, args []string) error {
		all, err := service.Commands(ctx)
		if err != nil {
			return err
		}
		if len(args) == 0 {
			return cli.List(a, all, func(all []actions.CommandInfo) *cli.Table {
				t := new(cli.Table)
				t.Row("COMMAND", "EXECUTORS", "DESCRIPTION")
				for _, x := range all {
					t.Row(x.Name, cli.Shorten(cli.Printable(cli.Dash(strings.Join(x.Executors, ", "))), 40), cli.Shorten(cli.Printable(cli.Dash(x.Description)), 80))
				}
				return t
			})
		}
		i := slices.IndexFunc(all, func(x actions.CommandInfo) bool { return x.Name == args[0] })
		if i < 0 {
			return entropy.Errorf(entropy.CodeNotFound, "no executor provides the command %q", args[0]).
				WithHint("list the available commands with: entropy actions commands")
		}
		return a.One(all[i], func() error { return showCommand(a, &all[i]) })
	})
}

// argumentSchema is the subset of JSON Schema that the CLI reads to describe a command's arguments.
type argumentSchema struct {
	Properties map[string]struct {
		Type        any    `json:"type"`
		Description string `json:"description"`
		Pattern     string `json:"pattern"`
		Enum        []any  `json:"enum"`
	} `json:"properties"`
	Required []string `json:"required"`
}

func showCommand(a *cli.App, x *actions.CommandInfo) error {
	t := new(cli.Table)
	t.Row("Command", x.Name)
	t.Row("Description", cli.Printable(cli.Dash(x.Description)))
	t.Row("Executors", cli.Printable(cli.Dash(strings.Join(x.Executors, ", "))))
	dry := "no"
	if x.DryRun {
		dry = "yes"
	}
	t.Row("Dry run", dry)
	if err := t.Write(a.Stdout); err != nil {
		return err
	}
	var s argumentSchema
	if len(x.Args) == 0 || json.Unmarshal(x.Args, &s) != nil || len(s.Properties) == 0 {
		return nil
	}
	t = new(cli.Table)
	t.Row("ARGUMENT", "TYPE", "REQUIRED", "DESCRIPTION")
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		p := s.Properties[name]
		needed, meaning := "", p.Description
		if slices.Contains(s.Required, name) {
			needed = "yes"
		}
		if p.Pattern != "" {
			meaning += " matches " + p.Pattern
		}
		if len(p.Enum) > 0 {
			meaning += " one of " + strings.Trim(fmt.Sprint(p.Enum), "[]")
		}
		t.Row(cli.Printable(name), cli.Printable(strings.Join(typesOf(p.Type), " or ")), needed, cli.Printable(strings.TrimSpace(meaning)))
	}
	if err := a.Printf("\n"); err != nil {
		return err
	}
	return t.Write(a.Stdout)
}

// typesOf parses the "type" keyword of a JSON Schema, which is a name or a list of names.
func typesOf(v any) []string {
	switch v := v.(type) {
	case string:
		return []string{v}
	case []any:
		var all []string
		for _, x := range v {
			if s, ok := x.(string); ok && s != "null" {
				all = append(all, s)
			}
		}
		return all
	}
	return []string{"any"}
}

// argumentTypes maps each argument of a command to its allowed JSON types.
type argumentTypes map[string][]string

// askArgumentTypes fetches the types of a command's arguments. The result is empty if they are unknown.
func askArgumentTypes(ctx context.Context, a *cli.App, command string) argumentTypes {
	types := argumentTypes{}
	service, err := a.Connect()
	if err != nil {
		return types // the action request will report the error
	}
	all, err := service.Commands(ctx)
	i := slices.IndexFunc(all, func(x actions.CommandInfo) bool { return x.Name == command })
	if err != nil || i < 0 {
		return types
	}
	var s argumentSchema
	_ = json.Unmarshal(all[i].Args, &s) // an invalid schema yields no types
	for name, p := range s.Properties {
		types[name] = typesOf(p.Type)
	}
	return types
}

// value converts the text of an --arg. It stays a string unless the schema excludes strings and the text is valid
// JSON.
func (t argumentTypes) value(name, text string) any {
	var v any
	if want := t[name]; len(want) == 0 || slices.Contains(want, "string") || slices.Contains(want, "any") || json.Unmarshal([]byte(text), &v) != nil {
		return text
	}
	return json.RawMessage(text)
}
