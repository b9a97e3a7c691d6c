// Package pages iterates over listings that arrive a page at a time.
package pages

import (
	"cmp"
	"context"
	"iter"

	"github.com/entropy-fabric/entropy"
	"github.com/entropy-fabric/entropy/api/actions"
)

// All yields the items of every page, starting at a cursor. fetch returns one page and the cursor
// of the next, which is "" after the last. An error is yielded once, and ends the sequence.
func All[T any](cursor string, fetch func(cursor string) (items []T, next string, err error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for cursor := cursor; ; {
			items, next, err := fetch(cursor)
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
			if cursor = next; cursor == "" {
				return
			}
		}
	}
}

// Jobs yields all jobs that f selects. f.Limit is the page size; 0 means [entropy.MaxBatch].
func Jobs(ctx context.Context, list func(context.Context, entropy.JobFilter) (entropy.JobPage, error), f entropy.JobFilter) iter.Seq2[*entropy.Job, error] {
	f.Limit = cmp.Or(f.Limit, entropy.MaxBatch)
	return All(f.Cursor, func(cursor string) ([]*entropy.Job, string, error) {
		f.Cursor = cursor
		page, err := list(ctx, f)
		return page.Jobs, page.Next, err
	})
}

// Actions is like [Jobs], for actions.
func Actions(ctx context.Context, list func(context.Context, entropy.ActionFilter) (entropy.ActionPage, error),
	f entropy.ActionFilter) iter.Seq2[*actions.Action, error] {
	f.Limit = cmp.Or(f.Limit, entropy.MaxBatch)
	return All(f.Cursor, func(cursor string) ([]*actions.Action, string, error) {
		f.Cursor = cursor
		page, err := list(ctx, f)
		return page.Actions, page.Next, err
	})
}

// Collect returns all items of a sequence, or its error.
func Collect[T any](items iter.Seq2[T, error]) (all []T, err error) {
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		all = append(all, item)
	}
	return all, nil
}
