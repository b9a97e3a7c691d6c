package rsh

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/entropy-fabric/entropy/internal/files/jobfs"
)

// Ledger is the directory in which member 0 records its remote commands, so that its supervisor
// can tell whether the loss of a member has affected them. Its entries are empty:
//
//	open-RANK-*   a command that is not known to have ended by itself
//	reached-RANK  that member has accepted a connection
//	broken-RANK   a connection to that member has failed
//	stopping      on another member: its supervisor is about to send SIGTERM
type Ledger string

// LedgerOf returns the ledger that is stored next to a member's credentials file. Its name starts with a dot, which
// protects it from rm -r $TMPDIR/*.
func LedgerOf(passFile string) Ledger { return Ledger(filepath.Dir(passFile) + "/.remote") }

// Open records a command before it starts, because its launcher may be killed at any time.
// The returned function removes the record.
func (l Ledger) Open(rank int) (settle func(), err error) {
	f, err := os.CreateTemp(string(l), "open-"+strconv.Itoa(rank)+"-")
	if errors.Is(err, fs.ErrNotExist) { // the job has deleted the ledger; see Unsettled
		return func() {}, nil
	}
	if err != nil {
		return nil, err
	}
	return func() { _ = os.Remove(f.Name()) }, f.Close() // a leftover record only causes one extra connection check
}

// Unsettled returns the ranks of the members on which a remote command may still be running, or may have been killed.
// If the job has deleted the ledger, it returns all ranks except 0.
func (l Ledger) Unsettled(members int) (ranks []int) {
	entries, err := jobfs.List(string(l))
	for rank := 1; rank < members; rank++ {
		prefix := "open-" + strconv.Itoa(rank) + "-"
		if err != nil || slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), prefix) }) {
			ranks = append(ranks, rank)
		}
	}
	return ranks
}

// MarkReached records that a member has started to listen.
func (l Ledger) MarkReached(rank int) { l.mark("reached-" + strconv.Itoa(rank)) }

// Reached reports whether MarkReached was called.
func (l Ledger) Reached(rank int) bool { return l.has("reached-" + strconv.Itoa(rank)) }

// MarkBroken records that a command could not reach a member, or lost its connection.
func (l Ledger) MarkBroken(rank int) { l.mark("broken-" + strconv.Itoa(rank)) }

// Broken returns the lowest rank for which MarkBroken was called, or 0.
func (l Ledger) Broken(members int) int {
	for rank := 1; rank < members; rank++ {
		if l.has("broken-" + strconv.Itoa(rank)) {
			return rank
		}
	}
	return 0
}

// MarkStopping records that the supervisor is stopping this member, so a command that exits later may have been killed.
func (l Ledger) MarkStopping() { l.mark("stopping") }

// Stopping reports whether MarkStopping was called.
func (l Ledger) Stopping() bool { return l.has("stopping") }

func (l Ledger) mark(name string) {
	_ = os.Mkdir(string(l)+"/"+name, 0o700) // it may exist already; after another error, the command's open-RANK-* file still counts
}

func (l Ledger) has(name string) bool {
	_, err := os.Lstat(string(l) + "/" + name)
	return err == nil
}
