// Package checklist asks the user at a terminal to choose items from a numbered list.
package checklist

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode"

	"github.com/entropy-fabric/entropy/cmd/entropy/internal/cli"
	"github.com/entropy-fabric/entropy/internal/host/terminal"
)

// Item is one choice.
type Item struct {
	Name, Detail string
	Needs        []*Item // items that must be chosen with it
	Risky        bool    // a bare "yes" is not enough to choose it
	Chosen       bool    // set by Ask
}

// Ask shows the items and marks those that the user chooses. It reports false after an empty line or the end of input.
// It does not ask if input is already waiting, which is meant for the job or the shell.
func Ask(ctx context.Context, t terminal.Prompt, title string, items []*Item) (answered bool, _ error) {
	if t.TypedAhead() {
		return false, nil
	}
	show(t, title, items)
	for {
		fmt.Fprint(t, "Type numbers, all or none: ")
		line, err := t.ReadLine(ctx)
		if err != nil {
			fmt.Fprintln(t)
		}
		if err != nil || strings.TrimSpace(line) == "" {
			return false, ctx.Err()
		}
		if err = choose(items, line); err == nil {
			return true, nil
		}
		fmt.Fprintf(t, "%s.\n", cli.Printable(err.Error()))
	}
}

func show(t terminal.Prompt, title string, items []*Item) {
	fmt.Fprintln(t, title)
	table := tabwriter.NewWriter(t, 0, 0, 2, ' ', 0)
	for i, item := range items {
		detail := item.Detail
		if needs := numbers(items, item.Needs); len(needs) > 0 {
			detail += "; only with " + strings.Join(needs, " and ")
		}
		fmt.Fprintf(table, "%3d\t%s\t%s\n", i+1, cli.Printable(item.Name), cli.Printable(detail))
	}
	_ = table.Flush() // reading from a broken terminal fails too
}

// numbers returns the positions of some of the items.
func numbers(items, some []*Item) (list []string) {
	for i, item := range items {
		if slices.Contains(some, item) {
			list = append(list, strconv.Itoa(i+1))
		}
	}
	return list
}

// choose marks the items that an answer such as "1, 3-5" names.
func choose(items []*Item, answer string) error {
	switch answer = strings.ToLower(strings.TrimSpace(answer)); answer {
	case "yes", "y":
		if slices.ContainsFunc(items, func(item *Item) bool { return item.Risky }) {
			return errors.New("some of these may hold credentials, so type numbers or all")
		}
		fallthrough
	case "all":
		answer = "1-" + strconv.Itoa(len(items))
	case "none", "no", "n":
		answer = ""
	}
	chosen := map[*Item]bool{}
	for _, word := range strings.FieldsFunc(answer, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		from, to, isRange := strings.Cut(word, "-")
		if !isRange {
			to = from
		}
		first, firstErr := strconv.Atoi(from)
		last, lastErr := strconv.Atoi(to)
		if errors.Join(firstErr, lastErr) != nil || first < 1 || last < first || last > len(items) {
			return fmt.Errorf("%.40q is not a number from 1 to %d", word, len(items))
		}
		for _, item := range items[first-1 : last] {
			chosen[item] = true
		}
	}
	for i, item := range items {
		missing := slices.DeleteFunc(slices.Clone(item.Needs), func(needed *Item) bool { return chosen[needed] })
		if chosen[item] && len(missing) > 0 {
			return fmt.Errorf("%d is possible only with %s", i+1, strings.Join(numbers(items, missing), " and "))
		}
	}
	for _, item := range items {
		item.Chosen = chosen[item]
	}
	return nil
}
