-- The specs of arrays. A member's job.submitted event and its row of job_spec may be stored as
-- a delta against one (shared.go), so this table is part of the history, like the table event.
CREATE TABLE IF NOT EXISTS shared_spec(
  key   TEXT NOT NULL UNIQUE,         -- a hash of the other two columns
  array TEXT NOT NULL,                -- the row is deleted with the last member of this array
  spec  TEXT NOT NULL
) STRICT;
CREATE INDEX IF NOT EXISTS shared_spec_array ON shared_spec(array);
