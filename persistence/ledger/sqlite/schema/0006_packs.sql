-- Events that came in together share a row: a row and three index entries for each event took
-- half of an import's time. The migration moves the table event here and drops it.
CREATE TABLE pack (
  row      INTEGER PRIMARY KEY, -- of its last event
  earliest INTEGER NOT NULL,    -- of its events' own times, microseconds since 1970
  latest   INTEGER NOT NULL,
  heads    BLOB    NOT NULL,    -- see appendHead in pack.go
  bodies   BLOB    NOT NULL     -- the envelopes, one after the other
) STRICT;
CREATE TABLE mention (          -- which packs have an entity, a type, or a type's beginning up to its first dot
  name TEXT    NOT NULL,
  row  INTEGER NOT NULL,
  PRIMARY KEY (name, row)
) STRICT, WITHOUT ROWID;
CREATE TABLE event_id (         -- all IDs up to the cursor 'indexed', and some later ones; see ids.go
  id TEXT PRIMARY KEY
) STRICT, WITHOUT ROWID;
CREATE TABLE tally (            -- counts that latency and transition have yet to get; see tally.go
  counts BLOB NOT NULL
) STRICT;

DROP INDEX event_entity;
DROP INDEX event_type;
INSERT INTO event_id SELECT id FROM event ORDER BY id;
INSERT INTO cursor (source, epoch, seq) SELECT 'indexed', 0, coalesce(max(row), 0) FROM event;
