-- The analyzer's history (package recall). It outlives the events that it was computed from.
CREATE TABLE history (
  id      INTEGER PRIMARY KEY CHECK (id = 1),
  through INTEGER NOT NULL, -- the last row of the ledger that it covers
  entries BLOB    NOT NULL  -- see encodeHistory in history.go
) STRICT;
