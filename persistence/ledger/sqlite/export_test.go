package sqlite

// SweepAt makes a sweep begin when n IDs wait.
func (l *Ledger) SweepAt(n int) { l.mostWaiting = n }

// For the tests of plans and of the migration.
var (
	PacksOf     = packsOf
	RowChecksum = rowChecksum
	Format5     = schema1 + schema2 + schema3 + schema4 + schema5 + "; PRAGMA user_version=5"
)
