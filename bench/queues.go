package main

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hibiken/asynq"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/mattn/go-sqlite3" // registers the SQLite driver
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

// waitFor is the timeout of a round.
const waitFor = 10 * time.Minute

// riverPeer benchmarks the River job queue with its fastest insert method, on a dedicated PostgreSQL server.
type riverPeer struct {
	postgres *server
	pool     *pgxpool.Pool
	client   *river.Client[pgx.Tx]
	worked   atomic.Int64
	done     int64
}

type noopArgs struct{}

// Kind implements river.JobArgs.
func (noopArgs) Kind() string { return "noop" }

func (p *riverPeer) start(ctx context.Context, dir string) error {
	bin, err := found("/usr/lib/postgresql/*/bin/postgres")
	if err != nil {
		return err
	}
	// PostgreSQL does not run as root.
	data := filepath.Join(dir, "data")
	for _, args := range [][]string{
		{"install", "-d", "-o", "postgres", dir},
		{"runuser", "-u", "postgres", "--", filepath.Join(filepath.Dir(bin), "initdb"), "-D", data, "-A", "trust", "-E", "UTF8", "--locale=C"},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil { //nolint:gosec // our own words
			return fmt.Errorf("%v: %w: %s", args, err, out)
		}
	}
	config, err := pgxpool.ParseConfig("host=" + dir + " user=postgres dbname=postgres pool_max_conns=20")
	if err != nil {
		return err
	}
	if p.pool, err = pgxpool.NewWithConfig(ctx, config); err != nil {
		return err
	}
	p.postgres, err = serve(ctx, filepath.Join(dir, "postgres.log"), func() error { return p.pool.Ping(ctx) },
		"runuser", "-u", "postgres", "--", bin, "-D", data, "-k", dir,
		"-c", "listen_addresses=", "-c", "shared_buffers=512MB", "-c", "max_wal_size=4GB", "-c", "fsync=on", "-c", "synchronous_commit=on")
	if err != nil {
		return err
	}
	migrator, err := rivermigrate.New(riverpgxv5.New(p.pool), &rivermigrate.Config{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return err
	}
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(context.Context, *river.Job[noopArgs]) error { p.worked.Add(1); return nil }))
	p.client, err = river.NewClient(riverpgxv5.New(p.pool), &river.Config{Workers: workers, Logger: slog.New(slog.DiscardHandler),
		Queues:        map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: handlerSlots}},
		FetchCooldown: 10 * time.Millisecond, FetchPollInterval: 50 * time.Millisecond})
	if err != nil {
		return err
	}
	return p.client.Start(context.WithoutCancel(ctx))
}

func (p *riverPeer) run(ctx context.Context, n int) error {
	p.done += int64(n)
	batch := make([]river.InsertManyParams, 0, 5000)
	for left := n; left > 0; left -= len(batch) {
		batch = batch[:0]
		for len(batch) < min(left, cap(batch)) {
			batch = append(batch, river.InsertManyParams{Args: noopArgs{}})
		}
		if _, err := p.client.InsertManyFast(ctx, batch); err != nil {
			return err
		}
	}
	return poll(ctx, waitFor, func() error {
		recorded := int64(0)
		if p.worked.Load() >= p.done {
			if err := p.pool.QueryRow(ctx, "SELECT count(*) FROM river_job WHERE state = 'completed'").Scan(&recorded); err != nil {
				return err
			}
		}
		if recorded < p.done {
			return fmt.Errorf("%d of %d are done", p.worked.Load(), p.done)
		}
		return nil
	})
}

func (p *riverPeer) settle(context.Context) error { return nil }

func (p *riverPeer) stop() {
	if p.client != nil {
		ctx, done := context.WithTimeout(context.Background(), 10*time.Second)
		defer done()
		_ = p.client.Stop(ctx) // the server is stopped next anyway
	}
	if p.pool != nil {
		p.pool.Close()
	}
	p.postgres.stop()
}

// asynqPeer benchmarks the asynq job queue on a Redis server that writes every change to disk.
type asynqPeer struct {
	redis  *server
	client *asynq.Client
	worker *asynq.Server
	worked atomic.Int64
	done   int64
}

func (p *asynqPeer) start(ctx context.Context, dir string) (err error) {
	socket := filepath.Join(dir, "redis.sock")
	opt := asynq.RedisClientOpt{Network: "unix", Addr: socket, PoolSize: 300}
	p.client = asynq.NewClient(opt)
	p.redis, err = serve(ctx, filepath.Join(dir, "redis.log"), p.client.Ping, "redis-server", "--port", "0", "--unixsocket", socket,
		"--dir", dir, "--save", "", "--appendonly", "yes", "--appendfsync", "always")
	if err != nil {
		return err
	}
	p.worker = asynq.NewServer(opt, asynq.Config{Concurrency: 256, LogLevel: asynq.FatalLevel, TaskCheckInterval: 10 * time.Millisecond})
	return p.worker.Start(asynq.HandlerFunc(func(context.Context, *asynq.Task) error { p.worked.Add(1); return nil }))
}

func (p *asynqPeer) run(ctx context.Context, n int) error {
	p.done += int64(n)
	var left atomic.Int64
	left.Store(int64(n))
	var sending sync.WaitGroup
	errs := make(chan error, 256)
	for range cap(errs) {
		sending.Go(func() {
			for left.Add(-1) >= 0 {
				if _, err := p.client.EnqueueContext(ctx, asynq.NewTask("noop", nil), asynq.Retention(time.Hour)); err != nil {
					errs <- err
					return
				}
			}
		})
	}
	sending.Wait()
	if len(errs) > 0 {
		return <-errs
	}
	return poll(ctx, waitFor, func() error {
		if p.worked.Load() < p.done {
			return fmt.Errorf("%d of %d are done", p.worked.Load(), p.done)
		}
		return nil
	})
}

func (p *asynqPeer) settle(context.Context) error { return nil }

func (p *asynqPeer) stop() {
	if p.worker != nil {
		p.worker.Shutdown()
	}
	if p.client != nil {
		_ = p.client.Close() // the server is stopped next anyway
	}
	p.redis.stop()
}

// sqlitePeer makes the minimum writes of any durable queue: one when a job is submitted and one when it is done.
type sqlitePeer struct {
	db   *sql.DB
	next int
}

func (p *sqlitePeer) start(ctx context.Context, dir string) (err error) {
	if p.db, err = sql.Open("sqlite3", "file:"+filepath.Join(dir, "jobs.db")+"?_journal_mode=WAL&_synchronous=FULL"); err != nil {
		return err
	}
	p.db.SetMaxOpenConns(1)
	_, err = p.db.ExecContext(ctx, "CREATE TABLE job (id INTEGER PRIMARY KEY, state TEXT, spec TEXT)")
	return err
}

func (p *sqlitePeer) run(ctx context.Context, n int) error {
	const together = 1000
	for _, stmt := range []string{"INSERT INTO job (id, state, spec) VALUES (?, 'pending', '{\"handler\":\"noop\"}')",
		"UPDATE job SET state = 'succeeded' WHERE id = ?"} {
		for at := 0; at < n; at += together {
			if err := p.write(ctx, stmt, p.next+at, p.next+min(n, at+together)); err != nil {
				return err
			}
		}
	}
	p.next += n
	return nil
}

// write executes stmt once for each job ID in [from, to), in one transaction.
func (p *sqlitePeer) write(ctx context.Context, stmt string, from, to int) error {
	tx, err := p.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // it was committed, or the error is told
	s, err := tx.PrepareContext(ctx, stmt)
	if err != nil {
		return err
	}
	defer s.Close()
	for id := from; id < to; id++ {
		if _, err := s.ExecContext(ctx, id); err != nil {
			return err
		}
	}
	return tx.Commit()
}

func (p *sqlitePeer) settle(context.Context) error { return nil }

func (p *sqlitePeer) stop() {
	if p.db != nil {
		_ = p.db.Close() // the database is not read again
	}
}
