package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/entropy-fabric/entropy/internal/format/spelling"
)

// verbSynonyms maps the subcommand names of other tools to ours, best match first. These apply under every parent
// command. A synonym for only one command belongs in that command's SuggestFor field instead.
var verbSynonyms = map[string][]string{
	"get": {"show", "ls"}, "describe": {"show"}, "inspect": {"show"}, "info": {"show"}, "view": {"show"}, "status": {"show", "ls"},
	"ls": {"show"}, "list": {"show"}, "show": {"ls"},
	"remove": {"rm"}, "del": {"rm"}, "destroy": {"rm"}, "drop": {"rm"}, "revoke": {"rm"},
	"rm": {"cancel", "dismiss"}, "delete": {"cancel", "dismiss"}, "kill": {"cancel"}, "stop": {"cancel", "pause", "drain"},
	"add": {"create", "set"}, "create": {"add", "set", "request"}, "new": {"create", "add", "set"},
	"update": {"set"}, "edit": {"set"}, "modify": {"set"},
	"cordon": {"drain"}, "uncordon": {"resume"}, "undrain": {"resume"}, "unpause": {"resume"}, "suspend": {"pause"},
	"retry": {"replay"}, "trigger": {"fire"}, "run": {"request", "fire"}, "download": {"get"}, "validate": {"check"}, "renew": {"rotate"},
}

// flagSynonyms maps the flag names of other tools to ours.
var flagSynonyms = map[string]string{
	"format": "output", "force": "yes", "memory": "mem", "workdir": "cwd", "chdir": "cwd",
	"job-name": "name", "partition": "queue", "dependency": "after", "host": "server", "url": "server", "status": "state",
}

// explain rewrites an error that cobra raised while it parsed the command line of c,
// and adds a suggestion if a command or flag looks misspelled.
func explain(c *cobra.Command, err error) error {
	// Report an unknown command before any flag error, because the flags after it were meant for that command.
	if unknown := unknownCommand(c, c.Flags().Args()); unknown != nil {
		return unknown
	}
	if e, ok := errors.AsType[*pflag.NotExistError](err); ok {
		name := e.GetSpecifiedName()
		if short := e.GetSpecifiedShortnames(); short != "" {
			err, name = fmt.Errorf("unknown flag: -%s", short), short // as in -state for --state
		}
		return didYouMean(err, suggestFlag(c, name))
	}
	if e, ok := errors.AsType[*pflag.ValueRequiredError](err); ok {
		return fmt.Errorf("--%s requires a value", e.GetFlag().Name)
	}
	if e, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return fmt.Errorf("invalid value %q for --%s: %w", e.GetValue(), e.GetFlag().Name, e.Unwrap())
	}
	if args := c.Flags().Args(); len(args) > 0 && c.ValidateArgs(args) != nil {
		return didYouMean(err, suggestForNoun(c, args[0]))
	}
	return err
}

// unknownCommand returns an error if args[0] is neither one of c's subcommands nor a valid argument for c. It returns
// nil if c has no subcommands.
func unknownCommand(c *cobra.Command, args []string) error {
	if len(args) == 0 || !c.HasSubCommands() || TakesArgument(c, args[0]) || Subcommand(c, args[0]) != nil {
		return nil
	}
	err := fmt.Errorf("unknown command %q for %q", args[0], c.CommandPath())
	if meant := suggestCommand(c, args[0]); meant != nil {
		return didYouMean(err, meant.CommandPath())
	}
	return didYouMean(err, suggestForNoun(c, args[0]))
}

func didYouMean(err error, suggestion string) error {
	if suggestion == "" {
		return err
	}
	return fmt.Errorf("%w; did you mean %q?", err, suggestion)
}

// TakesArgument reports whether c accepts word as its first positional argument.
func TakesArgument(c *cobra.Command, word string) bool {
	const mostRequired = 3 // no command requires more arguments
	for n := 1; n <= mostRequired; n++ {
		if c.ValidateArgs(slices.Repeat([]string{word}, n)) == nil {
			return true
		}
	}
	return false
}

// Subcommand returns the subcommand of c that has the given name or alias, or nil.
func Subcommand(c *cobra.Command, name string) *cobra.Command {
	for _, sub := range c.Commands() {
		if sub.Name() == name || sub.HasAlias(name) {
			return sub
		}
	}
	return nil
}

// suggestCommand returns the command below c that the user probably meant, or nil.
func suggestCommand(c *cobra.Command, word string) *cobra.Command {
	word = strings.ToLower(word)
	if sub := synonym(c, word); sub != nil {
		return sub
	}
	var names []string
	var nested []*cobra.Command // matches one level further down, such as "worker drain" for the word "drain"
	for _, sub := range c.Commands() {
		if sub.Hidden {
			continue
		}
		names = append(append(names, sub.Name()), sub.Aliases...)
		if n := Subcommand(sub, word); n != nil {
			nested = append(nested, n)
		}
	}
	if len(nested) == 1 {
		return nested[0]
	}
	return Subcommand(c, closest(word, names))
}

// synonym returns the subcommand of c that has the given name, either in Entropy or in another tool. It returns nil if
// there is none.
func synonym(c *cobra.Command, word string) *cobra.Command {
	for _, sub := range c.Commands() {
		if slices.Contains(sub.SuggestFor, word) {
			return sub
		}
	}
	for _, name := range append([]string{word}, verbSynonyms[word]...) {
		if sub := Subcommand(c, name); sub != nil {
			return sub
		}
	}
	return nil
}

// suggestForNoun suggests a command when the user typed an unsupported verb after a command that has both a singular
// and a plural form. For example, it suggests "entropy cancel" for "job stop 17", "entropy jobs" for "jobs ls", and
// "entropy worker drain" for "workers drain w1". It returns "" if it has no suggestion.
func suggestForNoun(c *cobra.Command, verb string) string {
	if !c.HasParent() {
		return ""
	}
	noun := strings.TrimSuffix(c.Name(), "s")
	one, many := Subcommand(c.Parent(), noun), Subcommand(c.Parent(), noun+"s")
	if one == nil || many == nil {
		return ""
	}
	if verb == "ls" || verb == "list" {
		return many.CommandPath()
	}
	within := one
	if !one.HasSubCommands() {
		within = c.Parent()
	}
	if meant := synonym(within, verb); meant != nil {
		return meant.CommandPath()
	}
	return ""
}

// suggestFlag returns the flag of c that the user probably meant, with its dashes, or "".
func suggestFlag(c *cobra.Command, name string) string {
	if meant, ok := flagSynonyms[name]; ok && c.Flag(meant) != nil {
		return "--" + meant
	}
	var names []string
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	if meant := closest(strings.ToLower(name), names); meant != "" && len(name) > 1 {
		return "--" + meant
	}
	return ""
}

// closest returns the name for which the given word is a likely typo or abbreviation, or "" if there is none.
func closest(word string, names []string) string {
	// Two swapped letters are the commonest typo, but spelling.Closest counts them as two edits.
	for i := 1; i < len(word); i++ {
		if swapped := word[:i-1] + word[i:i+1] + word[i-1:i] + word[i+1:]; slices.Contains(names, swapped) {
			return swapped
		}
	}
	longer := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasPrefix(name, word) })
	if len(longer) == 1 && len(word) > 1 {
		return longer[0]
	}
	// Two edits turn almost any short word into another, so its first letter must match.
	if len(word) <= 3 {
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return word == "" || name[0] != word[0] })
	}
	return spelling.Closest(word, names)
}

// UsageLine returns the synopsis of c, for error messages and the reference.
func UsageLine(c *cobra.Command) string {
	if c.Annotations[groupOnly] != "" || !c.Runnable() {
		return c.CommandPath() + " COMMAND"
	}
	line, hasFlags := c.UseLine(), false
	c.LocalFlags().VisitAll(func(f *pflag.Flag) { hasFlags = hasFlags || !f.Hidden && f.Name != "help" })
	if c.HasAvailableSubCommands() {
		line += " [COMMAND]"
	}
	if hasFlags && !strings.Contains(line, "[flags]") {
		line = strings.Replace(line, c.CommandPath(), c.CommandPath()+" [flags]", 1)
	}
	return line
}

// helpCommand returns a "help" command that reports an unknown topic as a usage error. Cobra's own help command would
// print the general help instead.
func (a *App) helpCommand() *cobra.Command {
	return &cobra.Command{
		Use: "help [COMMAND]", Short: "Show the help for a command", DisableFlagsInUseLine: true,
		ValidArgsFunction: func(c *cobra.Command, args []string, word string) (names []string, _ cobra.ShellCompDirective) {
			topic, _, _ := c.Root().Find(args) // every command sets Args, so Find does not fail
			for _, sub := range topic.Commands() {
				if sub.IsAvailableCommand() && strings.HasPrefix(sub.Name(), word) {
					names = append(names, sub.Name()+"\t"+sub.Short)
				}
			}
			return names, cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(c *cobra.Command, args []string) error {
			a.started = true
			topic, rest, err := c.Root().Find(args)
			if err == nil {
				err = unknownCommand(topic, rest)
			}
			if err != nil {
				return UsageError{Err: err, Command: topic}
			}
			topic.InitDefaultHelpFlag()
			return topic.Help()
		},
	}
}
