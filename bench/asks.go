package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// deposit is the message of the programs in ./accounts.
type deposit struct {
	Cents  int `json:"cents"`
	WaitMS int `json:"wait_ms"`
}

// bank is a contender in the actor benchmark. Its callers run in this process.
type bank struct {
	name string
	lab  *servers
	ask  func(ctx context.Context, account string, d deposit) (balance int, err error)

	mu             sync.Mutex
	asked          int   // the position in the rotation
	sent, balances []int // by account: the number of deposits, and the highest reply
}

// measure runs a row, after it has created the row's accounts and warmed up. The CPU time leaves out the callers.
func (b *bank) measure(ctx context.Context, row askRow, d time.Duration) (round, error) {
	ctx, cancel := context.WithTimeout(ctx, waitFor)
	defer cancel()
	if err := b.open(ctx, row.actors); err != nil {
		return round{}, err
	}
	warmUp := d / 6
	if row.waitMS > 0 { // Python's further runners must start
		warmUp = 10 * time.Second
	}
	if _, err := b.depositFor(ctx, row, warmUp); err != nil {
		return round{}, err
	}
	before, err := b.lab.used()
	if err != nil {
		return round{}, err
	}
	began := time.Now()
	n, err := b.depositFor(ctx, row, d)
	if err != nil {
		return round{}, err
	}
	rate := float64(n) / time.Since(began).Seconds()
	after, err := b.lab.settle(ctx)
	return round{rate: rate, all: (after - before) * 1e6 / float64(n)}, err
}

// open creates those of the first n accounts that do not exist yet.
func (b *bank) open(ctx context.Context, n int) error {
	missing := n - len(b.sent)
	if missing <= 0 {
		return nil
	}
	b.asked = len(b.sent)
	b.sent, b.balances = append(b.sent, make([]int, missing)...), append(b.balances, make([]int, missing)...)
	if err := b.deposit(ctx, askRow{actors: n, callers: manyCallers}, func() bool { return b.asked < n }); err != nil {
		return err
	}
	_, err := b.lab.settle(ctx)
	return err
}

func (b *bank) depositFor(ctx context.Context, row askRow, d time.Duration) (asks int, _ error) {
	first, end := b.asked, time.Now().Add(d)
	err := b.deposit(ctx, row, func() bool { return time.Now().Before(end) })
	return b.asked - first, err
}

// deposit asks a row's accounts in rotation while more, which runs under the lock, is true. Then it checks all balances.
func (b *bank) deposit(ctx context.Context, row askRow, more func() bool) error {
	callers, ctx := errgroup.WithContext(ctx)
	for range row.callers {
		callers.Go(func() error {
			b.mu.Lock()
			defer b.mu.Unlock()
			for more() {
				i := b.asked % row.actors
				b.asked++
				b.mu.Unlock()
				balance, err := b.ask(ctx, strconv.Itoa(i), deposit{Cents: 1, WaitMS: row.waitMS})
				b.mu.Lock()
				if err != nil {
					return fmt.Errorf("ask account %d: %w", i, err)
				}
				b.sent[i], b.balances[i] = b.sent[i]+1, max(b.balances[i], balance)
			}
			return nil
		})
	}
	err := callers.Wait()
	if err == nil && !slices.Equal(b.sent, b.balances) {
		err = fmt.Errorf("the balances of %s differ from the deposits", b.name)
	}
	return err
}
